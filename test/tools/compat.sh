#!/usr/bin/env bash
# Runs one of the 0.1.0 compatibility scripts against the packed package: compat.sh api|cli|data|old-node
#
# The scripts test the package in the current directory, so this one gives them a project that contains no sources.
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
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
