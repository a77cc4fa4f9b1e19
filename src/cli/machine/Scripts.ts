/** The shell scripts that `shoal machine` runs as root on a machine. Each one can be repeated after an interruption.
 * PURE. */
import { configFile, service } from "../SystemdUnits.ts"
import { quote } from "./SshText.ts"

export const root = "/opt/shoal"
const dataDir = "/var/lib/shoal"
const launcher = "/usr/local/bin/shoal"
/** Holds the settings until the node has started with them, and so marks an unfinished installation. */
const pendingFile = "/etc/shoal/pending.json"
const profileFile = "/etc/apparmor.d/shoal-bwrap"

/** The paths of the Node.js executable and of the CLI's entry point. */
export type Program = readonly [node: string, entry: string]

const shoal = (program: Program, ...args: ReadonlyArray<string>): string => [...program, ...args].map(quote).join(" ")

/** Prints `NAME=BASE64` lines for `Survey.parse`, and changes nothing. `peer` is the address of another member. */
export const survey = (peer: string | undefined): string =>
  `# survey
say() { n=$1; shift; echo "$n=$("$@" 2>/dev/null | base64 | tr -d '\\n')"; }
manifest() { d=$1; while d=\${d%/*}; [ -n "$d" ] && [ ! -f "$d/package.json" ]; do :; done; echo "$d"; cat "$d/package.json"; }
set -- $(sed -n 's/^ExecStart=//p' /etc/systemd/system/${service} 2>/dev/null) "" ""
node=\${1:-$(readlink -f "$(command -v node)" 2>/dev/null || :)}
say system uname -sm
say hostname uname -n
[ ! -d /run/systemd/system ] || say systemd systemctl --version
say active systemctl is-active ${service}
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
${peer === undefined ? "" : `say route ip -o route get ${quote(peer)}`}`

/** Installs the system packages that are missing. Official Node.js builds need libatomic. */
export const packages = ({ isolation, node }: { readonly isolation: boolean; readonly node: boolean }): string =>
  `# packages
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
): string =>
  `# unpack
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

/** Runs `shoal service install`, then deletes unused Node.js builds. */
export const install = (program: Program, settings: string, keys: ReadonlyArray<string>): string =>
  `# install
mkdir -p /etc/shoal /usr/local/bin
(umask 077; printf %s ${quote(settings)} >${pendingFile})
printf '#!/bin/sh\\nexec %s "$@"\\n' ${quote(shoal(program))} >${launcher}.new
chmod 755 ${launcher}.new
mv ${launcher}.new ${launcher}
printf %s ${quote(keys.join("\n"))} |
${shoal(program, "service", "install", "--json", `--config=${pendingFile}`, "--key-file=/dev/stdin")}
rm ${pendingFile}
for old in ${root}/node/v*; do [ "$old/bin/node" = ${quote(program[0])} ] || rm -rf "$old"; done`

export const createToken = (program: Program, name: string, http: string): string =>
  `# token\n${shoal(program, "token", "create", name, "--scope=admin", "--expires=never", `--server=http://${http}`)}`

/** Runs JavaScript, in which `input` is the given value. */
export const evaluate = (name: string, node: string, code: string, input: unknown): string =>
  `# ${name}\n${quote(node)} -e ${quote(`const input = JSON.parse(process.argv[1])\n${code}`)} ${
    quote(JSON.stringify(input))
  }`

/** Edits the seeds that the node uses at its next start. The node keeps running. */
export const changeSeeds = (node: string, change: Record<"add" | "remove", ReadonlyArray<string>>): string =>
  evaluate(
    "seeds",
    node,
    `const fs = require("fs"), { add, file, remove } = input, settings = JSON.parse(fs.readFileSync(file, "utf8"))
settings.join = [...new Set([settings.join ?? [], add].flat())].filter((seed) => !remove.includes(seed)).slice(-64)
fs.writeFileSync(file + ".new", JSON.stringify(settings, null, 2) + "\\n", { mode: 0o600, flush: true })
fs.renameSync(file + ".new", file)`,
    { ...change, file: configFile }
  )

/** Stops the node, which hands over its data and leaves. Prints the log lines about anything that it left behind,
 * because the other members cannot know of a job that they never received. */
export const uninstall = (program: Program): string =>
  `# uninstall
since=$(date +%s)
${shoal(program, "service", "uninstall")} >/dev/null
journalctl --sync || :
journalctl -q -o cat -u ${service} --since "@$since" |
grep -E 'could not be handed over|cannot hand over this node|skipped a shutdown step' | head -n 3`

/** Deletes Shoal, and moves the data to where no new node would use it. Prints that location. */
export const clear = `# clear
data=$(readlink -f ${dataDir}) kept=${dataDir}.removed-$(date -u +%Y%m%dT%H%M%S)
[ ! -d "$data" ] || { chown root: "$data"; chmod 700 "$data"; mv "$data" "$kept"; echo "$kept"; }
! grep -qs '^exec .*"$@"$' ${launcher} || rm ${launcher}
rm -rf ${dataDir} /etc/shoal ${root}/node ${root}/releases ${root}/node_modules ${root}/.upload-*
rmdir ${root} 2>/dev/null || :`
