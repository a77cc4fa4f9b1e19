/** Boots a private systemd in namespaces. See `boot.sh`. */
import { execFile, spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as Installed from "../../tools/Installed.ts"
import { waitUntil } from "../../tools/Waiting.ts"

export interface Systemd extends AsyncDisposable {
  /** Runs a command inside it and returns the output. Fails on a nonzero exit code. */
  readonly run: (command: string, ...args: ReadonlyArray<string>) => Promise<string>
  /** Resolves when the system has shut down. */
  readonly ended: Promise<unknown>
  /** The directory of its root cgroup. */
  readonly group: string
}

const remedy =
  "run the tests as root, with `unshare` and `systemctl`, on a machine that allows namespaces and has cgroup2 mounted"

/** Writes the files that are copied into the system at every boot. `files` maps paths to contents. */
export const provide = (folder: string, files: Readonly<Record<string, string>>): void => {
  for (const [path, text] of Object.entries(files)) {
    const file = Path.join(folder, "files", path)
    Fs.mkdirSync(Path.dirname(file), { recursive: true })
    Fs.writeFileSync(file, text, { mode: path.startsWith("usr/") ? 0o755 : path.endsWith("_key") ? 0o600 : 0o644 })
  }
}

/** Boots on top of the host's file system, with the package installed and no other services. */
export const start = async (folder: string, files: Readonly<Record<string, string>>): Promise<Systemd> => {
  const { bin, folder: installed } = Installed.get()
  const target = "[Unit]\nDefaultDependencies=no\n"
  provide(folder, {
    "usr/local/bin/shoal": `#!/bin/sh\nexec /opt/node/node /opt/shoal/${Path.relative(installed, bin)} "$@"\n`,
    "etc/tmpfiles.d/tmp.conf": "", // Emptying the overlay of a large /tmp takes minutes.
    "etc/systemd/system/shoal-test.target": target,
    "etc/systemd/system/sysinit.target": target, // The stock target would initialize a whole machine.
    ...files
  })
  return await launch(
    "/proc/self/ns/net",
    [folder, "host", installed, Path.dirname(process.execPath)],
    "shoal-test.target"
  )
}

/** Boots the root file system in `image` until sshd is running. `network` is the file of a network namespace. */
export const boot = (folder: string, image: string, network: string): Promise<Systemd> => {
  // A read-only /proc/sys keeps the boot from changing the host's kernel settings. Services must see it as they would
  // on a real machine, because systemd 257 copies the mount into their namespaces, where it breaks bubblewrap.
  provide(folder, {
    "etc/systemd/system/basic.target.d/proc.conf": "[Unit]\nRequires=uncover.service\nAfter=uncover.service\n",
    "etc/systemd/system/uncover.service":
      "[Unit]\nDefaultDependencies=no\nAfter=sysinit.target\n[Service]\nType=oneshot\nRemainAfterExit=yes\n" +
      "ExecStart=umount --lazy /proc/sys\n"
  })
  return launch(network, [folder, "image", image], "ssh.service")
}

const launch = async (network: string, args: ReadonlyArray<string>, unit: string): Promise<Systemd> => {
  const script = Path.join(import.meta.dirname, "boot.sh")
  const child = spawn("nsenter", [`--net=${network}`, "sh", script, ...args], { stdio: ["ignore", "ignore", "pipe"] })
  let said = ""
  child.stderr.setEncoding("utf8").on("data", (text: string) => {
    said += text
  })
  const ended = new Promise((resolve) => child.once("close", resolve))
  const run = (name: string, ...args: ReadonlyArray<string>): Promise<string> =>
    new Promise((resolve, reject) => {
      const pid = Fs.readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, "utf8").trim()
      const inside = ["-t", pid, "-m", "-n", "-p", "-u", "-i", "-C", "--root", "--wd", name, ...args]
      execFile("nsenter", inside, { maxBuffer: 1 << 26 }, (error, stdout, stderr) => {
        if (error === null) resolve(stdout + stderr)
        else reject(new Error(`${name} ${args.join(" ")}: ${stdout}${stderr}`))
      })
    })
  const failed = ended.then(() => Promise.reject(new Error(`systemd does not start: ${said}${remedy}`)))
  await Promise.race([failed, waitUntil("systemd to start", () => run("systemctl", "is-active", unit))])
  const group = groupOf(child.pid)
  return {
    run,
    ended,
    group,
    [Symbol.asyncDispose]: async () => {
      child.kill("SIGKILL")
      await ended
      await waitUntil("the end of its processes", () => clear(group))
    }
  }
}

const groupOf = (pid: number | undefined): string => {
  const mounted = /^\S+ (\S+) cgroup2 /m.exec(Fs.readFileSync("/proc/mounts", "utf8"))?.[1] ?? ""
  return `${mounted}/shoal-test-${pid}`
}

/** Removes its cgroups once they are empty. */
const clear = (group: string): boolean => {
  if (!Fs.existsSync(group)) return true
  const below = Fs.readdirSync(group, { recursive: true, withFileTypes: true }).filter((entry) => entry.isDirectory())
  const folders = below.map(({ name, parentPath }) => Path.join(parentPath, name))
  for (const folder of folders.toSorted((a, b) => b.length - a.length)) Fs.rmdirSync(folder)
  Fs.rmdirSync(group)
  return true
}
