#!/bin/bash
# Runs one scenario. See README.md.
. "$(dirname "$0")/../../conditions/namespaces.sh"

# A handler's packages must be installed before the network is cut off.
if [[ "$*" == starts*file=* ]]; then
  "$node" -e 'import(process.argv[1]).then(({ modules }) => modules())' "$rig/../packages/Corpus.ts" || exit 2
fi

LIMIT_S=${LIMIT_S:-1500} run_scenario "$(dirname "$0")/FleetMain.ts" "$@"
