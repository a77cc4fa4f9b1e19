/** Takes an execution back: gives its failed step new attempts, or restarts it. Only a restart deletes a result. */
import * as Execution from "./Execution.ts"
import { type Executions, isSame } from "./Executions.ts"
import * as History from "./History.ts"
import { maxWrites } from "./Records.ts"

type Entry = History.Entry

export interface Plan {
  /** The entries to delete, in order. */
  readonly stale: ReadonlyArray<Entry>
  /** Says what has happened since the failure, if continuing would ignore that. */
  readonly obstacle: string | undefined
}

/** An entry's value has at most this many keys. */
const maxParts = 20

/** The steps and waits between the attempts of a step. */
const isBackoff = ({ name }: Entry): boolean => /^(?:DurableClock\/)?Activity\.retry\/|^retry /.test(name)

const isAfter = (entry: Entry, other: Entry): boolean => History.byPosition(entry, other) > 0

const errorsOf = (outcome: Execution.Outcome | undefined): ReadonlyArray<string> =>
  outcome !== undefined && "reasons" in outcome
    ? outcome.reasons.map((each) => JSON.stringify(Object.values(each)))
    : []

/** Returns the entries of a failed step: a deadline, a child's start and result, or an activity's attempts with their waits. */
const attemptsOf = (failed: Entry, entries: History.Entries, ordered: ReadonlyArray<Entry>): ReadonlyArray<Entry> => {
  if (failed.kind === "wait" && failed.signal === undefined) {
    return [entries.get(History.idOf({ ...failed, kind: "timer" })) ?? failed, failed]
  }
  if (failed.kind === "wait") {
    const rest = (["child", "signal"] as const).flatMap((kind) =>
      entries.get(History.idOf({ kind, name: failed.name })) ?? []
    )
    return [...rest, failed]
  }

  const isAttempt = (entry: Entry): boolean =>
    entry.kind === failed.kind && entry.name === failed.name && entry.parent === failed.parent &&
    !isAfter(entry, failed)
  const first = ordered.findLast((entry) =>
    isAttempt(entry) && (entry.attempt ?? 1) === 1 && (entry.retries ?? 0) === 0
  )
  const own = ordered.filter((entry) =>
    first !== undefined && !isAfter(first, entry) && History.hasFailed(entry) && isAttempt(entry)
  )
  const parents = new Set(own.map((entry) => History.idOf({ ...entry, retries: 0 })))
  const inner = ordered.filter((entry) => parents.has(entry.parent ?? "") && History.hasFailed(entry))
  const waits = ordered.filter((entry) => first !== undefined && isAfter(entry, first) && isBackoff(entry))
  const marks = own.flatMap(History.marksOf).flatMap((mark) => entries.get(History.idOf(mark)) ?? [])
  return [...marks, ...waits, ...inner, ...own]
}

/** Finds the last deadline that has interrupted a step. */
const findTimeout = (ordered: ReadonlyArray<Entry>): Entry | undefined =>
  ordered.findLast(({ kind, signal }, at) =>
    kind === "wait" && signal === undefined && ordered[at + 1]?.kind === "timeout"
  )

