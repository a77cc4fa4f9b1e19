# Sourced after namespaces.sh. Installs the peers of `steps`, `commits` and `sql` before the network is cut off.
export PEERS=$rig/../../../node_modules/.cache/bench-durable
mkdir -p "$PEERS" && cp -r "$rig/../kv/durable/." "$PEERS" || exit 2
npm install --prefix "$PEERS" --ignore-scripts --prefer-offline --no-audit >/dev/null || exit 2
