# shellcheck shell=bash
# The parts of ./check for leasehold-fuzz, which is not a member of the workspace.

fuzz_manifest=leasehold-fuzz/Cargo.toml
fuzz_dir=$PWD/target/fuzz

# Gives the crate the workspace's dependency versions. Cargo adds libFuzzer's.
lock_fuzz_crate() {
    cp Cargo.lock leasehold-fuzz/Cargo.lock
}

fmt_fuzz_crate() {
    cargo fmt --manifest-path "$fuzz_manifest" --check
}

lint_fuzz_crate() {
    lock_fuzz_crate
    cargo clippy --manifest-path "$fuzz_manifest" --target-dir "${lint_dir:?}" \
        --no-default-features -- -D warnings
}

# Fuzzes each target in FUZZ_TARGETS (default: all) for FUZZ_SECONDS (default: 30).
part_fuzz() (
    need c++ g++
    export PATH=$PWD/target/tools/bin:$PATH
    command -v cargo-fuzz >/dev/null ||
        cargo install cargo-fuzz --version 0.13.2 --locked --debug --root target/tools
    lock_fuzz_crate
    # The library has no unsafe code, so it needs no sanitizer and therefore no nightly toolchain.
    cargo fuzz build --fuzz-dir leasehold-fuzz --target-dir "$fuzz_dir" --sanitizer none \
        --codegen-units 16
    for target in ${FUZZ_TARGETS:-$(basename -s .txt leasehold-fuzz/seeds/*.txt)}; do
        fuzz "$target"
    done
)

fuzz() {
    local corpus=$fuzz_dir/corpus/$1 log=$fuzz_dir/$1.log seed count=0
    mkdir -p "$corpus"
    while IFS= read -r seed; do
        count=$((count + 1))
        printf %s "${seed//\\n/$'\n'}" >"$corpus/seed-$count"
    done <"leasehold-fuzz/seeds/$1.txt"
    # A failing input is saved in the corpus, so the next run begins with it.
    FUZZ_TARGET=$1 "$fuzz_dir/$(rustc --print host-tuple)/release/parsers" "$corpus" \
        -max_total_time="${FUZZ_SECONDS:-30}" -max_len=1024 -timeout=10 \
        -artifact_prefix="$corpus/" 2>"$log" || {
        grep -A 2 -E 'panicked|ERROR|Test unit written' "$log" >&2
        die "the fuzz target $1 failed; see $log"
    }
    echo "check: $1: $(tail -n 1 "$log")"
}
