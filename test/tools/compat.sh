#!/usr/bin/env bash
# Runs one of a release's compatibility checks against the packed package: compat.sh RELEASE CHECK
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
release=$1
shift
# Only a hang reaches the scripts' timeouts.
export SHOAL_COMPAT_PATIENCE=10

if [ "$release" = 0.11.0 ]; then
  # A cluster only upgrades to a higher version, so the script packs 0.11.0 again under another.
  grep -q '"version": "0\.11\.0"' package.json ||
    export SHOAL_COMPAT_PACKAGE=${SHOAL_TEST_INSTALLATION:+$SHOAL_TEST_INSTALLATION/shoal.tgz}
  exec bash "$root/test/compat/$release/all.sh" "$1"
fi

if [ "$release" != 0.1.0 ]; then
  SHOAL_COMPAT_PACKAGE=${SHOAL_TEST_INSTALLATION:+$SHOAL_TEST_INSTALLATION/shoal.tgz}
  # The runner of 0.2.0 takes no arguments, so this calls each release's library.
  . "$root/test/compat/$release/lib.sh"
  try "$1"
  exit
fi

# The scripts of 0.1.0 test the package in the current directory, so they get a project that contains no sources.
project=$(mktemp -d "${TMPDIR:-/tmp}/shoal-project.XXXXXX")
trap 'rm -rf "$project"' EXIT
cd "$project"
"$root/node_modules/.bin/node" --input-type=module --eval "
  import { writeFileSync } from 'node:fs'
  const Installed = await import(process.argv[1])
  Installed.addTo(process.cwd())
  writeFileSync('package.json', JSON.stringify({ bin: { shoal: Installed.get().bin } }))
" "$root/test/tools/Installed.ts"
case $1 in
  api) bash "$root/test/compat/api.sh" node_modules/shoal ;;
  old-node)
    # On its own, the script would install 0.1.0 from Git.
    mkdir -p old/shoal
    tar -xzf "$root/test/compat/shoal-0.1.0.tgz" -C old/shoal --strip-components=1
    ln -s "$root/node_modules" old/shoal/node_modules
    SHOAL_COMPAT_OLD=$project/old bash "$root/test/compat/old-node.sh"
    ;;
  *) bash "$root/test/compat/$1.sh" ;;
esac
