#!/usr/bin/env bash
# Writes a local-store fixture with a released binary: write_local_store.sh LEASEHOLD DIRECTORY
set -euo pipefail
leasehold=$1
directory=$(realpath -m "$2")
export LEASEHOLD_URL=local:$directory

acquire() { "$leasehold" acquire --lease 90years --label fixture "$@"; }

acquire mutex
acquire --fenced fenced
acquire --plain plain
acquire --kind fair fair
acquire --kind read readers
acquire --kind read readers
acquire --kind write writer
acquire --permits 3 permits
acquire '.größe/{a tag}:1'
"$leasehold" semaphore semaphore set 5
"$leasehold" semaphore semaphore acquire 2
"$leasehold" latch latch set 4
"$leasehold" counter counter set -42
"$leasehold" counter --float float set 2.5

# A waiter that is killed leaves its queue entry.
timeout --signal KILL 2 "$leasehold" run --kind fair fair -- true || true
# A descendant that outlives the command leaves the hold file of a renewed lease.
"$leasehold" run inherited -- sh -c 'sleep 2 &'

# Git stores no sockets, and Windows allows no colon in a file name.
rm -r "$directory/w"
for file in "$directory"/holds/*; do
    mv "$file" "${file//:/%3A}"
done
