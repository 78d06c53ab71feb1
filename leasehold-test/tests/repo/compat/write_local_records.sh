#!/usr/bin/env bash
# Writes the fixture of local_records.rs: write_local_records.sh BUILD DIRECTORY
# BUILD is the target/debug directory of a release. Needs user and time namespaces.
set -euo pipefail
build=$(realpath "$1")
directory=$(realpath -m "$2")
export LEASEHOLD_URL=local:$directory PATH=$build:$PATH

# Expiry times are counted from boot. After an uptime of 90 years, even a TTL of 5 s ends later
# than any test runs.
if [[ ${3-} != --inside ]]; then
    exec unshare --map-root-user --uts --time --boottime $((90 * 365 * 86400)) --fork \
        "$0" "$build" "$directory" --inside
fi
hostname fixture

# Only the library stores a minimum hold or a writer intent.
writer=$(mktemp)
trap 'rm "$writer"' EXIT
rustc --edition 2024 -o "$writer" -L "$build/deps" --extern leasehold="$build/libleasehold.rlib" - <<'RUST'
fn main() -> leasehold::Result<()> {
    let client = leasehold::blocking::Client::connect(&std::env::var("LEASEHOLD_URL").unwrap())?;
    let hour = std::time::Duration::from_secs(3600);
    client.mutex("min-hold").min_hold(hour).lock()?.release()?;
    client.rw_lock("intent").prefer_writers().write().map(drop)
}
RUST

# A sweep replaces more than 128 idle tokens with the token floor.
for i in {1..129}; do
    leasehold run --fenced "{floor}:$i" -- true
done
leasehold run --once-per 1h elapsed -- true
leasehold run --once-per 36500d claimed -- true
reader=$(leasehold acquire --kind read --lease 1h intent)

# A writer and a leader that are killed leave their records.
timeout --signal KILL 1 "$writer" || true
leasehold release intent --hold "$reader"
timeout --signal KILL 1 leasehold elect --value 'größe: 1' election -- sleep 2 || true

# Git stores no sockets, and Windows allows no colon in a file name.
rm -r "$directory/w"
for file in "$directory"/holds/*; do
    mv "$file" "${file//:/%3A}"
done
