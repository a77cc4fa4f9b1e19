#!/bin/bash
# Runs one scenario in private network, mount and PID namespaces, so that nothing outlives it. See README.md.
set -u
rig=$(cd "$(dirname "$0")" && pwd)
export PATH=$PATH:/usr/sbin
node=${NODE_BIN:-$rig/../../node_modules/.bin/node}
CLI=${CLI:-$("$node" -e 'import(process.argv[1]).then(({ get }) => console.log(get().bin))' "$rig/../tools/Installed.ts")} || exit 2
SCRATCH=$(mktemp -d "${TMPDIR:-/tmp}/conditions.XXXXXX") || exit 2
export CLI SCRATCH

cleanup() {
  [ -n "${CGROUP:-}" ] && sleep 1 && rmdir "$CGROUP"/n? "$CGROUP"
  [ -n "${KEEP:-}" ] && mkdir -p "$KEEP" && cp "$SCRATCH"/*.log "$KEEP"
  rm -rf "$SCRATCH"
}
trap cleanup EXIT

# With MEMORY_MB, each node runs in a child of this shell's memory cgroup (cgroup v1).
if [ -n "${MEMORY_MB:-}" ]; then
  group=/sys/fs/cgroup/memory$(sed -n 's/^[0-9]*:memory://p' /proc/self/cgroup)/$(basename "$SCRATCH")
  mkdir "$group" || { echo "cannot create a memory cgroup"; exit 2; }
  export CGROUP=$group
  for n in 1 2 3; do mkdir "$group/n$n" && echo "${MEMORY_MB}M" > "$group/n$n/memory.limit_in_bytes" || exit 2; done
fi

cc -O2 -o "$SCRATCH/link" "$rig/link.c" && cc -shared -fPIC -o "$SCRATCH/slow-fsync.so" "$rig/slow-fsync.c" || exit 2
HOME=$SCRATCH TMPDIR=$SCRATCH timeout --signal KILL --foreground "${LIMIT_S:-900}" \
  unshare --net --mount --pid --fork --mount-proc --kill-child setsid bash -c '"$@"; exit' - "$node" "$rig/main.js" "$@"
