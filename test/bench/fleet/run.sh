#!/bin/bash
# Runs one scenario. See README.md.
. "$(dirname "$0")/../../conditions/namespaces.sh"

LIMIT_S=${LIMIT_S:-1500} run_scenario "$(dirname "$0")/FleetMain.ts" "$@"
