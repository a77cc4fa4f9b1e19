#!/bin/bash
# Runs one scenario in private network, mount and PID namespaces, so that nothing outlives it. See README.md.
. "$(dirname "$0")/namespaces.sh"

cc -O2 -o "$SCRATCH/link" "$rig/link.c" && cc -shared -fPIC -o "$SCRATCH/slow-fsync.so" "$rig/slow-fsync.c" || exit 2
run_scenario "$rig/main.js" "$@"