/** `result` is the error that the execution has failed or been suspended with. */
const plan = (entries: History.Entries, result: Execution.Outcome | undefined): Plan => {
  const ordered = [...entries.values()].filter(({ count }) => count !== undefined).sort(History.byPosition)
  const outcomeOf = ({ kind, name, outcome }: Entry): Execution.Outcome | undefined => {
    const isChild = kind === "wait" && entries.has(History.idOf({ kind: "child", name }))
    return isChild ? entries.get(History.idOf({ kind: "signal", name }))?.outcome : outcome
  }
  const steps = ordered.filter((entry) =>
    entry.kind !== "failure" && entry.parent === undefined && outcomeOf(entry) !== undefined && !isBackoff(entry)
  )

  // An earlier failure with another error has been caught, and stands.
  const errors = errorsOf(result)
  const failed =
    steps.findLast((step) =>
      errorsOf(outcomeOf(step)).some((error) => step === steps.at(-1) || errors.includes(error))
    ) ?? (errors.some((error) => error.includes("TimeoutError")) ? findTimeout(ordered) : undefined)
  const failure = entries.get(History.idOf(History.failure))
  const stale = failed === undefined ? [] : attemptsOf(failed, entries, ordered)
  if (failure === undefined || (failed !== undefined && isAfter(failed, failure))) return { stale, obstacle: undefined }

  const later = steps.find((step) => isAfter(step, failed ?? failure) && step.at >= ((failed ?? failure).until ?? 0))
  const obstacle = ordered.some(({ kind }) => kind === "undo")
    ? "its compensations have run"
    : later && `the step ${History.abridge(later.name)} has run since its failure`
  return { stale: [...stale, failure], obstacle }
}

/** Deletes entries while the execution stays as it is. The last commit also applies `change`. */
const remove = async (
  executions: Executions,
  { known, message, stale }: {
    readonly message: Execution.Message
    readonly known: Execution.Execution
    readonly stale: ReadonlyArray<Entry>
  },
  change: (old: Execution.Execution) => Execution.Execution
): Promise<void> => {
  const size = Math.floor(maxWrites / maxParts)
  for (let end = stale.length % size; end <= stale.length; end += size) {
    await executions.update(message, (old, tx) => {
      if (!isSame(old, known)) return old
      for (const entry of stale.slice(Math.max(0, end - size), end)) {
        executions.deleteEntry(tx, known.incarnation, entry)
      }
      return end === stale.length ? change(old) : old
    })
  }
}

/** Deletes a step and all that followed it. */
const planFrom = (entries: History.Entries, id: string): Plan => {
  const ordered = [...entries.values()].filter(({ count }) => count !== undefined).sort(History.byPosition)
  const step = entries.get(id)
  if (step === undefined) return { stale: [], obstacle: "it has not recorded that step" }

  const first = entries.get(History.idOf({ ...step, kind: "timer" })) ?? step
  const obstacle = ordered.some(({ kind }) => kind === "undo") ? "its compensations have run" : undefined
  return { stale: ordered.filter((entry) => !isAfter(first, entry)).reverse(), obstacle }
}

/** Plans for an execution that is suspended or has failed. By default, it continues from the step that has failed. */
export const planFor = async (executions: Executions, known: Execution.Execution, from?: string): Promise<Plan> => {
  const { entries } = await executions.load(known.incarnation)
  if (from !== undefined) return planFrom(entries, from)
  return plan(entries, (await executions.readEnding(known))?.result ?? known.cause)
}

/** Applies a `Resume` of a suspended execution, a `Retry` or a `Terminate`. It is safe to repeat. */
export const apply = async (executions: Executions, message: Execution.Message): Promise<void> => {
  const { event } = message
  if (event._tag === "Terminate") {
    const { incarnation, restartsWith: payload } = event
    await executions.terminate(message, incarnation)
    if (payload === undefined) return
    return void await executions.update(
      message,
      (old, tx) => old?.incarnation === incarnation ? executions.begin(undefined, { payload, api: old.api }, tx) : old
    )
  }

  const known = await executions.read(message)
  if (event._tag === "Resume" && known?.state === "suspended" && known.isPaused !== true) {
    const { stale } = await planFor(executions, known)
    return remove(executions, { message, known, stale }, (old) => Execution.resume(old, executions.now()))
  }
  if (event._tag !== "Retry" || known?.state !== "failed") return
  if (known.incarnation !== event.incarnation || known.runs !== event.runs) return

  const { stale } = await planFor(executions, known, event.from)
  await executions.rewrite(message, known, undefined)
  await remove(executions, { message, known, stale }, (old) => Execution.reopen(old, executions.now()))
}
