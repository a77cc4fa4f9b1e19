# Sourced after namespaces.sh. Installs the baselines before the network is cut off.
export BASELINES=$rig/../../../node_modules/.cache/bench-kv
export PATH=$PATH:$BASELINES/valkey/bin
mkdir -p "$BASELINES" && cp -r "$rig/../kv/baselines/." "$rig/../kv/handler.js" "$BASELINES" || exit 2
npm install --prefix "$BASELINES" --ignore-scripts --prefer-offline >/dev/null || exit 2
command -v valkey-server >/dev/null ||
  micromamba create -qy -p "$BASELINES/valkey" --override-channels -c conda-forge valkey-server=9.1.0 ||
  { echo "Cannot install Valkey. Put valkey-server or micromamba on the PATH." >&2; exit 2; }
