#!/bin/sh
# Boots systemd in private namespaces, on an overlay of the host's file system: boot.sh FOLDER PROGRAM
# Writes stay in memory, except for service data, which persists in FOLDER/disk. FOLDER/files is copied into the root, and PROGRAM
# is mounted at /opt/shoal. Exits when its parent does.
set -eu
cgroups=$(awk '$3 == "cgroup2" { print $2; exit }' /proc/mounts)
group=$cgroups/shoal-test-$$
mkdir "$group"
echo $$ > "$group/cgroup.procs"
exec unshare --mount --pid --cgroup --uts --ipc --fork --kill-child=KILL sh -eu -c '
  mkdir -p "$0/mount"
  mount -t tmpfs tmpfs "$0/mount"
  cd "$0/mount"
  mkdir upper work root
  mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work overlay root
  cd root
  mount -t proc proc proc
  mount --bind proc/sys proc/sys
  mount -o remount,bind,ro proc/sys
  mount -t sysfs -o ro sysfs sys
  mount -t tmpfs tmpfs sys/fs/cgroup
  mount -t cgroup2 cgroup2 sys/fs/cgroup
  mount -t tmpfs tmpfs run
  mount --rbind /dev dev
  mkdir -p opt/shoal usr/local/bin
  mkdir -p -m 700 var/lib/private "$0/disk"
  mount --bind "$0/disk" var/lib/private
  mount --bind "$1" opt/shoal
  cp -r "$0/files/." .
  # A process in a plain chroot may not create user namespaces.
  mount --move . /
  mount --no-canonicalize --make-rshared .
  exec env -i container=shoal-test PATH=/usr/sbin:/usr/bin chroot . \
    /lib/systemd/systemd --unit=shoal-test.target --log-target=null --show-status=no
' "$1" "$2"
