/** The feature level that a version needs. An older node would drop the settings that it does not know, so the compiler
 * demands a level for each option and each limit. PURE. */
import { type FeatureLevel, v1, v2, v3, v4, v5, v6, v7, v8, v9 } from "../library/cluster/state/FeatureLevel.ts"
import type { Limits } from "./Manifest.ts"
import type { Options } from "./options/Options.ts"
import * as KvNames from "./protocol/KvNames.ts"

const optionLevels: Readonly<Record<keyof Options, FeatureLevel>> = {
  secrets: v1,
  schedules: v1,
  connections: v1,
  affinity: v1,
  singleInstance: v1,
  jobs: v1,
  keepPrefix: v1,
  runtime: v1,
  static: v1,
  health: v2,
  startupMs: v2,
  graceMs: v2,
  release: v2,
  processes: v2,
  web: v2,
  staticDirectory: v2,
  hashedAssets: v2,
  keptEnv: v3,
  volumes: v3,
  buffering: v3,
  group: v5,
  kv: v6,
  workerd: v6,
  groupChecks: v7,
  placement: v7,
  project: v7,
  keepDomainPrefix: v8,
  transactions: v9
}

/** Every release knows the limits that have no level. */
const limitLevels: Readonly<Record<keyof Limits, FeatureLevel | undefined>> = {
  timeoutMs: undefined,
  memoryMb: undefined,
  concurrency: undefined,
  instances: undefined,
  bodyBytes: undefined,
  idleMs: undefined,
  minInstances: v1,
  maxInstances: v1,
  maxConcurrency: v3,
  maxIdleMs: v4,
  maxTimeoutMs: v4
}

const levels: ReadonlyMap<string, FeatureLevel | undefined> = new Map(
  Object.entries({ ...optionLevels, ...limitLevels, command: v3, "./NAME": v9 })
)

export interface Requirement {
  readonly level: FeatureLevel
  /** Names the newest settings for the start of an error message, as in `using "volumes"`. */
  readonly feature: string
}

/** Returns undefined if every release can store the version. */
export const of = (
  { limits, options }: { readonly limits?: Partial<Limits>; readonly options?: Options | undefined }
): Requirement | undefined => {
  const command = options?.schedules?.find((schedule) => schedule.command !== undefined)
  const former = Object.values(options?.kv ?? {}).find(KvNames.isFormer)
  const names = Object.entries({ ...options, ...limits, command, "./NAME": former }).flatMap(([name, value]) =>
    value === undefined ? [] : [name]
  )
  const [level] = names.flatMap((name) => levels.get(name) ?? []).sort((a, b) => b.level - a.level)
  const newest = names.filter((name) => levels.get(name) === level)
  return level && { level, feature: `using ${newest.map((name) => `"${name}"`).join(" and ")}` }
}
