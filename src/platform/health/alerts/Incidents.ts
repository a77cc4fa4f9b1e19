/** Decides which failures and recoveries to announce. PURE.
 *
 * A failure is announced once it has lasted for a while, so that restarts and deploys stay quiet. A recovery also has to
 * last, and for twice as long after each relapse, so that a flapping problem is announced less and less often.
 *
 * Invariants: M5 (failures beyond the limits share one incident for each check). */
import * as Hash from "effect/Hash"
import * as Schema from "effect/Schema"

const Source = Schema.Union([
  Schema.TaggedStruct("Cluster", {}),
  Schema.TaggedStruct("Function", {}),
  Schema.TaggedStruct("Node", { id: Schema.String })
])

export interface Failure {
  readonly check: string
  readonly text: string
  /** Identifies the failure within its check, because the text has figures that change. */
  readonly remedy: string
  readonly source: typeof Source.Type
}

/** An announced failure, as the catalog stores it for the next master. */
export const Announced = Schema.Struct({
  key: Schema.String,
  check: Schema.String,
  text: Schema.String,
  source: Source
})
export type Announced = typeof Announced.Type

export interface Incident extends Failure, Announced {
  /** `failed` and `recovered` are waiting to be announced. A `closed` incident is remembered in case of a relapse. */
  readonly phase: "pending" | "failed" | "open" | "recovered" | "closed"
  /** The time spent failing, less half of the time spent well. */
  readonly failingMs: number
  readonly wellMs: number
  readonly announcements: number
}

export type State = ReadonlyMap<string, Incident>

export interface Observation {
  readonly failures: ReadonlyArray<Failure>
  /** The nodes whose state is unknown. Their failures do not count as recovered. */
  readonly unheard: ReadonlySet<string>
}

const minuteMs = 60_000
/** These checks also fail while a rolling change or a repair takes its normal course. */
const holdMinutes: Readonly<Record<string, number>> = { replication: 5, settings: 30, versions: 60 }
const holdOf = ({ check }: Failure): number => (holdMinutes[check] ?? 1) * minuteMs
const recoveryOf = ({ announcements }: Incident): number => Math.min(30, 2 ** (announcements - 1)) * minuteMs
const rememberMs = 60 * minuteMs

const maxPerCheck = 12
const maxIncidents = 48
const maxRemembered = 1000
const maxStoredText = 160

const keyOf = ({ check, remedy, source }: Failure): string =>
  `${check} ${Hash.string(`${source._tag === "Node" ? source.id : source._tag} ${remedy}`).toString(36)}`

export const restore = (announced: ReadonlyArray<Announced>): State =>
  new Map(announced.map((each) => [
    each.key,
    { ...each, remedy: "", phase: "open", failingMs: 0, wellMs: 0, announcements: 1 }
  ]))

export const toStored = (state: State): ReadonlyArray<Announced> =>
  [...state.values()].filter(({ phase }) => phase === "open" || phase === "recovered")
    .map(({ check, key, source, text }) => ({ key, check, source, text: text.slice(0, maxStoredText) }))

/** Gives each failure its key. Known incidents keep theirs. */
const identify = (state: State, failures: ReadonlyArray<Failure>): ReadonlyMap<string, Failure> => {
  const taken = new Map([...state].flatMap(([key, { check, phase }]) => phase === "closed" ? [] : [[key, check]]))
  const [found, rest] = [new Map<string, Failure>(), new Array<Failure>()]
  for (const [key, [failure]] of Map.groupBy(failures, keyOf)) {
    if (failure === undefined) continue
    const hasRoom = () =>
      taken.size < maxIncidents && [...taken.values()].filter((check) => check === failure.check).length < maxPerCheck
    if (taken.has(key) || hasRoom()) {
      taken.set(key, failure.check)
      found.set(key, failure)
    } else rest.push(failure)
  }
  for (const [check, group] of Map.groupBy(rest, ({ check }) => check)) {
    const text = `${group.length} more, such as ${group[0]?.text}`
    found.set(check, { check, text, remedy: "Run `shoal doctor`.", source: { _tag: "Cluster" } })
  }
  return found
}

const fail = (known: Incident, failure: Failure, elapsedMs: number): Incident => {
  const { phase } = known
  const failingMs = phase === "closed" ? 0 : known.failingMs + (known.wellMs === 0 ? elapsedMs : 0)
  const next = phase === "open" || phase === "recovered"
    ? "open"
    : phase === "failed" || failingMs >= holdOf(failure)
    ? "failed"
    : "pending"
  return { ...known, ...failure, phase: next, failingMs, wellMs: 0 }
}

const recover = (known: Incident, elapsedMs: number): Incident | undefined => {
  const next = { ...known, wellMs: known.wellMs + elapsedMs, failingMs: known.failingMs - elapsedMs / 2 }
  switch (known.phase) {
    case "pending":
      return next.failingMs > 0 ? next : known.announcements > 0 ? { ...next, phase: "closed" } : undefined
    case "open":
      return next.wellMs >= recoveryOf(known) ? { ...next, phase: "recovered" } : next
    case "closed":
      return next.wellMs < rememberMs ? next : undefined
    default:
      return next
  }
}

export const observe = (state: State, { failures, unheard }: Observation, elapsedMs: number): State => {
  const found = identify(state, failures)
  const next = new Map<string, Incident>()
  for (const [key, failure] of found) {
    const fresh: Incident = { ...failure, key, phase: "closed", failingMs: 0, wellMs: 0, announcements: 0 }
    next.set(key, fail(state.get(key) ?? fresh, failure, elapsedMs))
  }
  for (const [key, known] of state) {
    if (found.has(key) || (known.phase === "closed" && next.size >= maxRemembered)) continue
    const { check, phase, source } = known
    // A finding about the cluster may cover several subjects, and be reworded when they change.
    const isUnknown = source._tag === "Node"
      ? unheard.has(source.id)
      : source._tag === "Cluster" && failures.some((each) => each.check === check)
    const incident = isUnknown && phase === "open" ? known : recover(known, elapsedMs)
    if (incident !== undefined) next.set(key, incident)
  }
  return next
}

/** Lists the incidents that are waiting to be announced. */
export const due = (state: State): ReadonlyArray<Incident> =>
  [...state.values()].filter(({ phase }) => phase === "failed" || phase === "recovered")

/** Whether a failure will be due within seconds. */
export const isImminent = (state: State): boolean =>
  state.values().some((each) => each.phase === "pending" && each.wellMs === 0 && holdOf(each) - each.failingMs < 20_000)

/** Records that `sent` has been announced. The state may have moved on meanwhile. */
export const acknowledge = (state: State, sent: ReadonlyArray<Incident>): State => {
  const next = new Map(state)
  for (const { key, phase } of sent) {
    const known = next.get(key)
    if (known === undefined) continue
    if (phase === "failed") next.set(key, { ...known, phase: "open", announcements: known.announcements + 1 })
    else next.set(key, { ...known, phase: "closed" })
  }
  return next
}
