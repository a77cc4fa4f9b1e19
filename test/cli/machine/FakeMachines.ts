/** Puts a fake `ssh` on the PATH. Each machine is a directory of canned responses, named after the scripts. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Store from "../../../src/library/cluster/Store.ts"

export const key = (fill: number) => Buffer.alloc(32, fill).toString("base64")

/** Formats the output of the survey script for a fresh Debian machine, with changes. */
export const survey = (changes: Record<string, string | Uint8Array> = {}): string =>
  Object.entries({
    system: "Linux x86_64",
    hostname: "web.example.com",
    systemd: "systemd 252 (252.39-1)",
    addresses: "2: eth0    inet 10.0.0.1/24 scope global eth0",
    ...changes
  }).map(([name, value]) => `${name}=${Buffer.from(value).toString("base64")}\n`).join("")

/** The facts of a machine whose node is running. */
export const running = (
  settings: object,
  { keys = [key(1)], primary = "", removed = [] as Array<string>, version = "0.12.0" } = {}
) => ({
  active: "active",
  node: `/opt/shoal/node/${process.version}/bin/node`,
  nodeVersion: process.version,
  entry: `/opt/shoal/releases/${version}/cli/main.js`,
  installed: `/opt/shoal/releases/${version}\n${JSON.stringify({ version })}`,
  keyring: Store.seal(Buffer.from(JSON.stringify({ version: 1, primary, keys, removed }))),
  settings: JSON.stringify(settings),
  files: "/usr/local/bin/shoal"
})

/** Only the port check's scripts really run. They need no privileges, and the tests give them loopback addresses. */
const ssh = (folder: string) => `#!/bin/bash
echo "$*" >>${folder}/arguments
while [ "$1" != -- ]; do [ "$1" != -W ] || forward=1; shift; done
cd "${folder}/$2"
fail() { [ ! -f "$1.fail" ] || { tail -n +2 "$1.fail" >&2; exit "$(head -n 1 "$1.fail")"; }; }
fail connect
if [ -n "$forward" ]; then
  exec 3<>"/dev/tcp/127.0.0.1/$(<port)" || exit 255
  cat <&3 &
  exec 4<&0; cat <&4 >&3 & trap "kill $(jobs -p | xargs)" TERM EXIT
  wait -n; exit
fi
echo "Welcome to the machine"
case $3 in *"id -u"*) echo shoal-output:1000; exec cat;; esac
read -r line; script=$(base64 -d <<<"$line"); name=\${script#*# }; name=\${name%%$'\\n'*}
echo "$name" >>log; echo "$script" >"$name.script"
fail "$name"
[ ! -f real-ports ] || case $name in listen|probe) eval "\${script/\\/opt\\/shoal\\/node\\/v*\\/bin\\/node/${process.execPath}}"; exit;; esac
printf shoal-output:
if [ -f "$name" ]; then cat "$name"; else echo; fi | if [ "$name" = probe ]; then tr -d '\\n'; else cat; fi
cat >"$name.input"
[ ! -f "$name.survey" ] || cp "$name.survey" survey
`

export const install = (folder: string) => {
  Fs.mkdirSync(Path.join(folder, "bin"), { recursive: true })
  Fs.writeFileSync(Path.join(folder, "bin/ssh"), ssh(folder), { mode: 0o755 })
  return (destination: string, files: Record<string, string | Uint8Array>) => {
    const path = (name: string) => Path.join(folder, destination, name)
    const write = (more: typeof files) => {
      for (const [name, text] of Object.entries(more)) Fs.writeFileSync(path(name), text)
    }
    Fs.mkdirSync(path(""), { recursive: true })
    write({ log: "", ...files })
    const read = (name: string) => Fs.readFileSync(path(name), "utf8")
    return {
      path,
      read,
      write,
      /** The scripts that could have changed the machine since the last call. */
      changes: () => {
        const names = read("log").split("\n").filter((name) =>
          !["", "survey", "listen", "probe", "lock", "paths", "validate"].includes(name)
        )
        write({ log: "" })
        return names
      }
    }
  }
}
