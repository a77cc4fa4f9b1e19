/** The entries that an execution records, and the timeline that operators see. PURE. */
import type { Address, Execution, Outcome } from "./Execution.ts"

/** - `payload`: the start, if its payload is large.
 * - `activity`, `signal`: a result. The first one for a name stands.
 * - `timeout`: the body has interrupted an activity, and gone on without it.
 * - `timer`: a deadline.
 * - `child`: the child has been started. Its result is a signal with the same name.
 * - `sent`: a signal has been sent to another execution.
 * - `failure`: the body has failed or been interrupted, so compensations may have run. No replay can undo that. */
export interface Entry {
  readonly kind: "payload" | "activity" | "timeout" | "signal" | "timer" | "child" | "sent" | "failure"
  readonly name: string
  /** The attempt of `Activity.retry`. For a child, 0 means that its result is discarded. */
  readonly attempt?: number | undefined
  readonly at: number
  /** When an activity ended, when a timer fires, or the horizon of a failure. */
  readonly until?: number | undefined
  /** The job whose logs it has. A signal from outside has none. */
  readonly callId?: string | undefined
  /** Orders the entries of one millisecond. */
  readonly position?: number | undefined
  readonly outcome?: Outcome | undefined
  /** The child to interrupt along with this execution. */
  readonly linked?: Address | undefined
  /** Marks an activity or a child inside another activity, a race or a compensation. A replay of the body may skip it. */
  readonly isInner?: true | undefined
}

/** An entry without its data. */
export interface Step extends Omit<Entry, "isInner" | "kind" | "linked" | "outcome" | "position"> {
  readonly kind: Exclude<Entry["kind"], "failure" | "payload" | "sent" | "timeout">
  readonly error?: string | undefined
}

/** The result and timeline that are retained for a finished execution. */
export interface Ending {
  readonly result: Outcome
  readonly steps: ReadonlyArray<Step>
  /** The number of earlier steps. */
  readonly omitted: number
}

const maxSteps = 1000
const maxNameLength = 100
const maxOrderedResults = 16

export const idOf = ({ attempt = 1, kind, name }: Pick<Entry, "attempt" | "kind" | "name">): string =>
  `${kind}/${attempt}/${name}`

export const nameOfChild = ({ id, workflow }: Address): string => `${workflow}/${id}`

type Entries = ReadonlyMap<string, Entry>

export const isResultOfChild = (entries: Entries, { kind, name }: Entry): boolean =>
  kind === "signal" && entries.has(idOf({ kind: "child", name }))

export const isBeyond = (horizon: number, { at, callId, kind }: Entry): boolean =>
  kind === "signal" && callId === undefined && at > horizon

/** Returns the time up to which a run sees signals and timers. After a delay, several may be ready, and a race between
 * them would go by the order of its branches. Each run therefore sees only the next one, except that it takes
 * a flood of children's results at once. */
export const horizonOf = ({ alarm, clock, settled }: Execution, entries: Entries): number => {
  const timer = alarm?.at ?? Infinity
  const signals = [...entries.values()].filter((entry) => isBeyond(settled, entry) && entry.at < timer)
    .sort((a, b) => a.at - b.at)
  const other = signals.findIndex((entry) => !isResultOfChild(entries, entry))
  const results = other < 0 ? signals.length : other
  const last = signals[results > maxOrderedResults ? results - 1 : 0]
  return last?.at ?? (timer <= clock ? Math.max(settled, timer) : settled)
}

const nameOfError = (error: unknown, field: "_tag" | "name"): string => {
  const text: unknown = Object(error)[field]
  return typeof text === "string" && /^[a-z][\w./-]{0,59}$/i.test(text) ? text : "an error"
}

/** Only names the error, because its fields may have secrets. The logs have the rest, and mask them. */
export const describeError = (outcome: Outcome | undefined): string | undefined => {
  const [reason] = outcome !== undefined && "reasons" in outcome ? outcome.reasons : []
  if (reason === undefined) return undefined
  if ("interrupted" in reason) return "interrupted"
  return "error" in reason ? nameOfError(reason.error, "_tag") : `defect: ${nameOfError(reason.defect, "name")}`
}

/** Lists the latest entries in order. A child's step ends with its result. */
export const toTimeline = (entries: Entries): Omit<Ending, "result"> => {
  const isShown = (entry: Entry): entry is Entry & Pick<Step, "kind"> =>
    !["failure", "payload", "sent", "timeout"].includes(entry.kind) && !isResultOfChild(entries, entry)
  const shown = [...entries.values()].filter(isShown)
    .sort((a, b) => a.at - b.at || (a.position ?? Infinity) - (b.position ?? Infinity) || 0)

  const steps = shown.slice(-maxSteps).map(
    ({ isInner: _isInner, linked: _linked, outcome, position: _position, ...entry }): Step => {
      const result = entry.kind === "child" ? entries.get(idOf({ kind: "signal", name: entry.name })) : undefined
      const name = entry.name.slice(0, maxNameLength).toWellFormed()
      const attempt = entry.kind === "activity" ? entry.attempt : undefined
      return {
        ...entry,
        name,
        attempt,
        until: entry.until ?? result?.at,
        error: describeError(outcome ?? result?.outcome)
      }
    }
  )
  return { steps, omitted: shown.length - steps.length }
}
