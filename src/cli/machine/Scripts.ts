/** The shell scripts that `shoal machine` runs as root on a machine. Each one can be repeated after an interruption.
 * PURE. */
import { quote } from "../../contract/Scripts.ts"
import { configFile, keyFile, service } from "../service/SystemdUnits.ts"

export const root = "/opt/shoal"
/** The release source that `shoal machine upgrade` sets up. */
export const offers = `${root}/offers`
const dataDir = "/var/lib/shoal"
const launcher = "/usr/local/bin/shoal"
/** Holds the settings until the node has started with them, and so marks an unfinished installation. */
const pendingFile = "/etc/shoal/pending.json"
const installLock = "/run/shoal-install.lock"
const timeoutFile = `/run/systemd/system/${service}.d/change.conf`
const profileFile = "/etc/apparmor.d/shoal-bwrap"

/** The paths of the Node.js executable and of the CLI's entry point. */
export type Program = readonly [node: string, entry: string]

/** A program, and the contents of its configuration file. */
export interface Setup {
  readonly program: Program
  readonly settings: string
}

const shoal = (program: Program, ...args: ReadonlyArray<string>): string => [...program, ...args].map(quote).join(" ")

/** Prints `NAME=BASE64` lines for `Survey.parse`, and changes nothing. `peer` is the address of another member. */
export const survey = (peer: string | undefined): string => `# survey
say() { n=$1; shift; echo "$n=$("$@" 2>/dev/null | base64 | tr -d '\\n')"; }
manifest() { d=$1; while d=\${d%/*}; [ -n "$d" ] && [ ! -f "$d/package.json" ]; do :; done; echo "$d"; cat "$d/package.json"; }
set -- $(sed -n 's/^ExecStart=//p' /etc/systemd/system/${service} 2>/dev/null) "" ""
node=\${1:-$(readlink -f "$(command -v node)" 2>/dev/null || :)}
say system uname -sm
say hostname uname -n
[ ! -d /run/systemd/system ] || say systemd systemctl --version
say active systemctl is-active ${service}
say enabled systemctl is-enabled ${service}
say node echo "$node"
say nodeVersion "$node" --version
say entry echo "$2"
say installed manifest "$2"
say served cat ${dataDir}/served.json
say keyring cat ${dataDir}/membership/keyring
say settings cat ${configFile}
say files ls -d ${pendingFile} ${launcher} ${root}/node_modules/pg ${root}/node/v*/bin/node
say addresses ip -o address show scope global
say listening ss -Hltnp
say bubblewrap sh -c 'bwrap --version || LC_ALL=C apt-cache policy bubblewrap | grep Candidate || dnf -qC repoquery --qf "%{version}" --latest-limit 1 bubblewrap'
say namespaces grep -lx 0 /proc/sys/user/max_user_namespaces /proc/sys/kernel/unprivileged_userns_clone
say free df -Pm /opt /var/lib
say missing sh -c 'for each in tar gzip flock; do command -v $each >/dev/null || echo $each; done'
${peer === undefined ? "" : `say route ip -o route get ${quote(peer)}`}`

/** Installs the system packages that are missing. Official Node.js builds need libatomic. */
export const packages = (
  { isolation, node }: { readonly isolation: boolean; readonly node: boolean }
): string => `# packages
deb= rpm=
${isolation ? "command -v bwrap >/dev/null || deb=bubblewrap rpm=bubblewrap" : ""}
${node ? `ldconfig -p | grep -q libatomic.so.1 || deb="$deb libatomic1" rpm="$rpm libatomic"` : ""}
if [ -z "$deb" ]; then :
elif command -v apt-get >/dev/null; then
apt() { DEBIAN_FRONTEND=noninteractive apt-get -qq -y --no-install-recommends -o DPkg::Lock::Timeout=300 "$@"; }
apt install $deb 2>/dev/null || { dpkg --configure -a || :; apt update || :; apt install $deb; }
elif command -v dnf >/dev/null; then dnf -q -y install $rpm
else echo "neither apt-get nor dnf was found; install these packages yourself: $deb" >&2; exit 1
fi
if ${isolation} && grep -qs 1 /proc/sys/kernel/apparmor_restrict_unprivileged_userns &&
! grep -qs 'bwrap ' /sys/kernel/security/apparmor/profiles; then
echo 'abi <abi/4.0>,
include <tunables/global>
profile shoal-bwrap /usr/bin/bwrap flags=(unconfined) {
  userns,
  include if exists <local/shoal-bwrap>
}' >${profileFile}
apparmor_parser -r ${profileFile}
fi`

