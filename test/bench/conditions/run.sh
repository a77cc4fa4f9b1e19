#!/bin/bash
# Runs one scenario in private network, mount and PID namespaces, so that nothing outlives it. See README.md.
. "$(dirname "$0")/namespaces.sh"

cc -O2 -o "$SCRATCH/link" "$rig/link.c" && cc -shared -fPIC -o "$SCRATCH/slow-fsync.so" "$rig/slow-fsync.c" || exit 2
# The scenario has no network, so Wrangler is installed first.
if [[ "${1:-}" =~ ^(workerd|interval|backup)$ ]]; then
  export XDG_CACHE_HOME=${XDG_CACHE_HOME:-$HOME/.cache}
  "$node" "$rig/InstallWrangler.js" || exit 2
fi
run_scenario "$rig/main.js" "$@"
