#!/bin/bash
# Runs the key-value benchmark. KvMain.ts describes its parts and options.
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../conditions/namespaces.sh"

if [[ "${1:-cost}" == cost && "$*" != *baselines=0* ]]; then . "$here/baselines.sh"; fi
if [[ "${1:-steps}" =~ ^(steps|commits|sql)$ ]]; then . "$here/durable.sh"; fi
if [[ "${1:-notes}" == notes ]]; then "$node" "$here/../../system/guides/NotesApp.ts" || exit 2; fi

SHOAL_TEST_INSTALLATION=$("$node" -e 'import(process.argv[1]).then(({ get }) => console.log(get().prefix))' "$here/../../tools/Installed.ts") || exit 2
export SHOAL_TEST_INSTALLATION

LIMIT_S=${LIMIT_S:-3600} run_scenario "$here/KvMain.ts" "$@"
