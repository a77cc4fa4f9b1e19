/** Known bugs of a workflow engine. Each must fail one of the scenarios in `Shop.ts`. */
import type { Mutant } from "../../simulation/mutants/Mutant.ts"

const mutant = (name: string, only: string, file: string, original: string, replacement: string): Mutant => ({
  name: `workflow-${name}`,
  edits: [{ file: `src/sdk/workflow/${file}.ts`, original, replacement }],
  simulation: "workflow",
  only,
  violates: "continues"
})

const generated = (name: string, file: string, original: string, replacement: string): Mutant => ({
  ...mutant(name, "generated", file, original, replacement),
  violates: "agrees"
})

export const all: ReadonlyArray<Mutant> = [
  mutant(
    "timeout-compensates",
    "timeouts",
    "effect/Run",
    "Effect.runFork(Internals.abandon(instance))",
    "void instance"
  ),
  mutant(
    "outage-kills-job",
    "an outage of two days",
    "../../platform/jobs/JobPolicy",
    `: { _tag: "Shed", delayMs }\n}\n\n/** Whether`,
    `: { _tag: "Dead", message }\n}\n\n/** Whether`
  ),
  mutant(
    "runs-until-timeout",
    "ten minutes of activities",
    "Journal",
    "isLate = this.#hasProgressed",
    "isLate = false"
  ),
  generated(
    "hands-over-unstored",
    "Journal",
    "this.ledger.add({ ...wait.request.name, at: wait.at, until: now, signal: wait.signal })",
    "this.#handOver(wait.request, { ...wait.request.name, at: wait.at, until: now, signal: wait.signal })"
  ),
  generated(
    "replays-out-of-order",
    "Requests",
    "    const request = due && this.open",
    "    for (const answer of this.#answers) return answer\n    const request = due && this.open"
  ),
  generated("ignores-repeats", "History", "return { ...name, count }", "return { ...name, count: 1 }"),
  generated(
    "unloads-running-step",
    "Journal",
    "if (hasRunning) return wait",
    "if (hasRunning && wait === undefined) return wait"
  )
]
