#!/usr/bin/env bash
# Writes the fixtures of holder_records.rs: write_holder_records.sh BUILD URL
# BUILD is the target/debug directory of a release.
set -euo pipefail
build=$(realpath "$1")
export LEASEHOLD_URL=$2 PATH=$build:$PATH

# Only the library stores a holder record. This program exits without releasing its lock.
holder=$(mktemp)
trap 'rm "$holder"' EXIT
rustc --edition 2024 -o "$holder" -L "$build/deps" --extern leasehold="$build/libleasehold.rlib" - <<'RUST'
fn main() -> leasehold::Result<()> {
    let client = leasehold::blocking::Client::connect(&std::env::var("LEASEHOLD_URL").unwrap())?;
    let _guard = client.value_mutex(&std::env::args().nth(1).unwrap()).lock()?;
    std::process::exit(0)
}
RUST

# The record of the first holder has `abandoned` set to 0, and that of the second to 1.
for name in once '{tag}:once' twice twice '{tag}:twice' '{tag}:twice'; do
    "$holder" "$name"
    leasehold unlock --force "$name"
done
printf 'a\0%%41\377\n' | leasehold run binary -- leasehold value binary set --stdin

# The holders also leave client records, hold files and sockets, which other fixtures cover.
if [[ $LEASEHOLD_URL == local:* ]]; then
    cd "${LEASEHOLD_URL#local:}"
    rm -rf leasehold_client_* holds w
fi
