/** Boots a private systemd with the package and test files on top of the host's. See `boot.sh`. */
import { execFile, spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { waitUntil } from "../tools/Waiting.ts"
import * as Built from "./Built.ts"

export interface Systemd extends AsyncDisposable {
  /** Runs a command inside it and returns the output. Fails on a nonzero exit code. */
  readonly run: (command: string, ...args: ReadonlyArray<string>) => Promise<string>
}

const remedy =
  "run the tests as root, with `unshare` and `systemctl`, on a machine that allows namespaces and has cgroup2 mounted"

/** `files` maps paths to contents. `network` is the file of a network namespace to boot in. */
export const start = async (
  folder: string,
  files: Readonly<Record<string, string>>,
  network = "/proc/self/ns/net"
): Promise<Systemd> => {
  await Built.build()
  const node = Path.relative(Built.root, process.execPath)
  const command = `#!/bin/sh\nexec /opt/shoal/${node} /opt/shoal/dist/cli/shoal.js "$@"\n`
  const target = "[Unit]\nDefaultDependencies=no\n"
  const all = {
    "usr/local/bin/shoal": command,
    "etc/tmpfiles.d/tmp.conf": "", // Emptying the overlay of a large /tmp takes minutes.
    "etc/systemd/system/shoal-test.target": target,
    "etc/systemd/system/sysinit.target": target, // The stock target would initialize a whole machine.
    ...files
  }
  for (const [path, text] of Object.entries(all)) {
    const file = Path.join(folder, "files", path)
    Fs.mkdirSync(Path.dirname(file), { recursive: true })
    Fs.writeFileSync(file, text, { mode: path.startsWith("usr/") ? 0o755 : 0o644 })
  }
  const boot = spawn("nsenter", [
    `--net=${network}`,
    "sh",
    Path.join(import.meta.dirname, "boot.sh"),
    folder,
    Built.root
  ], {
    stdio: ["ignore", "ignore", "pipe"]
  })
  let said = ""
  boot.stderr.setEncoding("utf8").on("data", (text: string) => {
    said += text
  })
  const ended = new Promise((resolve) => boot.once("close", resolve))
  const run = (name: string, ...args: ReadonlyArray<string>): Promise<string> =>
    new Promise((resolve, reject) => {
      const pid = Fs.readFileSync(`/proc/${boot.pid}/task/${boot.pid}/children`, "utf8").trim()
      const inside = ["-t", pid, "-m", "-n", "-p", "-u", "-i", "-C", "--root", "--wd", name, ...args]
      execFile("nsenter", inside, (error, stdout, stderr) => {
        if (error === null) resolve(stdout + stderr)
        else reject(new Error(`${name} ${args.join(" ")}: ${stdout}${stderr}`))
      })
    })
  const failed = ended.then(() => Promise.reject(new Error(`systemd does not start: ${said}${remedy}`)))
  await Promise.race([failed, waitUntil("systemd to start", () => run("systemctl", "is-active", "shoal-test.target"))])
  return {
    run,
    [Symbol.asyncDispose]: async () => {
      boot.kill("SIGKILL")
      await ended
      await waitUntil("the end of its processes", () => clear(boot.pid))
    }
  }
}

/** Removes its cgroups once they are empty. */
const clear = (pid: number | undefined): boolean => {
  const mounted = /^\S+ (\S+) cgroup2 /m.exec(Fs.readFileSync("/proc/mounts", "utf8"))?.[1] ?? ""
  const group = `${mounted}/shoal-test-${pid}`
  if (!Fs.existsSync(group)) return true
  const below = Fs.readdirSync(group, { recursive: true, withFileTypes: true }).filter((entry) => entry.isDirectory())
  const folders = below.map(({ name, parentPath }) => Path.join(parentPath, name))
  for (const folder of folders.toSorted((a, b) => b.length - a.length)) Fs.rmdirSync(folder)
  Fs.rmdirSync(group)
  return true
}
