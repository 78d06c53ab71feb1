#!/usr/bin/env bash
# Writes the fixtures of values_and_runs.rs: write_values_and_runs.sh LEASEHOLD URL
# LEASEHOLD is the binary of a release. Needs user namespaces.
set -euo pipefail
if [[ ${3-} != --inside ]]; then
    exec unshare --map-root-user --uts "$0" "$1" "$2" --inside
fi
hostname fixture
export LEASEHOLD_URL=$2

for name in value '{tag}:value'; do
    "$1" run "$name" -- "$1" value "$name" set 'größe: 1'
done
"$1" run --once-per 36500d --tz UTC succeeded -- true
"$1" run --once-per 36500d --tz UTC failed -- false || true
