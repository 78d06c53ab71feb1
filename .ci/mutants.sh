# shellcheck shell=bash
# The part of ./check that requires a test to detect each patch in leasehold-test/mutants.

mutants_dir=$PWD/target/mutants
# The copy of the sources uses the programs and servers of the original.
programs=$PWD/target/interop
servers=$PWD/target/servers
mutant_patches=leasehold-test/mutants

# Checks each mutant in MUTANTS (default: all).
part_mutants() (
    need redis-server redis-server
    need git git
    local name test started library patches=() missed=()
    for name in ${MUTANTS:-$(basename -s .patch "$mutant_patches"/*.patch)}; do
        patches+=("$mutant_patches/$name.patch")
        grep -qs '^Test: ' "${patches[-1]}" || die "${patches[-1]} is missing or has no Test: line"
    done
    local server
    for server in $(servers_of_mutants "${patches[@]}"); do
        need_server "${!server}"
    done
    ! grep -q '^Test: schedules ' "${patches[@]}" || need_schedulers
    enter_repository_for_mutants
    omit_unnamed_tests
    export CARGO_TARGET_DIR=$mutants_dir/target CARGO_INCREMENTAL=1
    # Each mutant rebuilds the simulation for a single scenario, which does not repay optimizing it.
    sed -i '/^\[profile.dev.package.leasehold-sim\]/,/^$/d' Cargo.toml
    mkdir target
    ln -s "$programs" target/interop

    echo "check: running the tests without a mutant"
    local patch
    local -A has_passed=()
    for patch in "${patches[@]}"; do
        test=$(tests_of_mutants "$patch")
        [ -n "${has_passed[$test]:-}" ] || test_result_is "1 passed; 0 failed" "$patch" unpatched ||
            die "$test does not pass without a mutant; see $mutants_dir/unpatched.log"
        has_passed[$test]=1
    done

    # The mutants of one suite follow each other, so that each reuses most of the previous build.
    mapfile -t patches < <(grep -H '^Test: ' "${patches[@]}" | sort -k 2,2 -s | cut -d : -f 1)
    for patch in "${patches[@]}"; do
        name=$(basename -s .patch "$patch") started=$SECONDS
        library=leasehold
        ! grep -q '^Test: simulation ' "$patch" || library=simulated
        git apply --unidiff-zero --recount -p2 --directory=$library "$patch" ||
            die "$patch does not apply"
        if test_result_is "0 passed; 1 failed" "$patch" "$name"; then
            echo "check: $name: detected in $((SECONDS - started)) s"
        else
            echo "check: $name: the test passed, hung or did not build; see $mutants_dir/$name.log"
            missed+=("$name")
        fi
        git restore $library
    done
    [ ${#missed[@]} = 0 ] || die "undetected mutants: ${missed[*]}"
)

enter_repository_for_mutants() {
    enter_copy_of_sources "$mutants_dir/sources"
    # Git must not find the enclosing repository, which a hook also names in these variables.
    unset GIT_DIR GIT_WORK_TREE GIT_INDEX_FILE
    # With its own copy of the library, a mutant for the simulation rebuilds no other crate.
    cp -r leasehold simulated
    sed -i 's|"../../leasehold/|"../../simulated/|' leasehold-sim/src/*.rs
    git init --quiet
    git add leasehold simulated
}

# Prints the suite and the test that each patch names, without duplicates.
tests_of_mutants() {
    sed -n 's/^Test: //p' "$@" | sort -u
}

# Prints the variables of ./check that the patches name as their server.
servers_of_mutants() {
    sed -n 's/^Server: //p' "$@" | sort -u
}

# Runs the test that a patch names, and checks its summary: test_result_is SUMMARY PATCH LOG_NAME.
test_result_is() {
    local log=$mutants_dir/$3.log suite test server
    read -r suite test < <(tests_of_mutants "$2")
    server=$(servers_of_mutants "$2")
    server=${server:+${!server}}
    server=${server:+$servers/${server/=/-}/bin/${server%=*}}
    {
        [ "$suite" != schedules ] || build_cron_runner
        LEASEHOLD_REDIS_SERVER=${server:-${LEASEHOLD_REDIS_SERVER:-redis-server}} cargo_test \
            --config "target.'cfg(unix)'.runner = 'timeout 300'" --test "$suite" -- --exact "$test"
    } </dev/null >"$log" 2>&1
    grep -q "^test result: .* $1;" "$log"
}

# Removes from the copy what would otherwise be rebuilt for every mutant. If a named test needs any
# of it, the run without a mutant fails.
omit_unnamed_tests() {
    local suite folder keep
    for suite in $(tests_of_mutants "$mutant_patches"/*.patch | cut -d ' ' -f 1 | uniq); do
        folder=leasehold-test/tests/$suite
        [ -d "$folder" ] || continue
        # The modules and functions in the paths of the named tests, and the modules that those use.
        keep=$(tests_of_mutants "$mutant_patches"/*.patch | sed -n "s/^$suite //p" | tr -s ':\n' '|')
        keep+=$({ grep -roP 'crate::\K\w+' "$folder" || true; } |
            sed -nE "s,^$folder/(${keep}main|suite)\b.*:,,p" | sort -u | paste -sd '|')
        keep="\b(${keep%|})\b"
        sed -i -E -e '1i #![allow(unused)]' -e "/^mod \w+;/ { /$keep/!d }" "$folder/main.rs"
        # A test function follows its attribute.
        find "$folder" -name '*.rs' -exec sed -i -E \
            "/^#\[(tokio::)?test\b/ { N; /fn $keep/! s/^/#[cfg(any())] / }" {} +
        [ "$suite" = conformance ] || continue
        # Conformance tests are entries in the lists of macros.
        sed -i -E "/^ +[a-z_]+::\w+,$/ { /::$keep/!d }" "$folder"/*/mod.rs
    done
    # Cargo builds every helper program for every suite.
    local program
    for program in leasehold-test/src/bin/*; do
        [ ! -d "$program" ] || program+=/main.rs
        [[ $program =~ /bin/(holder|crashing|cron_runner) ]] ||
            echo '/*! Omitted. */ fn main() {}' >"$program"
    done
}
