#!/usr/bin/env bash
# Installs this directory's dependencies without install scripts, and tests each in a deployed function.
set -euo pipefail
cd "$(dirname "$0")/../.."
here=test/packages
room=node_modules/.cache/packages
# Install outside the source tree, and reuse the result until the lockfile changes.
if ! cmp -s "$here/package-lock.json" "$room/node_modules/.installed.json"; then
  rm -rf "$room"
  mkdir -p "$room"
  cp "$here/package.json" "$here/package-lock.json" "$here/.npmrc" "$room"
  (cd "$room" && npm ci)
  cp "$here/package-lock.json" "$room/node_modules/.installed.json"
fi
rm -rf "$room/functions" "$room/sockets"
cp -r "$here/functions" "$here/sockets" "$room"
exec node_modules/.bin/node node_modules/vitest/vitest.mjs run --config test/vitest.config.ts --project packages "$@"
