# shellcheck shell=bash
# The parts of ./check for macOS and Windows.

# conda-forge has the standard libraries of both systems for this version.
cross_version=1.96.0
cross_dir=$PWD/target/cross

# Switches the current shell to a toolchain for cross-compiling. Call it in a subshell.
use_cross_toolchain() {
    local prefix=$cross_dir/rust-$cross_version host
    host=$(rustc --print host-tuple)
    need_conda "$prefix" --no-deps {rust,rust-src}"=$cross_version" \
        rust-std-{"$host",aarch64-apple-darwin,x86_64-pc-windows-msvc}"=$cross_version"
    # Cargo prefers the subcommands in its home directory unless that is on PATH.
    export PATH=$prefix/bin:$PATH:${CARGO_HOME:-$HOME/.cargo}/bin CARGO_TARGET_DIR=$cross_dir
    # Only an example uses SQLite, and it is never linked, so do not compile SQLite's C code.
    export LIBSQLITE3_SYS_USE_PKG_CONFIG=1
}

# Runs clippy for another system, after use_cross_toolchain: clippy_for TARGET ARGUMENT...
clippy_for() {
    # ring's C code needs each system's SDK. Type-checking links nothing, so override ring's build
    # script, which cargo identifies by a name that contains the version.
    local ring
    ring=$(cargo pkgid --locked ring)
    ring=${ring##*@}
    echo "check: type-checking for $1"
    cargo clippy --locked --target "$1" "${@:2}" \
        --config "target.$1.ring_core_${ring//./_}_.rustc-link-lib=[]" -- -D warnings
}

lint_other_systems() (
    use_cross_toolchain
    # This also serves as the check without features. `cross` and `features` have the others.
    clippy_for x86_64-pc-windows-msvc -p leasehold --no-default-features
    clippy_for aarch64-apple-darwin -p leasehold-cli
)

part_platforms() {
    (
        use_temporary_server
        cargo_test --test platform
    )
    lint_other_systems
}

part_cross() (
    use_cross_toolchain
    for target in aarch64-apple-darwin x86_64-pc-windows-msvc; do
        clippy_for "$target" -p leasehold --lib --examples --test platform \
            --features __test-util,calendar,metrics-0_25,serde
    done
)

part_wine() (
    need wine wine
    need x86_64-w64-mingw32-gcc gcc-mingw-w64-x86-64-win32
    use_cross_toolchain
    use_temporary_server
    export WINEPREFIX=$cross_dir/wine WINEDEBUG=-all,err+module WINEDLLOVERRIDES=mscoree,mshtml=
    wineboot --init

    # Rust's standard library imports ProcessPrng, which Wine 8.0 does not have.
    dll=$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll
    [ -e "$dll" ] || x86_64-w64-mingw32-gcc -Wall -Werror -shared -x c - -ladvapi32 -o "$dll" <<'C'
#include <windows.h>
#include <ntsecapi.h>
__declspec(dllexport) BOOL WINAPI ProcessPrng(PBYTE buffer, SIZE_T length) {
    return RtlGenRandom(buffer, (ULONG)length);
}
C
    # conda-forge has no standard library for the GNU target, so cargo builds it from source.
    RUSTC_BOOTSTRAP=1 CARGO_TARGET_X86_64_PC_WINDOWS_GNU_RUNNER=wine \
        cargo test -p leasehold --locked --test platform -Zbuild-std --target x86_64-pc-windows-gnu
)
