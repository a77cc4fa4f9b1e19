/** Known bugs of a workflow engine. Each must fail one of the scenarios in `Shop.ts`, `Inline.ts` or `Rescues.ts`. */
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

const gateway = "../../runtime/gateway/kv"
const rescue = "../../platform/workflows/Rescue"
const crash = "a crash delays it no longer than it would a job"
const gate = "only the sole live version runs inline, once every node could rescue it"
const master = "the master rescues the runs of a node that fails or restarts"
const outage = "a rescue outlasts an outage, finds a late commit, and then costs nothing"

const sharing: ReadonlyArray<Mutant> = [
  mutant(
    "shared-commit-not-retried",
    "its last step shares the result's commit, and is not repeated if that fails",
    "Delivery",
    "ledger.persist(store)",
    "store()"
  ),
  mutant(
    "step-sees-unstored",
    "no step, compensation or caller sees an outcome that is not stored",
    "Journal",
    "this.#noteUndo()\n      return this.#save()",
    "return this.#proceed([...this.#requests.open.values()], undefined)"
  ),
  mutant(
    "outcome-waits-for-body",
    "an outcome is stored while the body awaits something else",
    "Journal",
    "if (this.#isAhead) return",
    `if (this.#isAhead && work !== "external") return`
  ),
  mutant("job-runs-ahead", "a job stores each outcome before its body sees it", "Journal", "!isFirstRun || ", ""),
  mutant(
    "shared-commit-misses-interrupt",
    "a forced interruption during its last step stands",
    "Delivery",
    `verdict.hasUnsaved && current.interrupt === "unsafe"`,
    "false"
  )
]

const inline: ReadonlyArray<Mutant> = [
  mutant("no-ticket", crash, "Inline", "tx.put(executions.keys.ticket(lock.token), ", "void ("),
  mutant("crash-unreported", crash, `${gateway}/InlineRuns`, "run.runner === runner", "false"),
  mutant("rescue-awaits-lock", crash, "Delivery", "message.takesOver", "undefined"),
  mutant(
    "ticket-stays",
    "a short workflow has no job, and leaves no ticket",
    "Delivery",
    "Execution.isInline(lock) &&",
    "false &&"
  ),
  mutant(
    "slow-run-lost",
    "a slow step is not taken for a crash",
    `${gateway}/InlineRuns`,
    "timeoutMs + marginMs",
    "timeoutMs / 2"
  ),
  mutant(
    "overdue-unreported",
    "it continues after an outage that outlasts its timeout",
    `${gateway}/InlineRuns`,
    "each === key",
    "false"
  ),
  mutant(
    "ticket-ends-before-timer",
    "its ticket stays until its timer has a job",
    "Delivery",
    "Execution.isInline(lock) && needsNoJob(next)",
    `Execution.isInline(lock) && next.state !== "running"`
  ),
  mutant(
    "doubtful-start-waits",
    "a start that has failed, but taken effect, runs at once",
    "Inline",
    "await giveUp(run, event)",
    "void event"
  ),
  mutant(
    "ignores-job-limit",
    "--job-concurrency limits new executions",
    `${gateway}/InlineRuns`,
    " && isUnlimited(settings)",
    ""
  ),
  mutant(
    "inherits-context",
    "it has the whole timeout, and nothing else of its caller",
    "../../runtime/executor/guest/DetachedCall",
    "inEmptyContext(begin, call,",
    "begin(call,"
  ),
  mutant("inline-beside-old-node", gate, `${gateway}/InlineGate`, " || hasOldNode === true", ""),
  mutant(
    "inline-on-any-version",
    gate,
    `${gateway}/InlineGate`,
    "entry?.live?.version === version",
    "entry !== undefined"
  ),
  mutant(
    "election-skips-sweep",
    master,
    rescue,
    "before?.isSubsetOf(running) !== true",
    "before?.isSubsetOf(running) === false"
  ),
  mutant("restart-unnoticed", master, rescue, "`${id} ${bootId}`", "`${id}`"),
  mutant("rescue-gives-up", outage, rescue, "Effect.retry(backoff),", ""),
  mutant("late-commit-missed", outage, rescue, `[0, "1 second", "30 seconds"]`, "[0]")
]

export const all: ReadonlyArray<Mutant> = [
  ...inline,
  ...sharing,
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
