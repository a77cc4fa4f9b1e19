/** Deploys members that misbehave into a group, one after another, and checks that the node names each of them. */
import * as Fs from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import * as Fleet from "../Fleet.ts"
import type { Call } from "./Traffic.ts"

interface Misfit {
  readonly name: string
  /** Runs while the member loads, and in each call. */
  readonly top?: string
  readonly call?: string
  /** Whether it must be moved out of the group. */
  readonly leaves: boolean
  /** Whether it may stall or end the group's process. */
  readonly crashes?: boolean
}

const misfits: ReadonlyArray<Misfit> = [
  { name: "load-loop", top: "for (;;);", leaves: true, crashes: true },
  { name: "call-loop", call: "await 0; for (;;);", leaves: true, crashes: true },
  { name: "fill", call: "for (;;) kept.push(new Array(1e5).fill(0.5))", leaves: true, crashes: true },
  { name: "leak", call: "kept.push(new Array(5e5).fill(0.5), Buffer.alloc(4 << 20, 1))", leaves: true, crashes: true },
  { name: "exit", call: "process.exit(1)", leaves: true },
  { name: "throw", call: "setTimeout(() => { throw new Error('late') })", leaves: true },
  { name: "patch", top: "fetch = () => { throw new Error('patched') }; console.log = () => {}", leaves: false },
  { name: "timer", top: "setInterval(() => console.log('tick'), 100)", leaves: false }
]

const maxCalls = 100
/** The longest time that a neighbor's call is expected to run. */
const callMs = 1000
let round = 0
const crashPeriods: Array<{ readonly from: number; readonly to: number }> = []

/** Whether a POST failed because a member crashed or stalled the process. A crash ends a call at once, however long it
 * had waited for a start. A stall makes a call that was sent at that time exceed its timeout. */
export const isBesideCrash = ({ endedAt, order, problem = "", sentAt }: Call): boolean =>
  order !== undefined &&
  crashPeriods.some(({ from, to }) =>
    problem.includes("host-crash")
      ? endedAt >= from && endedAt <= to
      : problem.includes("timeout") && sentAt >= from - callMs && sentAt <= to
  )

/** Describes a failed call, with its times relative to the latest crash. */
export const describe = ({ endedAt, name, order, problem, sentAt }: Call): string => {
  const { from = 0, to = 0 } = crashPeriods.findLast(({ from }) => from <= endedAt) ?? {}
  const [sent, ended, over] = [sentAt, endedAt, to].map((time) => Math.round(time - from))
  return `${order === undefined ? "GET" : "POST"} ${name} ran from ${sent} to ${ended} ms, beside a bad member ` +
    `from 0 to ${over} ms: ${problem}`
}

const countMoves = (name: string): number =>
  Fs.readFileSync(`${Fleet.scratch}/n0.log`, "utf8").split("\n").filter((line) =>
    line.includes("moved a misbehaving function") && line.includes(`bad-${name}`)
  ).length

/** Returns the problems. `between` runs after each member. Every round deploys new versions, which rejoin the group. */
export const run = async (group: string, between: () => Promise<void>): Promise<ReadonlyArray<string>> => {
  const problems: Array<string> = []
  round++
  for (const { call = "", crashes, leaves, name, top = "" } of misfits) {
    const before = countMoves(name)
    const code = `const kept = []; ${top}\nexport default async () => { ${call}; return new Response("${round}") }`
    const from = performance.now()
    const { status } = await Fleet.deploy(`bad-${name}`, code, { group })
    for (let calls = 0; status === 200 && calls < (leaves ? maxCalls : 1) && countMoves(name) === before; calls++) {
      await Fleet.request(0, `/function/bad-${name}`, "")
      await sleep(100)
    }
    if (crashes === true) crashPeriods.push({ from, to: performance.now() })
    if (countMoves(name) > before !== leaves) problems.push(`${name} ${leaves ? "stayed in" : "left"} the group`)
    await between()
  }
  return problems
}
