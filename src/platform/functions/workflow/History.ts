/** The entries that an execution records, and the timeline that operators see. PURE. */
import type { Address, Outcome } from "./Execution.ts"

/** - `payload`: the start, if its payload is large.
 * - `activity`, `signal`: a result. The first one for a name stands.
 * - `timer`: a deadline.
 * - `child`: the child has been started. Its result is a signal with the same name. */
export interface Entry {
  readonly kind: "payload" | "activity" | "signal" | "timer" | "child"
  readonly name: string
  /** The attempt of `Activity.retry`. For a child, 0 means that its result is discarded. */
  readonly attempt?: number | undefined
  readonly at: number
  /** When an activity ended, or when a timer fires. */
  readonly until?: number | undefined
  /** The job whose logs it has. */
  readonly callId?: string | undefined
  /** Orders the entries of one millisecond. */
  readonly position?: number | undefined
  readonly outcome?: Outcome | undefined
}

/** An entry without its data. */
export interface Step extends Omit<Entry, "kind" | "outcome" | "position"> {
  readonly kind: Exclude<Entry["kind"], "payload">
  readonly error?: string | undefined
}

/** What remains of a finished execution. */
export interface Ending {
  readonly result: Outcome
  readonly steps: ReadonlyArray<Step>
  /** The number of earlier steps. */
  readonly omitted: number
}

const maxSteps = 1000
const maxNameLength = 100

export const idOf = ({ attempt = 1, kind, name }: Pick<Entry, "attempt" | "kind" | "name">): string =>
  `${kind}/${attempt}/${name}`

export const nameOfChild = ({ id, workflow }: Address): string => `${workflow}/${id}`

const nameOfError = (error: unknown): string => {
  const { _tag, name } = Object(error)
  const text: unknown = typeof error === "string" ? error : _tag ?? name
  return typeof text === "string" && /^[a-z][a-z _-]{0,59}$/i.test(text) ? text : "an error"
}

/** Only names the error, because its fields may have secrets. The logs have the rest, and mask them. */
export const describeError = (outcome: Outcome | undefined): string | undefined => {
  const [reason] = outcome !== undefined && "reasons" in outcome ? outcome.reasons : []
  if (reason === undefined) return undefined
  if ("interrupted" in reason) return "interrupted"
  return "error" in reason ? nameOfError(reason.error) : `defect: ${nameOfError(reason.defect)}`
}

/** Lists the latest entries in order. A child's step ends with its result. */
export const toTimeline = (entries: ReadonlyMap<string, Entry>): Omit<Ending, "result"> => {
  const isShown = (entry: Entry): entry is Entry & Pick<Step, "kind"> =>
    entry.kind !== "payload" && (entry.kind !== "signal" || !entries.has(idOf({ kind: "child", name: entry.name })))
  const shown = [...entries.values()].filter(isShown)
    .sort((a, b) => a.at - b.at || (a.position ?? Infinity) - (b.position ?? Infinity) || 0)

  const steps = shown.slice(-maxSteps).map(({ outcome, position: _, ...entry }): Step => {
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
  })
  return { steps, omitted: shown.length - steps.length }
}
