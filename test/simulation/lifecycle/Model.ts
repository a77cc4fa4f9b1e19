/** The expected state of one function after a series of acknowledged writes. Shares no code with the catalog.
 *
 * The latest write wins, a promotion counts as the deploy that started its rollout, and a removal erases only the writes it saw. */
import type { Write } from "./Scenario.ts"

export interface Version {
  readonly id: string
  /** The SHA-256 digest of its code. */
  readonly bundle: string
  /** The body it responds with. */
  readonly response: string
}

/** In order of precedence, lowest first: an operator's abort overrides a concurrent automatic promotion. */
const states = ["canary", "released", "aborted"] as const

interface Entry {
  /** The position of the write in real time. */
  readonly time: number
  readonly version: Version
  readonly state: typeof states[number]
}

interface Rollout {
  readonly time: number
  readonly from: Version | undefined
  readonly isRunning: boolean
}

export interface Model {
  /** Oldest first. */
  readonly entries: ReadonlyArray<Entry>
  /** The times of the entries that were removed. */
  readonly erased: ReadonlyArray<number>
  /** The most recent rollout. */
  readonly rollout: Rollout
}

const retention = 10

export const empty: Model = { entries: [], erased: [], rollout: { time: 0, from: undefined, isRunning: false } }

/** Returns the rollback stack, with the live version last. */
const stack = ({ entries }: Model): ReadonlyArray<Version> =>
  entries.filter(({ state }) => state === "released").reduce<ReadonlyArray<Version>>(
    (below, { version }) => below.includes(version) ? below.slice(0, below.indexOf(version) + 1) : [...below, version],
    []
  )

export const live = (model: Model): Version | undefined => stack(model).at(-1)

/** Returns the version that is being rolled out. */
export const canary = ({ entries, rollout }: Model): Version | undefined =>
  rollout.isRunning ? entries.find(({ time }) => time === rollout.time)?.version : undefined

/** Returns the versions that must be callable: the live one, its predecessor and the most recent others, ten in all. */
export const retained = (model: Model): ReadonlyArray<Version> => {
  const recent = model.entries.map(({ version }) => version).toReversed()
  return [...new Set([...stack(model).slice(-2), ...recent])].slice(0, retention)
}

export const previous = (model: Model): Version | undefined => stack(model).at(-2)

export const allows = (model: Model, op: Write["op"]): boolean => {
  const { isRunning } = model.rollout
  return {
    deploy: true,
    rollout: live(model) !== undefined && !isRunning,
    promote: isRunning,
    cancel: isRunning,
    rollback: isRunning || previous(model) !== undefined,
    remove: model.entries.length > 0
  }[op]
}

const endRollout = (model: Model): Model => ({ ...model, rollout: { ...model.rollout, isRunning: false } })

export const deploy = (model: Model, version: Version, time: number): Model =>
  endRollout({ ...model, entries: [...model.entries, { time, version, state: "released" }] })

export const rollout = (model: Model, version: Version, time: number): Model => ({
  ...model,
  entries: [...model.entries, { time, version, state: "canary" }],
  rollout: { time, from: live(model), isRunning: true }
})

const decide = (state: Entry["state"]) => (model: Model): Model =>
  endRollout({
    ...model,
    entries: model.entries.map((entry) => entry.time === model.rollout.time ? { ...entry, state } : entry)
  })

export const promote = decide("released")
export const cancel = decide("aborted")

export const rollback = (model: Model, time: number): Model => {
  const target = previous(model)
  return model.rollout.isRunning || target === undefined ? cancel(model) : deploy(model, target, time)
}

export const remove = (model: Model): Model =>
  endRollout({ ...model, entries: [], erased: [...model.erased, ...model.entries.map(({ time }) => time)] })

/** Combines the two sides of a healed partition. */
export const merge = (a: Model, b: Model): Model => {
  const erased = [...new Set([...a.erased, ...b.erased])]
  const entries = [...a.entries, ...b.entries]
    .toSorted((x, y) => x.time - y.time || states.indexOf(y.state) - states.indexOf(x.state))
    .filter(({ time }, i, all) => time !== all[i - 1]?.time && !erased.includes(time))
  const isLater = a.rollout.time === b.rollout.time ? !a.rollout.isRunning : a.rollout.time > b.rollout.time
  const merged = { entries, erased, rollout: isLater ? a.rollout : b.rollout }
  const isSuperseded = entries.some(({ state, time }) => state === "released" && time > merged.rollout.time)
  return live(merged) === merged.rollout.from && !isSuperseded ? merged : endRollout(merged)
}
