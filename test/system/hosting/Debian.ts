/** Debian servers on a private network, which the calling process reaches over SSH. See `debian.sh`.
 *
 * The process must have its own mount and network namespaces, with no route out of them. */
import { execFile } from "node:child_process"
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { promisify } from "node:util"
import * as Installed from "../../tools/Installed.ts"
import * as Systemd from "./Systemd.ts"

const codenames = { 12: "bookworm", 13: "trixie" } as const
export type Release = keyof typeof codenames

const sh = async (script: string, ...args: ReadonlyArray<string>): Promise<string> =>
  (await promisify(execFile)("sh", ["-euc", script, "sh", ...args])).stdout

const script = Path.join(import.meta.dirname, "debian.sh")
const cache = Path.join(Installed.root, "node_modules/.cache/debian")
export const imageOf = (release: Release): string =>
  Path.join(cache, `${release}-${hash("sha256", Fs.readFileSync(script)).slice(0, 8)}`)
const mirror = Path.join(cache, "node")
const path = "/usr/local/bin:/usr/sbin:/usr/bin"

/** Runs a script that creates `$1`, unless `target` exists. An interrupted run leaves no `target`. */
const cached = async (target: string, script: string, ...args: ReadonlyArray<string>): Promise<void> => {
  if (Fs.existsSync(target)) return
  Fs.mkdirSync(Path.dirname(target), { recursive: true })
  const partial = `${target}.${process.pid}`
  await sh(script, partial, ...args)
  // Another run may have finished first.
  if (Fs.existsSync(target)) Fs.rmSync(partial, { recursive: true })
  else Fs.renameSync(partial, target)
}

/** Builds the root file systems, and a Node.js mirror that offers the running version. Needs the host's network. */
export const build = async (releases: ReadonlyArray<Release> = [12, 13]): Promise<void> => {
  const archive = `mkdir -p "$1/$2/bin" && cd "$1" && cp "$3" "$2/bin/node"
    tar -c "$2" | gzip -1 > "$2.tar.gz" && rm -r "$2" && sha256sum "$2.tar.gz" > SHASUMS256.txt`
  const name = `node-${process.version}-linux-${process.arch}`
  await Promise.all([
    cached(Path.join(mirror, process.version), archive, name, process.execPath),
    ...releases.map((release) =>
      cached(imageOf(release), `unshare --mount sh "$2" "$3" "$1"`, script, codenames[release])
    )
  ])
}

export interface Server {
  readonly name: string
  readonly address: string
  /** A directory that the server sees as `/var/lib/private`. */
  readonly disk: string
  /** Returns the directory of a service's cgroup. */
  readonly groupOf: (service: string) => string
  /** Runs a shell script as root, without SSH. Fails on a nonzero exit code. */
  readonly run: (script: string) => Promise<string>
  /** Shuts the system down as `reboot` does, and boots it from the same disk. */
  readonly reboot: () => Promise<void>
}

export interface Network extends AsyncDisposable {
  /** The address of this process. */
  readonly address: string
  /** A directory with the layout of the Node.js download site. */
  readonly mirror: string
  /** Boots a fresh server named `mNUMBER`, and records its host key. */
  readonly boot: (number: number, release: Release, files?: Readonly<Record<string, string>>) => Promise<Server>
}

/** Creates the network `PREFIX.0/24`, and `FOLDER/bin/ssh`, which logs in to its servers and appends its arguments to
 * `FOLDER/ssh.log`. */
export const network = async (folder: string, prefix: string): Promise<Network> => {
  const own = `${prefix}.254`
  await sh(
    `mkdir -p /run/netns "$1/bin" && mount -t tmpfs shoal /run/netns && cd "$1"
    ip link set lo up
    ip link add hub type bridge
    ip address add ${own}/24 dev hub
    ip link set hub up
    ssh-keygen -q -t ed25519 -N "" -f identity
    printf 'IdentitiesOnly yes\\nIdentityFile %s/identity\\nUserKnownHostsFile %s/known_hosts\\n' "$1" "$1" > ssh_config
    printf '#!/bin/sh\\necho "$@" >> %s/ssh.log\\nexec /usr/bin/ssh -F %s/ssh_config "$@"\\n' "$1" "$1" > bin/ssh && chmod +x bin/ssh`,
    folder
  )
  const running = new Map<number, Systemd.Systemd>()
  const boot: Network["boot"] = async (number, release, files = {}) => {
    const [name, address] = [`m${number}`, `${prefix}.${number}`]
    await sh(
      `ip netns add ${name}
      ip link add ${name} type veth peer name eth0 netns ${name}
      ip link set ${name} master hub up
      ip -n ${name} address add ${address}/24 dev eth0
      ip -n ${name} link set eth0 up
      cd "$1" && ssh-keygen -q -t ed25519 -N "" -f ${name}.key && echo "${address} $(cat ${name}.key.pub)" >> known_hosts`,
      folder
    )
    const read = (file: string): string => Fs.readFileSync(Path.join(folder, file), "utf8")
    Systemd.provide(Path.join(folder, name), {
      "etc/hostname": `${name}\n`,
      "etc/hosts": `127.0.0.1 localhost\n127.0.1.1 ${name}\n`,
      "etc/ssh/ssh_host_ed25519_key": read(`${name}.key`),
      "home/admin/.ssh/authorized_keys": read("identity.pub"),
      ...files
    })
    const start = async (): Promise<Systemd.Systemd> => {
      const system = await Systemd.boot(Path.join(folder, name), imageOf(release), `/run/netns/${name}`)
      running.set(number, system)
      return system
    }
    let system = await start()
    const run = (script: string) => system.run("/usr/bin/env", "-iC/", `PATH=${path}`, "sh", "-ec", script)
    const reboot = async (): Promise<void> => {
      await run("systemctl --no-block start reboot.target")
      await system.ended
      await system[Symbol.asyncDispose]()
      system = await start()
    }
    const groupOf = (service: string): string => Path.join(system.group, "system.slice", service)
    return { name, address, disk: Path.join(folder, name, "disk"), groupOf, run, reboot }
  }
  return {
    address: own,
    mirror,
    boot,
    [Symbol.asyncDispose]: async () => {
      await Promise.all(running.values().map((system) => system[Symbol.asyncDispose]()))
    }
  }
}
