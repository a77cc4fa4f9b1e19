/** Checks for the privileges that a test needs, and takes root's away from the nodes that it starts.
 *
 * Root ignores file modes, which hides faults that users meet. So nodes run in a user namespace that maps root to an
 * ordinary user without capabilities. Unlike a separate account, that user still owns the files that the test writes. */
import { spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"

export type CommandLine = readonly [string, ...Array<string>]

/** Whether `probe` succeeds. If `CI` is set, a failure throws instead, so that CI cannot pass by skipping tests. */
export const can = (action: string, [command, ...args]: CommandLine): boolean => {
  const { error, status, stderr } = spawnSync(command, args, { encoding: "utf8" })
  if (status === 0) return true
  const problem = `the tests cannot ${action} (${error?.message ?? stderr.trim()})`
  if (process.env["CI"]) throw new Error(`${problem}; run them as root on a Linux host, or unset CI to go without`)
  process.stderr.write(`warning: ${problem}\n`)
  return false
}

export const canMount = (): boolean =>
  can("mount a file system", ["unshare", "--mount", "mount", "-t", "tmpfs", "tmpfs", "/mnt"])

/** Not `nobody`, because all unmapped users appear under that ID. */
const asUser: CommandLine = ["unshare", "--map-user=1000", "--map-group=1000"]

/** Replaces the directory `$1` with an open one that has only the entries named before `--`, and runs the rest. */
const reopen = `set -e; start=$PWD closed=$1; shift; cd "$closed"; mount -t tmpfs -o mode=755 tmpfs "$closed"
while [ "$1" != -- ]; do mkdir "$closed/$1"; mount --no-canonicalize --rbind "./$1" "$closed/$1"; shift; done
shift; cd "$start"; exec "$@"`

const lineage = (path: string): ReadonlyArray<string> => path === "/" ? [] : [...lineage(Path.dirname(path)), path]

/** Under sudo, the checkout may be in another user's private home directory. This prefix keeps `directories` reachable,
 * with mounts that only the command sees. */
const reach = (directories: ReadonlyArray<string>): ReadonlyArray<string> => {
  const paths = new Set(directories.flatMap((directory) => lineage(Fs.realpathSync(directory))))
  return [...Map.groupBy(paths, (path) => Path.dirname(path))].flatMap(([parent, children]) => {
    const { mode, uid } = Fs.statSync(parent)
    if (uid === 0 || (mode & 0o011) === 0o011) return []
    return [
      "unshare",
      "--mount",
      "sh",
      "-c",
      reopen,
      "sh",
      parent,
      ...children.map((path) => Path.basename(path)),
      "--"
    ]
  })
}

let isDroppable: boolean | undefined

const shouldDrop = (): boolean =>
  isDroppable ??= process.getuid?.() === 0 && can("give up root in a user namespace", [...asUser, "true"])

/** Wraps a command so that it runs without root's privileges. It keeps the process ID that `spawn` returns. */
export const drop = (command: CommandLine): CommandLine => {
  if (!shouldDrop()) return command
  const needed = [Path.resolve(import.meta.dirname, "../.."), Path.dirname(process.execPath), Os.tmpdir(), "."]
  return ["env", ...reach(needed), ...asUser, ...command]
}

/** Throws if a running process that `drop` should have covered has any capability. */
export const assertDropped = (pid: number | undefined): void => {
  if (shouldDrop() && !/^CapPrm:\s+0+$/m.test(Fs.readFileSync(`/proc/${pid}/status`, "utf8"))) {
    throw new Error(`process ${pid} has root's privileges`)
  }
}
