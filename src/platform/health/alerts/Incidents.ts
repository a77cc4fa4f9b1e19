/** Decides which problems and recoveries to announce. Each check and subject is an incident of its own. PURE.
 *
 * A problem is announced once it has lasted for a while, so that restarts and deploys stay quiet. A recovery also has to
 * last, and for twice as long after each relapse, so that a flapping problem is announced less and less often.
 *
 * Invariants: M5 (problems beyond the limits share one incident for each check). */
import * as Check from "../doctor/Check.ts"
import * as Announced from "./Announced.ts"

export interface Incident {
  readonly entry: Announced.Announced
  readonly remedy: string
  /** `failed` and `recovered` are waiting to be announced, as is `missed`, which ended while it was waiting.
   * A `closed` incident is remembered in case of a relapse. An
   * `adopted` one has no subject, and has been replaced by the incidents of the problems that it stood for. */
  readonly phase: "pending" | "failed" | "missed" | "open" | "recovered" | "closed" | "adopted"
  /** The time spent failing, less half of the time spent well. */
  readonly failingMs: number
  /** The problem's own `lastedMs`, if it has one. */
  readonly lastedMs: number | undefined
  readonly wellMs: number
  readonly announcements: number
}

export type State = ReadonlyMap<string, Incident>

export interface Observation {
  readonly problems: ReadonlyArray<Check.Problem>
  /** Whether a problem that is no longer reported may still exist, for example because its node is silent. */
  readonly isUnknown: (entry: Announced.Announced) => boolean
}

const minuteMs = 60_000
/** These checks also fail while a rolling change or a repair takes its normal course. */
const holdMinutes: Readonly<Record<string, number>> = { replication: 5, settings: 30, versions: 60 }
/** The warnings of these checks, and those that blame a version, have already lasted. Others often pass within minutes. */
const sustained = new Set(["calls", "latency", "members", "processes", "schedules"])
const holdOf = ({ check, isWarning, version }: Announced.Announced): number =>
  Math.max(holdMinutes[check] ?? 1, isWarning === true && !sustained.has(check) && version === undefined ? 10 : 1) *
  minuteMs
const recoveryOf = ({ announcements }: Incident): number => Math.min(30, 2 ** (announcements - 1)) * minuteMs
const rememberMs = 60 * minuteMs
/** The reports of all nodes reach a new master within this time. */
const adoptionMs = 3 * minuteMs

const maxPerCheck = 2000
const maxRemembered = 2 * Announced.maxEntries

const begin = (entry: Announced.Announced, phase: "open" | "closed"): Incident => ({
  entry,
  remedy: "",
  phase,
  failingMs: 0,
  lastedMs: undefined,
  wellMs: 0,
  announcements: Number(phase === "open")
})

const isAnnounced = ({ phase }: Incident): boolean => phase === "open" || phase === "recovered"

export const restore = (stored: ReadonlyArray<Announced.Announced>): State =>
  new Map(Announced.unpack(stored).map((entry) => [entry.key, begin(entry, "open")]))

export const toStored = (state: State): ReadonlyArray<Announced.Announced> =>
  Announced.pack([...state.values()].filter(isAnnounced).map(({ entry }) => entry))

/** Gives each problem its key. Of several reports of one problem, the first is described. */
const identify = (problems: ReadonlyArray<Check.Problem>): ReadonlyMap<string, Check.Problem> => {
  const formerKeys = new Set(problems.filter(({ subject }) => subject !== undefined).map(Announced.remedyKeyOf))
  const failing = new Set(problems.filter(Check.isFailure).map(Check.identityOf))
  const found = new Map<string, Check.Problem>()
  for (const problem of problems) {
    const key = Announced.keyOf(problem)
    if (formerKeys.has(key) || (problem.isWarning === true && failing.has(Check.identityOf(problem)))) continue
    const first = found.get(key) ?? problem
    const { lastedMs = 0 } = problem
    found.set(key, lastedMs > (first.lastedMs ?? Infinity) ? { ...first, lastedMs } : first)
  }
  return found
}

/** Marks the problems that an incident without a subject has announced. */
const adopt = (state: State, found: ReadonlyMap<string, Check.Problem>): State => {
  const next = new Map(state)
  const fresh = [...found].filter(([key, { subject }]) => subject !== undefined && !state.has(key))
  const inherit = (key: string, known: Incident, heirs: ReadonlyArray<Check.Problem>): void => {
    for (const heir of heirs) next.set(Announced.keyOf(heir), begin(Announced.of(heir), "open"))
    if (heirs.length > 0 && known.phase !== "adopted") next.set(key, { ...known, phase: "adopted", wellMs: 0 })
  }
  for (const [key, problem] of fresh) {
    const known = state.get(Announced.hashedKeyOf(key))
    if (known !== undefined && isAnnounced(known)) inherit(known.entry.key, known, [problem])
  }
  for (const [key, known] of fresh.length === 0 ? [] : state) {
    if (known.entry.subject !== undefined || key.startsWith("#") || found.has(key)) continue
    if (!isAnnounced(known) && known.phase !== "adopted") continue
    // The problems beyond the limits keep sharing their incident until there is room for them.
    if (key === known.entry.check && found.size > maxPerCheck) continue
    inherit(key, known, Announced.findCovered(known.entry, fresh.map(([, problem]) => problem)))
  }
  return next
}

type Sighting = Pick<Incident, "entry" | "remedy" | "lastedMs">

