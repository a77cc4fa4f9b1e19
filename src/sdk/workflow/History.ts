/** The entries that an execution records, and the timeline that operators see. PURE. */
import type { Address, Outcome } from "./Execution.ts"

/** These kinds are outcomes, which a replay hands to the body in the order of their positions:
 * - `activity`: one try of a step.
 * - `wait`: a wait has ended, with a signal or at its deadline.
 * - `child`: the child has been started. Its result is a signal with the same name.
 * - `sent`: another execution has been signalled, interrupted, resumed or polled.
 * - `failure`: the body has failed or been cancelled, so compensations may have run. No replay can undo that.
 *
 * These are notes:
 * - `payload`: the start, if its payload is large.
 * - `signal`: it has arrived. The first one for a name stands.
 * - `timer`: a wait's deadline.
 * - `undo`: the step with this ID has a compensation.
 * - `timeout`: the body has interrupted the step or wait with this ID, and gone on without it. */
export type Kind =
  | "activity"
  | "wait"
  | "child"
  | "sent"
  | "failure"
  | "payload"
  | "signal"
  | "timer"
  | "undo"
  | "timeout"

/** Identifies an entry. */
export interface Name {
  readonly kind: Kind
  readonly name: string
  /** The attempt of `Activity.retry`. For a child, 0 means that its result is discarded. */
  readonly attempt?: number | undefined
  /** Tells repeated names apart, starting at 1. */
  readonly count?: number | undefined
  /** The number of earlier tries that have failed with a defect. */
  readonly retries?: number | undefined
  /** The ID of the activity that it is part of. */
  readonly parent?: string | undefined
}

export interface Entry extends Name {
  /** When it began. For a wait, when its signal arrived or its deadline passed. */
  readonly at: number
  /** When an outcome was stored, or when a timer fires. */
  readonly until?: number | undefined
  /** The job whose logs it has. A signal has none. */
  readonly callId?: string | undefined
  /** The call that has logged the error in a child's result. */
  readonly failedIn?: string | undefined
  readonly position?: number | undefined
  readonly outcome?: Outcome | undefined
  /** When a failed step is tried again. It is stored, so that a new policy cannot change a replay. */
  readonly retryAt?: number | undefined
  /** The name of the signal that has ended a wait. */
  readonly signal?: string | undefined
  /** The number of compensations, or of signals, up to this one. */
  readonly number?: number | undefined
  /** The child to interrupt along with this execution. */
  readonly linked?: Address | undefined
}

/** An entry without its data. */
export interface Step extends Pick<Entry, "at" | "attempt" | "callId" | "name" | "until"> {
  readonly kind: "activity" | "child" | "signal" | "timer"
  readonly error?: string | undefined
}

/** The result and timeline that are retained for a finished execution. */
export interface Ending {
  readonly result: Outcome
  /** The call that has logged its error. */
  readonly failedIn?: string | undefined
  /** A plain workflow's large payload, for a restart. */
  readonly payload?: string | undefined
  readonly steps: ReadonlyArray<Step>
  /** The number of earlier steps. */
  readonly omitted: number
}

export type Entries = ReadonlyMap<string, Entry>

const maxSteps = 1000
const maxNameLength = 100
const outcomeKinds: ReadonlyArray<Kind> = ["activity", "wait", "child", "sent", "failure"]
const shownKinds: ReadonlyArray<Kind> = ["activity", "child", "signal", "timer"]

export const failure: Name = { kind: "failure", name: "" }

export const idOf = ({ attempt = 1, count = 1, kind, name, parent, retries = 0 }: Name): string => {
  const isFirst = count === 1 && retries === 0 && parent === undefined
  return `${kind}/${isFirst ? attempt : JSON.stringify([attempt, count, retries, parent])}/${name}`
}

export const isOutcome = ({ kind }: Name): boolean => outcomeKinds.includes(kind)

export const hasFailed = ({ outcome }: Entry): boolean => outcome !== undefined && "reasons" in outcome

export const byPosition = (a: Entry, b: Entry): number => (a.position ?? 0) - (b.position ?? 0)

export const nameOfChild = ({ id, workflow }: Address): string => `${workflow}/${id}`

/** Names the notes that a step has begun again after its instance stopped. It may be the cause. */
export const marksOf = (step: Name): ReadonlyArray<Name> =>
  Array.from({ length: 9 }, (_, at) => ({ kind: "timeout", name: `begun ${idOf(step)}`, count: at + 1 }))

/** Numbers the steps of one body or activity that have the same name. */
export class Counter {
  readonly #counts = new Map<string, number>()

  next(name: Name): Name {
    const id = idOf(name)
    const count = (this.#counts.get(id) ?? 0) + 1
    this.#counts.set(id, count)
    return { ...name, count }
  }
}

const isIdentifier = (text: unknown): text is string => typeof text === "string" && /^[a-z][\w./-]{0,59}$/i.test(text)

/** Returns an error's tag or class, or else its type. In a typed error, `name` may be data, such as a customer's. */
const nameOfError = (error: unknown, { isTyped }: { readonly isTyped: boolean }): string => {
  if (typeof error !== "object") return `a ${typeof error}`

  const { _tag, message, name } = Object(error)
  if (isIdentifier(_tag)) return _tag
  if (typeof message !== "string") return error === null ? "an empty value" : "an object"
  return isIdentifier(name) && (!isTyped || /(?:Error|Exception)$/.test(name)) ? name : "Error"
}

/** Only names the error, because its fields may have secrets. The logs have the rest, and mask them. */
export const describeError = (outcome: Outcome | undefined): string | undefined => {
  const [reason] = outcome !== undefined && "reasons" in outcome ? outcome.reasons : []
  if (reason === undefined) return undefined
  if ("interrupted" in reason) return "interrupted"
  return "error" in reason
    ? nameOfError(reason.error, { isTyped: true })
    : `defect: ${nameOfError(reason.defect, { isTyped: false })}`
}

/** Lists an outcome's errors and defects as JSON. */
export const errorsOf = (outcome: Outcome | undefined): ReadonlyArray<string> =>
  outcome !== undefined && "reasons" in outcome
    ? outcome.reasons.filter((reason) => !("interrupted" in reason)).map((reason) => JSON.stringify(reason))
    : []

export const abridge = (name: string): string => name.slice(0, maxNameLength).toWellFormed()

/** Lists the latest entries in order. A child's step ends with its result, and has the call in which the child failed. */
export const toTimeline = (entries: Entries): Pick<Ending, "omitted" | "steps"> => {
  const isShown = (entry: Entry): entry is Entry & Pick<Step, "kind"> =>
    shownKinds.includes(entry.kind) && !(entry.kind === "signal" && entries.has(idOf({ ...entry, kind: "child" })))
  const shown = [...entries.values()].filter(isShown)
    .sort((a, b) => a.at - b.at || (a.position ?? Infinity) - (b.position ?? Infinity) || 0)

  const steps = shown.slice(-maxSteps).map(
    ({ at, attempt = 1, callId, kind, name, outcome, retries = 0, until }): Step => {
      const result = kind === "child" ? entries.get(idOf({ kind: "signal", name })) : undefined
      return {
        kind,
        name: abridge(name),
        attempt: kind === "activity" ? attempt + retries : undefined,
        at,
        until: kind === "child" ? result?.at : until,
        callId: result?.failedIn ?? callId,
        error: describeError(result?.outcome ?? outcome)
      }
    }
  )
  return { steps, omitted: shown.length - steps.length }
}
