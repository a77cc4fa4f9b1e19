/** Measures the CPU usage of idle library members, by what they use and by the size of their cluster. The control is the
 * previous release, which runs at the same time. `--part` selects `membership`, `leader` or `state`. */
import { type ChildProcess, spawn } from "node:child_process"
import { once } from "node:events"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as Installed from "../tools/Installed.ts"
import * as Builds from "./Builds.ts"
import * as ProcessTree from "./functions/ProcessTree.ts"
import { median, type Row, row } from "./Row.ts"

const main = Path.join(import.meta.dirname, "IdleMemberMain.ts")
const settleMs = 45_000
const measuredMs = 30_000

const start = async (folder: string, use: string, size: number, members: Array<ChildProcess>): Promise<void> => {
  const index = Path.join(folder, "dist/index.js")
  const seeds: Array<string> = []
  while (members.length < size) {
    const args = [main, index, use, `m${members.length}`, ...seeds.slice(0, 1)]
    const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] })
    members.push(child)
    seeds.push(String(await once(child.stdout, "data")).trim())
  }
}

/** Returns each member's usage as a percentage of one core, the oldest first. */
const measure = async (members: ReadonlyArray<ChildProcess>): Promise<ReadonlyArray<number>> => {
  const read = () => members.map(({ pid = 0 }) => ProcessTree.threadTime(pid))
  await sleep(settleMs)
  const before = read()
  await sleep(measuredMs)
  return read().map((time, at) => (time - (before[at] ?? 0)) / measuredMs / 10)
}

export const run = async (_: unknown, { part }: { readonly part?: string }): Promise<ReadonlyArray<Row>> => {
  // Both use this checkout's Effect.
  const previous = Path.join(Builds.recorded(), "../../..")
  const current = Installed.unpack(Path.join(previous, "../current"))
  const rows: Array<Row> = []
  for (const use of part === undefined ? ["membership", "leader", "state"] : [part]) {
    for (const size of [3, 12]) {
      const [old, present] = [new Array<ChildProcess>(), new Array<ChildProcess>()]
      try {
        await Promise.all([start(previous, use, size, old), start(current, use, size, present)])
        const [before, now] = await Promise.all([measure(old), measure(present)])
        for (const [which, from, to] of [["oldest", 0, 1], ["others", 1, size]] as const) {
          const control = { name: "previous release", p50: median(before.slice(from, to)) }
          rows.push(row(`${use}.${size}.${which}`, "% of a core", now.slice(from, to), control))
        }
      } finally {
        for (const child of [...old, ...present]) child.kill("SIGKILL")
      }
    }
  }
  return rows
}
