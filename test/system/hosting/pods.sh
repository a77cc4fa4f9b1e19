#!/bin/sh
# Simulates pods by running each node on its own loopback address: pods.sh HOSTS COMMAND ENVIRONMENT...
# Starts all nodes, waits until the first one sees them all, prints its member list and stops them.
set -eu
hosts=$1
command=$2
shift 2
ip link set lo up
mount --bind "$hosts" /etc/hosts
started=
for environment; do
  (set -a; . "$environment"; exec $command up) >&2 &
  started="$started $!"
done
trap 'kill $started; wait' EXIT
looks=0
while [ "$($command members --json --server http://127.0.1.1:8080 | grep -c '"status": *"alive"')" != $# ]; do
  [ $((looks += 1)) -lt 100 ] || exit 1
  sleep 0.2
done
$command members --json --server http://127.0.1.1:8080
