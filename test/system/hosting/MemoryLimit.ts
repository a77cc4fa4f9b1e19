/** Has the kernel limit the memory of a running service, so that its OOM killer picks one of the service's processes.
 *
 * If the host's memory controller uses cgroup v1, the processes move to a new group there. systemd watches only cgroup
 * v2, so in that case it is not told about a kill, and does not apply the unit's `OOMPolicy`. */
import * as Fs from "node:fs"
import * as Path from "node:path"

export interface MemoryLimit extends Disposable {
  /** Counts the processes that the kernel has killed. */
  readonly kills: () => number
}

const read = (...path: ReadonlyArray<string>): string => Fs.readFileSync(Path.join(...path), "utf8")
const killsIn = (group: string, file: string): number => Number(/^oom_kill (\d+)$/m.exec(read(group, file))?.[1])

const move = (from: string, to: string): void => {
  for (const file of Fs.globSync("**/cgroup.procs", { cwd: from })) {
    for (const pid of read(from, file).match(/\d+/g) ?? []) {
      try {
        Fs.writeFileSync(Path.join(to, "cgroup.procs"), pid)
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error
      }
    }
  }
}

/** Lets the processes in the cgroup v2 directory `service` allocate another `bytes`. */
export const impose = (service: string, bytes: number): MemoryLimit => {
  const own = /^\d+:memory:(.*)$/m.exec(read("/proc/self/cgroup"))?.[1]
  if (own === undefined) {
    const limit = Path.join(service, "memory.max")
    Fs.writeFileSync(limit, String(Number(read(service, "memory.current")) + bytes))
    return { kills: () => killsIn(service, "memory.events"), [Symbol.dispose]: () => Fs.writeFileSync(limit, "max") }
  }
  // Nesting the group keeps any limit on the test itself in force.
  const parent = Path.join("/sys/fs/cgroup/memory", own)
  const group = Fs.mkdtempSync(Path.join(parent, "shoal-test-"))
  Fs.writeFileSync(Path.join(group, "memory.limit_in_bytes"), String(bytes))
  Fs.writeFileSync(Path.join(group, "memory.swappiness"), "0")
  move(service, group)
  return {
    kills: () => killsIn(group, "memory.oom_control"),
    [Symbol.dispose]: () => {
      while (read(group, "cgroup.procs") !== "") move(group, parent)
      Fs.rmdirSync(group)
    }
  }
}
