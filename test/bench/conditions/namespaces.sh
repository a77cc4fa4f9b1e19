# Sourced by scenario runners. Provides the package, a scratch directory, a memory cgroup and `run_scenario`.
set -u
rig=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
export PATH=$PATH:/usr/sbin
node=${NODE_BIN:-$(command -v node)}
CLI=${CLI:-$("$node" -e 'import(process.argv[1]).then(({ get }) => console.log(get().bin))' "$rig/../../tools/Installed.ts")} || exit 2
SCRATCH=$(mktemp -d "${TMPDIR:-/tmp}/conditions.XXXXXX") || exit 2
export CLI SCRATCH

cleanup() {
  [ -n "${CGROUP:-}" ] && sleep 2 && find "$CGROUP" -depth -type d -delete
  [ -n "${KEEP:-}" ] && mkdir -p "$KEEP" && cp "$SCRATCH"/*.log "$KEEP"
  rm -rf "$SCRATCH"
}
trap cleanup EXIT

# With MEMORY_MB, each node runs in a child of this shell's memory cgroup (cgroup v1).
if [ -n "${MEMORY_MB:-}" ]; then
  group=/sys/fs/cgroup/memory$(sed -n 's/^[0-9]*:memory://p' /proc/self/cgroup)/$(basename "$SCRATCH")
  mkdir "$group" || { echo "cannot create a memory cgroup, which needs cgroup v1; set MEMORY_MB= to run without a limit"; exit 2; }
  export CGROUP=$group
  for n in 1 2 3; do mkdir "$group/n$n" && echo "${MEMORY_MB}M" > "$group/n$n/memory.limit_in_bytes" || exit 2; done
fi

# Runs a program in private network, mount and PID namespaces, so that nothing outlives it.
run_scenario() {
  HOME=$SCRATCH TMPDIR=$SCRATCH timeout --signal KILL --foreground "${LIMIT_S:-900}" \
    unshare --net --mount --pid --fork --mount-proc --kill-child setsid bash -c '"$@"; exit' - "$node" "$@"
}
