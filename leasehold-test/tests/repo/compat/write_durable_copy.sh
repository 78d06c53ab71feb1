#!/usr/bin/env bash
# Writes the fixture of durable_copy.rs: write_durable_copy.sh BUILD DIR
# BUILD is the target/debug directory of a release. Needs user namespaces.
set -euo pipefail
build=$(realpath "$1")
export LEASEHOLD_URL=local: PATH=$build:$PATH

if [[ ${3-} != --inside ]]; then
    exec unshare --map-root-user --uts --mount "$0" "$build" "$2" --inside
fi
hostname fixture
mount -t tmpfs tmpfs /run/lock
mount -t tmpfs tmpfs /var/tmp

leasehold counter counter add 7
leasehold run value -- leasehold value value set kept
leasehold run --once-per 36500d --tz UTC succeeded -- true
leasehold run --once-per 36500d --tz UTC unstarted -- ./missing || [[ $? == 127 ]]
cp -r /var/tmp/leasehold-0 "$2"
