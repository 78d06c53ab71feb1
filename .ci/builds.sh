# shellcheck shell=bash
# The builds of ./check that have their own directories. Each is skipped if it is up to date.

# 0.1.6, with which the current code must share its locks.
previous_release=be1724ed

need_driver_tools() {
    need javac openjdk-17-jdk-headless
    need mvn maven
    need pip3 python3-pip
    command -v go >/dev/null || die "go is missing: install Go 1.26 or newer"
    command -v npm >/dev/null || die "npm is missing: install Node 20 or newer"
}

need_schedulers() {
    need faketime faketime
    need pip3 python3-pip
    leasehold-test/interop/schedulers/build target/interop/schedulers
}

# Cargo builds this program only with a suite of its own package.
build_cron_runner() {
    cargo_test --no-run --test repo
}

part_drivers() {
    need_driver_tools
    local language version
    for language in java go python node; do
        echo "check: building the $language driver"
        "leasehold-test/interop/$language/build" "target/interop/$language" ||
            die "could not build the $language driver"
    done
    for version in 2.2.12 3.3.2 3.52.0; do
        leasehold-test/interop/old-redisson/build "target/interop/redisson-$version" "$version" ||
            die "could not build the driver for Redisson $version"
    done
    leasehold-test/interop/old-leasehold/build target/interop/old-leasehold "$previous_release" \
        candidate job_runner peer redlock_holder value_user ||
        die "could not build the programs of the previous release"
}
