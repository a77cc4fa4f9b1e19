#!/usr/bin/env bash
# Runs test/compat/old-node.sh against the checked-in 0.1.0 tarball, reusing this checkout's dependencies.
# On its own, that script would install the release from Git.
set -euo pipefail
cd "$(dirname "$0")/../.."
SHOAL_COMPAT_OLD=$(mktemp -d "${TMPDIR:-/tmp}/shoal-old.XXXXXX")
export SHOAL_COMPAT_OLD
trap 'rm -rf "$SHOAL_COMPAT_OLD"' EXIT
mkdir "$SHOAL_COMPAT_OLD/shoal"
tar -xzf test/compat/shoal-0.1.0.tgz -C "$SHOAL_COMPAT_OLD/shoal" --strip-components=1
ln -s "$PWD/node_modules" "$SHOAL_COMPAT_OLD/shoal/node_modules"
bash test/compat/old-node.sh
