#!/usr/bin/env bash
# Writes the fixtures of optional_fields.rs: write_optional_fields.sh BUILD URL
# BUILD is the target/debug directory of a release. Needs user and time namespaces.
set -euo pipefail
build=$(realpath "$1")
export LEASEHOLD_URL=$2 PATH=$build:$PATH

# The local store counts expiry times from boot, so these end later than any test runs.
if [[ ${3-} != --inside ]]; then
    exec unshare --map-root-user --uts --time --boottime $((90 * 365 * 86400)) --fork \
        "$0" "$build" "$2" --inside
fi
hostname fixture

writer=$(mktemp)
trap 'rm "$writer"' EXIT
rustc --edition 2024 -o "$writer" -L "$build/deps" --extern leasehold="$build/libleasehold.rlib" - <<'RUST'
fn main() -> leasehold::Result<()> {
    let client = leasehold::blocking::Client::connect(&std::env::var("LEASEHOLD_URL").unwrap())?;
    let calendar = leasehold::Calendar::days(36_500, "America/Phoenix")?;
    let (run, guard) = client.calendar_job("interrupted", calendar).try_start()?.unwrap();
    run.finish(leasehold::RunOutcome::Interrupted)?;
    guard.release()?;

    client.value_mutex("failed").share_failures().get_or_compute(|_| Err(()))?.unwrap_err();

    let hour = std::time::Duration::from_secs(3600);
    let _guard = client.value_mutex("expires").value_ttl(hour).lock()?;
    std::process::exit(0)
}
RUST
"$writer"
leasehold unlock --force expires
if [[ $LEASEHOLD_URL == local:* ]]; then
    cd "${LEASEHOLD_URL#local:}"
    rm -f leasehold_client_*
fi

# These permits have the two marks, and the records of their clients have `ttls`.
leasehold acquire --permits 1 --lease 36000d plain
leasehold acquire --permits 1 --lease 36000d '{braced}'

# Git stores no sockets.
if [[ $LEASEHOLD_URL == local:* ]]; then
    rm -rf holds w
fi
