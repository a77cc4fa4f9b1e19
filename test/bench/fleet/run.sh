#!/bin/bash
# Runs one scenario. See README.md.
if [[ "${1:-}" =~ ^(changes|density|realistic|project|hogs)$ ]]; then export MEMORY_MB=${MEMORY_MB-850}; fi
. "$(dirname "$0")/../conditions/namespaces.sh"

# A handler's packages and workerd must be installed before the network is cut off.
if [[ "$*" == starts*file=* || "$*" == *handler=hono* || "${1:-}" =~ ^(realistic|project)$ ]]; then
  "$node" -e 'import(process.argv[1]).then(({ modules }) => modules())' "$rig/../../system/packages/Corpus.ts" || exit 2
fi
if [[ "${1:-}" =~ ^(spread|curve|light)$ || "$*" == *workerd=1* || "$*" == *against=workerd* ]]; then
  "$node" "$(dirname "$0")/WorkerdMain.ts" || exit 2
fi
if [[ "${1:-}" == waits ]]; then "$node" "$(dirname "$0")/waits/InstallMain.ts" || exit 2; fi
if [[ "${1:-}" =~ ^(stateful|everyday)$ ]]; then . "$rig/../kv/baselines.sh"; fi

# The next release is made from the checkout's package, even if CLI names another.
if [[ "${1:-}" == changes || "${1:-}" == realistic ]]; then
  SHOAL_TEST_INSTALLATION=$("$node" -e 'import(process.argv[1]).then(({ get }) => console.log(get().prefix))' "$rig/../../tools/Installed.ts") || exit 2
  export SHOAL_TEST_INSTALLATION
fi

if [[ "${1:-}" == project ]]; then LIMIT_S=${LIMIT_S:-2400}; fi
LIMIT_S=${LIMIT_S:-1500} run_scenario "$(dirname "$0")/FleetMain.ts" "$@"
