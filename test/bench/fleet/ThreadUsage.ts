/** Measures the CPU time and the wakeups of process trees, by kind of thread. */
import * as Fs from "node:fs"
import * as KernelFiles from "../../../src/os/process/KernelFiles.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"
import { sum } from "./Figures.ts"

export interface Amounts {
  readonly micros: number
  /** How often the threads were given a core. */
  readonly wakeups: number
}

/** By process and thread, such as `node/gateway`. */
export type Usage = ReadonlyMap<string, Amounts>

const none: Amounts = { micros: 0, wakeups: 0 }

/** Names a process. Any child of a node that is not a sandbox runs functions. */
export const roleOf = (pid: number, roots: ReadonlyArray<number>): string => {
  const command = KernelFiles.read(`/proc/${pid}/cmdline`)
  const known = /valkey|bridge|hono|workerd|nginx|bwrap/.exec(command.split("\0", 2).join(" "))?.[0]
  return known ?? (roots.includes(pid) ? "node" : "executor")
}

const read = (roots: ReadonlyArray<number>): ReadonlyMap<string, Amounts & { readonly name: string }> =>
  new Map(
    roots.flatMap(ProcessTree.pids).flatMap((pid) =>
      Fs.globSync(`/proc/${pid}/task/*`).map((task) => {
        const [nanos = 0, , wakeups = 0] = KernelFiles.read(`${task}/schedstat`).split(" ").map(Number)
        const thread = task.endsWith(`/${pid}`) ? "main" : KernelFiles.read(`${task}/comm`).trim()
        return [task, { name: `${roleOf(pid, roots)}/${thread}`, micros: nanos / 1000, wakeups }] as const
      })
    )
  )

/** Returns a function that gives the usage since now. It omits the threads that have exited. */
export const start = (roots: ReadonlyArray<number>): () => Usage => {
  const before = read(roots)
  return () => {
    const usage = new Map<string, Amounts>()
    for (const [task, { micros, name, wakeups }] of read(roots)) {
      const [earlier, others] = [before.get(task) ?? none, usage.get(name) ?? none]
      usage.set(name, {
        micros: others.micros + micros - earlier.micros,
        wakeups: others.wakeups + wakeups - earlier.wakeups
      })
    }
    return usage
  }
}

export const divide = (usage: Usage, by: number): Usage =>
  new Map([...usage].map(([name, { micros, wakeups }]) => [name, { micros: micros / by, wakeups: wakeups / by }]))

export const subtract = (usage: Usage, other: Usage): Usage =>
  new Map([...usage].map(([name, { micros, wakeups }]) => {
    const base = other.get(name) ?? none
    return [name, { micros: micros - base.micros, wakeups: wakeups - base.wakeups }]
  }))

export const total = (usage: Usage, key: keyof Amounts): number => sum([...usage.values()].map((each) => each[key]))

/** Lists the microseconds of each kind of thread that has a hundredth of them, with its wakeups in parentheses. */
export const describe = (usage: Usage): string =>
  [...usage].filter(([, { micros }]) => Math.abs(micros) > total(usage, "micros") / 100)
    .sort(([, a], [, b]) => b.micros - a.micros)
    .map(([name, { micros, wakeups }]) => `${name} ${micros.toFixed(0)} (${wakeups.toFixed(2)})`).join(", ")
