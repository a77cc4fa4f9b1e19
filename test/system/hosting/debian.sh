#!/bin/sh
# Builds the root file system of a minimal Debian server from the host's package source: debian.sh RELEASE FOLDER
# It has systemd, sshd and the user `admin`, who may use sudo. apt can install only what is in /srv/packages.
set -eu
own=$(. /etc/os-release && echo "$VERSION_CODENAME")
source=$(apt-get indextargets --no-release-info --format '$(RELEASE) $(REPO_URI)' | awk -v own="$own" '$1 == own { print $2; exit }')
# With --dpkgopt=path-exclude, mmdebstrap would filter every archive through a slow script.
mmdebstrap --quiet --mode=root --variant=apt --include=systemd-sysv,dbus,openssh-server,sudo,iproute2 \
  --hook-dir=/usr/share/mmdebstrap/hooks/maybe-merged-usr \
  --aptopt='Acquire::Languages "none"' --aptopt='Acquire::CompressionTypes::Order { "gz" }' \
  --dpkgopt=force-unsafe-io \
  --extract-hook='printf "path-exclude=/usr/share/%s/*\n" doc info locale man > "$1/etc/dpkg/dpkg.cfg.d/no-docs"' \
  --essential-hook='mkdir -p "$1/etc/ssh" && echo "HostKey /etc/ssh/ssh_host_ed25519_key" > "$1/etc/ssh/sshd_config"' \
  --customize-hook='
    set -e
    rm -f "$1"/var/cache/apt/archives/*.deb
    APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get install -qq --download-only bubblewrap libatomic1
    mkdir "$1/srv/packages" && cd "$1/srv/packages" && mv ../../var/cache/apt/archives/*.deb .
    for file in *.deb; do
      dpkg-deb --field "$file"
      printf "Filename: ./%s\nSize: %s\nSHA256: %s\n\n" "$file" "$(stat -c %s "$file")" "$(sha256sum < "$file" | cut -c -64)"
    done > Packages' \
  "$1" "$2" "deb $source $1 main"
cd "$2"
echo 'deb [trusted=yes] file:/srv/packages ./' > etc/apt/sources.list
# A placeholder kept the package from generating slow RSA keys. Each machine gets its own host key.
cp usr/share/openssh/sshd_config etc/ssh/sshd_config
rm -f etc/ssh/ssh_host_* etc/resolv.conf
: > etc/machine-id
chroot . /usr/sbin/useradd --create-home --shell /bin/bash admin
echo 'admin ALL=(ALL) NOPASSWD: ALL' > etc/sudoers.d/admin