/** Replaces the problems that have no room with one for each check. Known incidents keep theirs. */
const admit = (state: State, found: ReadonlyMap<string, Check.Problem>): ReadonlyMap<string, Sighting> => {
  const isActive = ({ phase }: Incident): boolean => phase !== "closed" && phase !== "adopted"
  const active = [...state.values()].filter(isActive)
  const counts = new Map(Array.from(Map.groupBy(active, ({ entry }) => entry.check), ([check, _]) => [check, _.length]))
  const sightings = new Map<string, Sighting>()
  const rest: Array<Check.Problem> = []
  let total = active.length
  for (const [key, problem] of found) {
    const { check, lastedMs, remedy } = problem
    const known = state.get(key)
    if (known === undefined || !isActive(known)) {
      if (total >= Announced.maxEntries || (counts.get(check) ?? 0) >= maxPerCheck) {
        if (Check.isFailure(problem)) rest.push(problem)
        continue
      }
      total++
      counts.set(check, (counts.get(check) ?? 0) + 1)
    }
    sightings.set(key, { entry: Announced.of(problem), remedy, lastedMs })
  }
  for (const [check, group] of Map.groupBy(rest, ({ check }) => check)) {
    const text = `${group.length} more, such as ${group.slice(0, 1).map(Check.describe).join()}`
    const entry = { key: check, check, text, source: { _tag: "Cluster" } } as const
    sightings.set(check, { entry, remedy: "Run `shoal doctor`.", lastedMs: undefined })
  }
  return sightings
}

/** A problem with `lastedMs` is known only from events such as failed calls, so the time after the last does not count. */
const countFailing = (known: Incident, { lastedMs }: Sighting, elapsedMs: number): number => {
  if (known.phase === "closed" || known.phase === "adopted") return lastedMs ?? 0
  if (lastedMs === undefined) return known.failingMs + (known.wellMs === 0 ? elapsedMs : 0)
  return Math.max(lastedMs, known.failingMs + Math.max(0, lastedMs - (known.lastedMs ?? lastedMs)))
}

const fail = (known: Incident, sighting: Sighting, elapsedMs: number): Incident => {
  const failingMs = countFailing(known, sighting, elapsedMs)
  const isDue = known.phase === "failed" || known.phase === "missed" || failingMs >= holdOf(sighting.entry)
  const phase = isAnnounced(known) ? "open" : isDue ? "failed" : "pending"
  return { ...known, ...sighting, phase, failingMs, wellMs: 0 }
}

const recover = (known: Incident, elapsedMs: number): Incident | undefined => {
  const next = { ...known, wellMs: known.wellMs + elapsedMs, failingMs: known.failingMs - elapsedMs / 2 }
  switch (known.phase) {
    case "pending":
      return next.failingMs > 0 ? next : known.announcements > 0 ? { ...next, phase: "closed" } : undefined
    case "failed":
      return next.wellMs >= minuteMs ? { ...next, phase: "missed" } : next
    case "open":
      return next.wellMs >= recoveryOf(known) ? { ...next, phase: "recovered" } : next
    case "closed":
      return next.wellMs < rememberMs ? next : undefined
    case "adopted":
      return next.wellMs < adoptionMs ? next : undefined
    default:
      return next
  }
}

export const observe = (before: State, { isUnknown, problems }: Observation, elapsedMs: number): State => {
  const found = identify(problems)
  const state = adopt(before, found)
  const next = new Map<string, Incident>()
  for (const [key, sighting] of admit(state, found)) {
    next.set(key, fail(state.get(key) ?? begin(sighting.entry, "closed"), sighting, elapsedMs))
  }
  for (const [key, known] of state) {
    if (next.has(key) || (known.phase === "closed" && next.size >= maxRemembered)) continue
    const hasWorsened = found.has(key.replace(/^warning /, "failure "))
    if (hasWorsened && (known.phase === "failed" || known.phase === "missed")) continue
    const incident = (known.phase === "open" || known.phase === "failed") && (hasWorsened || isUnknown(known.entry))
      ? known
      : recover(known, elapsedMs)
    if (incident !== undefined) next.set(key, incident)
  }
  return next
}

/** Forgets the warnings, without announcing their recovery. */
export const withoutWarnings = (state: State): State =>
  new Map([...state].filter(([, { entry }]) => entry.isWarning !== true))

/** Lists the incidents that are waiting to be announced. A problem is announced as such only while it lasts. */
export const due = (state: State): ReadonlyArray<Incident> =>
  [...state.values()].filter(({ phase, wellMs }) =>
    phase === "failed" ? wellMs === 0 : phase === "recovered" || phase === "missed"
  )

/** Whether a problem will be due within seconds, without another report. */
export const isImminent = (state: State): boolean =>
  state.values().some(({ entry, failingMs, lastedMs, phase, wellMs }) =>
    phase === "pending" && wellMs === 0 && lastedMs === undefined && holdOf(entry) - failingMs < 20_000
  )

/** Records that `sent` has been announced. The state may have moved on meanwhile. */
export const acknowledge = (state: State, sent: ReadonlyArray<Incident>): State => {
  const next = new Map(state)
  for (const { entry: { key }, phase } of sent) {
    const known = next.get(key)
    if (known === undefined) continue
    if (phase === "failed") next.set(key, { ...known, phase: "open", announcements: known.announcements + 1 })
    else next.set(key, { ...known, phase: "closed" })
  }
  return next
}