/** Unpacks the .tar.gz on stdin into `folder`, without its top directory. The folder only appears once it is complete
 * and `test`, a command in it, has run. */
export const unpack = (
  folder: string,
  { sha256, test }: { readonly sha256: string; readonly test: string | undefined }
): string => `# unpack
to=${quote(folder)}
mkdir -p "\${to%/*}"
new=$(mktemp -d ${root}/.upload-XXXXXX)
trap 'rm -rf "$new"' EXIT
cat >"$new/archive"
echo "${sha256}  $new/archive" | sha256sum --check --status || { echo "the upload is incomplete" >&2; exit 1; }
mkdir "$new/files"
tar -xzf "$new/archive" -C "$new/files" --strip-components=1 --no-same-owner --no-same-permissions
${test === undefined ? "" : `"$new/files/"${test}`}
sync -f "$new"
[ ! -e "$to" ] || mv "$to" "$new/old"
mv "$new/files" "$to"`

/** Prints a release as a .tar.gz. */
export const pack = (folder: string): string =>
  `# pack\ntar -czf - --hard-dereference --exclude=node_modules -C ${quote(folder)} .`

export const busy = "another command holds the lock"

/** Holds the machine's lock until stdin closes or falls silent. First waits for an installation that has lost its
 * connection. */
export const lock = `# lock
exec 9>/run/shoal-change.lock
flock -w 2 9 || { echo ${busy} >&2; exit 1; }
flock ${installLock} echo
while timeout 60 sh -c 'read -r _'; do :; done`

/** Prints those of the paths that do not exist. */
export const findMissing = (paths: ReadonlyArray<string>): string =>
  `# paths\nfor path in ${paths.map(quote).join(" ")}; do [ -e "$path" ] || printf '%s\\n' "$path"; done`

export const validate = ({ program, settings }: Setup): string => `# validate
file=$(mktemp /etc/shoal/.check-XXXXXX)
trap 'rm -f "$file"' EXIT
printf %s ${quote(settings)} >"$file"
${shoal(program, "service", "install", "--dry-run")} --config="$file"`

export const restored = "The previous state was restored, and the node is running again."

/** Runs `shoal service install`, unless the configuration file is no longer `surveyed` (in base64). If the node is not
 * ready within two minutes, installs `previous`. The script prints nothing until it is done, and so runs to its end if
 * the connection drops. */
export const install = (next: Setup, { keys, previous, surveyed }: {
  readonly keys: ReadonlyArray<string>
  readonly previous?: Setup | undefined
  readonly surveyed?: string
}): string => {
  const setUp = ({ program, settings }: Setup) => `set_up ${quote(settings)} ${quote(shoal(program))}`
  return `# install
trap '' HUP PIPE
exec 8>${installLock}; flock 8
current() { cat ${configFile} 2>/dev/null | base64 | tr -d '\\n'; }
before=$(current)
[ "$before" = ${surveyed === undefined ? `"$before"` : quote(surveyed)} ] ||
{ echo "${configFile} was changed while this command ran; run it again" >&2; exit 1; }
mkdir -p /etc/shoal /usr/local/bin ${offers}
set_up() {
(umask 077; printf %s "$1" >${pendingFile}) &&
printf %s ${quote(keys.join("\n"))} | eval "$2 service install --json --config=${pendingFile} --key-file=/dev/stdin" &&
printf '#!/bin/sh\\nexec %s "$@"\\n' "$2" >${launcher}.new && chmod 755 ${launcher}.new &&
mv ${launcher}.new ${launcher} && rm ${pendingFile}
}
` + (previous === undefined ? `said=$(${setUp(next)} 2>&1) || { printf '%s\\n' "$said" >&2; exit 1; }` : `
mkdir -p "$(dirname ${timeoutFile})"; printf '[Service]\\nTimeoutStartSec=2min\\n' >${timeoutFile}
trap 'rm -f ${timeoutFile}; systemctl daemon-reload' EXIT
! said=$(${setUp(next)} 2>&1) || exit 0
if [ "$before" = "$(current)" ] && systemctl -q is-active ${service}; then rm ${pendingFile}; outcome="The node keeps running."
elif outcome=$(${setUp(previous)} 2>&1); then outcome=${quote(restored)}
else outcome="The node does not start in its previous state either."; fi
printf '%s\\n' "$said" "$outcome" >&2; exit 1`)
}

