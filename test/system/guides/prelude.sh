# The functions for a guide's script, which has its own network and processes.
set -eo pipefail
exec </dev/null 2>&1
ip link set lo up
trap 'code=$?; [ $code = 0 ] || tail -n 5 "$HOME"/server-*.log 2>/dev/null; exit $code' EXIT

# What the reader types at a prompt.
answer=a-test-value
server=

save() {
  mkdir -p "$(dirname "$1")"
  printf %s "$2" >"$1"
}

# Requires a text in a command's output. A command that only looks may have to wait for background work.
check() {
  local attempts=1 output
  case $1 in "shoal logs"* | "shoal workflows show"* | "shoal members"* | cat* | tail*) attempts=60 ;; esac
  while [ $((attempts--)) -gt 0 ]; do
    output=$(eval "$1" 2>&1) || { echo "$output"; return 1; }
    [[ $output != *"$2"* ]] || return 0
    [ $attempts = 0 ] || command sleep 1
  done
  printf 'the guide shows "%s", but the output was:\n%s\n' "$2" "$output"
  return 1
}

# Runs a node as in a terminal of its own. The reader has stopped the previous one, unless the nodes have names.
serve() {
  if [ -n "$server" ] && [[ $* != *--name* ]]; then
    kill "$server"
    wait "$server"
  fi
  local log=$HOME/server-$RANDOM.log
  SHOAL_LINGER=0s env shoal "$@" --json >"$log" 2>&1 &
  server=$!
  until grep -q '"event":"ready"' "$log"; do
    kill -0 "$server"
    command sleep 0.2
  done
  ! grep '"event":"broken"' "$log"
}

shoal() {
  case " $* " in
    " dev "* | " up "*) serve "$@" ;;
    *" -f "*) timeout 5 shoal "$@" || [ $? = 124 ] ;;
    " secret set "* | " alerts webhook "* | " alerts heartbeat "*)
      if [ /dev/stdin -ef /dev/null ]; then command shoal "$@" <<<"$answer"; else command shoal "$@"; fi
      ;;
    *) command shoal "$@" ;;
  esac
}

start_node() {
  SHOAL_KEY=$(openssl rand -base64 32) serve up --data-dir "$HOME/node"
}

deploy_hello() {
  save "$HOME/$1.js" 'export default () => new Response("OK")'
  shoal deploy "$HOME/$1.js"
}

# Deploys `shop` with one more table.
deploy_migration() {
  save "$HOME/shop/function.json" '{ "sql": ["DB"] }'
  save "$HOME/shop/index.js" 'export default () => new Response("OK")'
  save "$HOME/shop/migrations/$1.sql" "CREATE TABLE table$1 (id)"
  shoal deploy "$HOME/shop"
}
