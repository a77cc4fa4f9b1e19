#!/bin/sh
# Boots systemd in private namespaces, on an overlay that FOLDER/files is copied into. Exits when the system shuts down or the parent exits.
#   boot.sh FOLDER image ROOT         boots the whole system in ROOT. Its writes persist in FOLDER.
#   boot.sh FOLDER host PACKAGE NODE  boots no services, on the host's file system, with these directories at /opt/shoal
#                                     and /opt/node. Its writes stay in memory.
# Service data persists in FOLDER/disk either way, because systemd treats it differently on an overlay.
set -eu
cgroups=$(awk '$3 == "cgroup2" { print $2; exit }' /proc/mounts)
group=$cgroups/shoal-test-$$
mkdir "$group"
echo $$ > "$group/cgroup.procs"
exec setpriv --pdeathsig KILL unshare --mount --pid --cgroup --uts --ipc --fork --kill-child=KILL sh -eu -c '
  mkdir -p "$0/mount"
  if [ "$1" = host ]; then
    lower=/ target=shoal-test.target
    mount -t tmpfs tmpfs "$0/mount"
  else
    lower=$2 target=multi-user.target
  fi
  cd "$0/mount"
  mkdir -p upper work root
  mount -t overlay -o "lowerdir=$lower,upperdir=upper,workdir=work" overlay root
  cd root
  mount -t proc proc proc
  mount --bind proc/sys proc/sys
  mount -o remount,bind,ro proc/sys
  mount -t sysfs -o ro sysfs sys
  mount -t tmpfs tmpfs sys/fs/cgroup
  mount -t cgroup2 cgroup2 sys/fs/cgroup
  mount -t tmpfs -o mode=755 tmpfs run
  # The system gets no console and no disks of the host.
  mount -t tmpfs -o mode=755 tmpfs dev
  cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
  mkdir dev/pts
  mount -t devpts -o newinstance,ptmxmode=666,mode=620,gid=5 devpts dev/pts
  ln -s pts/ptmx dev/ptmx
  mkdir -p -m 700 var/lib/private "$0/disk"
  mount --bind "$0/disk" var/lib/private
  if [ "$1" = host ]; then
    mkdir -p opt/shoal opt/node
    mount --bind "$2" opt/shoal
    mount --bind "$3" opt/node
  fi
  cp -r "$0/files/." .
  # A process in a plain chroot may not create user namespaces.
  mount --move . /
  mount --no-canonicalize --make-rshared .
  exec env -i container=shoal-test PATH=/usr/sbin:/usr/bin setpriv --bounding-set -sys_module,-sys_time,-sys_rawio,-syslog \
    chroot . /lib/systemd/systemd --unit=$target --log-target=journal --show-status=no
' "$@"
