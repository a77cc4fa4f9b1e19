/** Stops or kills the master of three library members, and measures the time until another one leads with `layerNode`, and
 * updates a state. The control is the previous release, which takes turns with this one. `--part` selects the signal. */
import { type ChildProcess, spawn } from "node:child_process"
import { once } from "node:events"
import * as Path from "node:path"
import process from "node:process"
import { createInterface, type Interface } from "node:readline"
import { setTimeout as sleep } from "node:timers/promises"
import * as Installed from "../tools/Installed.ts"
import { waitUntil } from "../tools/Waiting.ts"
import * as Builds from "./Builds.ts"
import { median, type Row, row } from "./Row.ts"

const main = Path.join(import.meta.dirname, "SuccessionMain.ts")
const works = ["leader", "state"] as const
/** Long enough for every member to become a voter. */
const settleMs = 3000

interface Member {
  readonly child: ChildProcess
  /** When it first did each kind of work. */
  readonly began: Map<string, number>
}

type Pauses = Readonly<Record<typeof works[number], number>>

const start = async (folder: string, members: Array<Member>, seeds: ReadonlyArray<string>): Promise<string> => {
  const args = [main, Path.join(folder, "dist/index.js"), `m${members.length}`, ...seeds]
  const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] })
  const began = new Map<string, number>()
  members.push({ child, began })
  const lines: Interface = createInterface({ input: child.stdout })
  lines.on("line", (work) => began.getOrInsert(work, performance.now()))
  return String(await once(lines, "line"))
}

const measure = async (folder: string, signal: NodeJS.Signals): Promise<Pauses> => {
  const members: Array<Member> = []
  const isWorking = ({ began }: Member): boolean => works.every((work) => began.has(work))
  try {
    const seed = await start(folder, members, [])
    await Promise.all([start(folder, members, [seed]), start(folder, members, [seed])])
    const master = await waitUntil("a master works", () => members.find(isWorking) ?? false)
    await sleep(settleMs)

    const at = performance.now()
    master.child.kill(signal)
    const findSuccessor = () => members.find((member) => member !== master && isWorking(member)) ?? false
    const { began } = await waitUntil("a successor works", findSuccessor)
    return { leader: (began.get("leader") ?? NaN) - at, state: (began.get("state") ?? NaN) - at }
  } finally {
    for (const { child } of members) child.kill("SIGKILL")
  }
}

interface Options {
  readonly runs?: number
  readonly part?: string
}

export const run = async (_: unknown, { part, runs = 5 }: Options): Promise<ReadonlyArray<Row>> => {
  // Both use this checkout's Effect.
  const previous = Path.join(Builds.recorded(), "../../..")
  const current = Installed.unpack(Path.join(previous, "../current"))
  const rows: Array<Row> = []
  for (const signal of (["SIGTERM", "SIGKILL"] as const).filter((name) => part === undefined || part === name)) {
    const before: Array<Pauses> = []
    const now: Array<Pauses> = []
    while (now.length < runs) {
      before.push(await measure(previous, signal))
      now.push(await measure(current, signal))
    }
    for (const work of works) {
      const control = { name: "previous release", p50: median(before.map((pauses) => pauses[work])) }
      rows.push(row(`${signal.toLowerCase()}.${work}`, "ms", now.map((pauses) => pauses[work]), control))
    }
  }
  return rows
}
