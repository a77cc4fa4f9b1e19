/** The features that the lifecycle test covers besides functions, and the log of their writes. */
import type { Change, Feature, State } from "./Feature.ts"
import { certificates } from "./features/Certificates.ts"
import { domains } from "./features/Domains.ts"
import { jobs } from "./features/Jobs.ts"
import { schedules } from "./features/Schedules.ts"
import { secrets } from "./features/Secrets.ts"
import { tokens } from "./features/Tokens.ts"

export const all: readonly [Feature, ...ReadonlyArray<Feature>] = [
  certificates,
  domains,
  jobs,
  schedules,
  secrets,
  tokens
]

export interface Entry {
  /** The position of the write in real time. */
  readonly time: number
  readonly feature: Feature
  readonly change: Change
}

/** The acknowledged writes, oldest first. */
export type Log = ReadonlyArray<Entry>

export const stateOf = (log: Log, feature: Feature): State =>
  new Map(log.filter((entry) => entry.feature === feature).map(({ change }) => change))

/** Combines the two sides of a healed partition. */
export const merge = (a: Log, b: Log): Log => [...new Set([...a, ...b])].sort((x, y) => x.time - y.time)
