#!/bin/sh
# Creates an isolated test machine: machine.sh FOLDER. It shares the host's files, has the address 10.9.0.1, and runs an OCI registry,
# `registry.example`, whose certificate is FOLDER/registry.crt. All of its processes exit when the parent does.
set -eu
cd "$1"
openssl req -x509 -newkey rsa:2048 -nodes -keyout registry.key -out registry.crt -days 2 -subj /CN=registry.example \
  -addext subjectAltName=DNS:registry.example,DNS:registry.example.org 2>openssl.log
cat > registry.yml <<END
version: "0.1"
log: { accesslog: { disabled: true }, level: error }
storage: { filesystem: { rootdirectory: "$1/registry" } }
http: { addr: "10.9.0.1:443", tls: { certificate: "$1/registry.crt", key: "$1/registry.key" } }
END
(cat /etc/hosts; echo "10.9.0.1 registry.example registry.example.org") > hosts
echo "nameserver 10.9.0.1" > resolv.conf
exec unshare --mount --net --pid --fork --kill-child=KILL sh -eu -c '
  mount -t proc proc /proc
  mount -t tmpfs tmpfs /run
  mount --bind hosts /etc/hosts
  mount --bind resolv.conf /etc/resolv.conf
  ip link set lo up
  ip link add node0 type veth peer name wire0
  ip link set wire0 up
  ip address add 10.9.0.1/24 dev node0
  ip link set node0 up
  ip route add default dev node0
  echo 1 > /proc/sys/net/ipv4/ip_forward
  exec docker-registry serve registry.yml 2>registry.log
'
