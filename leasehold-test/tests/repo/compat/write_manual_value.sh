#!/usr/bin/env bash
# Writes the fixtures of manual_value.rs: write_manual_value.sh BUILD URL
# BUILD is the target/debug directory of a release.
set -euo pipefail
build=$(realpath "$1")
export LEASEHOLD_URL=$2

writer=$(mktemp)
trap 'rm "$writer"' EXIT
rustc --edition 2024 -o "$writer" -L "$build/deps" --extern leasehold="$build/libleasehold.rlib" - <<'RUST'
fn main() -> leasehold::Result<()> {
    let client = leasehold::blocking::Client::connect(&std::env::var("LEASEHOLD_URL").unwrap())?;
    client.value_mutex("manual").lock()?.commit(b"committed".into())
}
RUST
"$writer"

# Keep only the value's file.
if [[ $LEASEHOLD_URL == local:* ]]; then
    cd "${LEASEHOLD_URL#local:}"
    rm -rf holds w leasehold_client_*
fi
