#!/bin/bash
# Runs the key-value benchmark. KvMain.ts describes its parts and options.
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../conditions/namespaces.sh"

# The baselines must be installed before the network is cut off.
export BASELINES=$here/../../../node_modules/.cache/bench-kv
export PATH=$PATH:$BASELINES/valkey/bin
if [[ "${1:-cost}" == cost && "$*" != *baselines=0* ]]; then
  mkdir -p "$BASELINES" && cp -r "$here/baselines/." "$here/handler.js" "$BASELINES" || exit 2
  npm install --prefix "$BASELINES" --ignore-scripts --prefer-offline >/dev/null || exit 2
  command -v valkey-server >/dev/null ||
    micromamba create -qy -p "$BASELINES/valkey" --override-channels -c conda-forge valkey-server=9.1.0 ||
    { echo "Cannot install Valkey. Put valkey-server or micromamba on the PATH, or pass baselines=0." >&2; exit 2; }
fi

SHOAL_TEST_INSTALLATION=$("$node" -e 'import(process.argv[1]).then(({ get }) => console.log(get().prefix))' "$here/../../tools/Installed.ts") || exit 2
export SHOAL_TEST_INSTALLATION

LIMIT_S=${LIMIT_S:-3600} run_scenario "$here/KvMain.ts" "$@"
