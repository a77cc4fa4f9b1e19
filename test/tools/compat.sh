#!/usr/bin/env bash
# Runs one compatibility check against the packed package. Usage: compat.sh RELEASE CHECK[/VARIANT]
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
release=$1 check=$2
PATH=$root/node_modules/.bin:$PATH

packed() { node --input-type=module --eval 'console.log((await import(process.argv[1])).get().tarball)' "$root/test/tools/Installed.ts"; }
package=$(readlink -f "${SHOAL_COMPAT_PACKAGE:-$(packed)}")

tmp=$(mktemp -d "${TMPDIR:-/tmp}/shoal.XXXXXX") running=
finish() {
  local code=$?
  [ -z "$running" ] || { kill -KILL "$running"; wait "$running"; sleep 1; } 2>/dev/null || true
  if [ "$code" != 0 ] && [ -n "${SHOAL_COMPAT_KEEP:-}" ]; then echo "kept: $tmp" >&2; else rm -rf "$tmp"; fi
}
trap finish EXIT
trap 'exit 130' INT TERM HUP
mkdir -p "$tmp/check" "$tmp/home/.cache/shoal" "$tmp/t"

# A check has no network, so this installs the Wrangler that the manual names beforehand, in Shoal's own cache.
if [ "$check" = workerd ]; then
  tools=${XDG_CACHE_HOME:-$HOME/.cache}/shoal/tools
  version=$(grep -rhoP 'installs Wrangler \K\d+\.\d+\.\d+' "$root/docs")
  mkdir -p "$tools"
  ln -s "$tools" "$tmp/home/.cache/shoal/tools"
  if [ ! -d "$tools/wrangler-$version" ]; then
    staged=$(mktemp -d "$tools/wrangler-$version.XXXXXX")
    npm install "wrangler@$version" --prefix="$staged" --ignore-scripts --include=optional --no-audit --no-fund >&2 &&
      mv -T "$staged" "$tools/wrangler-$version" || rm -rf "$staged"
  fi
fi

# The check has its own network, mounts, host name and process IDs, so all that it starts ends with it.
env -i -C "$tmp/check" PATH="$PATH" HOME="$tmp/home" TMPDIR="$tmp/t" NO_COLOR=1 \
  unshare --net --uts --pid --kill-child --mount-proc bash -c 'ip link set lo up && hostname localhost && "$@"; exit' - \
  node "$root/test/compat/$release/${check%/*}.mjs" "$root" "$package" "${SHOAL_COMPAT_PATIENCE:-10}" "${check#*/}" &
running=$!
code=0
wait "$running" || code=$?
running=
[ "$code" = 0 ] && echo "ok $release $check, $SECONDS s" || echo "FAILED: $release $check" >&2
exit "$code"