/** Deletes the Node.js builds other than `node`. */
export const prune = (node: string): string =>
  `# prune\nfor old in ${root}/node/v*; do [ "$old/bin/node" = ${quote(node)} ] || rm -rf "$old"; done`

/** Stores the archive on stdin next to `file`, under a name that a release source ignores. */
export const stage = (file: string, sha256: string): string => `# stage
file=${quote(file)}; mkdir -p "\${file%/*}"; cat >"$file.part"
[ "$(sha256sum <"$file.part")" = "${sha256}  -" ] || { echo "the upload is incomplete" >&2; exit 1; }
sync "$file.part"`

/** Puts the staged archive in place. Nodes keep their own copy of the previous release, so earlier offers are deleted. */
export const offer = (file: string): string => `# offer
file=${quote(file)}; mv "$file.part" "$file"
for old in ${offers}/*; do [ "$old" = "$file" ] || rm -f "$old"; done`

/** Prints the state of the service, and the end of its journal. */
export const diagnose = `# diagnose
systemctl show -p LoadState,ActiveState,Result ${service}
journalctl -q -b -o cat -n 80 -u ${service} -u 'shoal*.socket' || :`

/** Prints why the running node would not start after a reboot, if there is a reason. */
export const rehearse = `# rehearse
systemctl -q is-enabled ${service} || { echo "its service is not enabled"; exit; }
[ -s ${keyFile} ] || { echo "${keyFile} is missing"; exit; }
set -- $(sed -n 's/^ExecStart=//p' /etc/systemd/system/${service})
said=$("$1" "$2" service install --dry-run --config=${configFile} 2>&1 </dev/null) && exit
printf '%s\\n' "$said"`

/** Prints the starting node's latest explanation of why it is not ready. */
export const findDelay = `# delay
journalctl -q -o cat -n 200 "_SYSTEMD_INVOCATION_ID=$(systemctl show --value -p InvocationID ${service})" |
grep 'the node is not ready yet' | tail -n 1`

export const createToken = (program: Program, name: string, http: string): string =>
  `# token\n${shoal(program, "token", "create", name, "--scope=admin", "--expires=never", `--server=http://${http}`)}`

/** Stops the node, which hands over its data and leaves. Prints a line for anything that it left behind, because the
 * other members cannot know of a job that they never received. */
export const uninstall = (program: Program): string => `# uninstall
${shoal(program, "service", "uninstall")} >/dev/null
[ ! -e ${dataDir}/running ] || echo "the node did not finish its shutdown"
cat ${dataDir}/left-behind 2>/dev/null || :`

/** Deletes Shoal, and moves the data to where no new node would use it. Prints that location. A data directory that is a
 * mount point cannot be renamed, so its contents move to a directory inside it. */
export const clear = `# clear
data=$(readlink -f ${dataDir}) kept=${dataDir}.removed-$(date -u +%Y%m%dT%H%M%S)
if mountpoint -q "$data"; then
kept=$data/\${kept##*.}; mkdir -m 700 "$kept"; chown root: "$data"
find "$data" -mindepth 1 -maxdepth 1 ! -name 'removed-*' ! -name lost+found -exec mv -t "$kept" {} +; echo "$kept"
elif [ -d "$data" ]; then chown root: "$data"; chmod 700 "$data"; mv "$data" "$kept"; echo "$kept"; fi
! grep -qs '^exec .*"$@"$' ${launcher} || rm ${launcher}
[ ! -L ${dataDir} ] || rm ${dataDir}
rm -rf /etc/shoal ${root}/node ${root}/releases ${offers} ${root}/node_modules ${root}/.upload-*
rmdir ${root} 2>/dev/null || :`
