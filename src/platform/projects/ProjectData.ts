/** Finds the data that a change to a project leaves behind. Data belongs to a function's name, so it does not follow a
 * renamed directory. */
import * as Effect from "effect/Effect"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import type { LeftData } from "../api/ProjectSchemas.ts"
import { countKeys } from "../deploy/RenameGuard.ts"
import { JobStore } from "../jobs/store/JobStore.ts"
import * as VolumePeers from "../volumes/VolumePeers.ts"
import { type Description, versionsIn } from "./Description.ts"

type Versions = ReadonlyArray<KvNames.Version>

const timeout = "5 seconds"

const namespacesIn = (versions: Versions): ReadonlyMap<string, string> =>
  new Map(versions.flatMap((version) => KvNames.namespacesOf(version).map((namespace) => [namespace, version.name])))

/** A store that does not respond must not block a rollback, so its namespaces are listed without a count. */
const findNamespaces = Effect.fnUntraced(function*(before: Description, after: Versions) {
  const bound = namespacesIn(after)
  const unbound = [...namespacesIn(versionsIn(before))].filter(([namespace]) => !bound.has(namespace))
  if (unbound.length === 0) return []

  const counts = yield* countKeys
  return unbound.map(([name, user]): LeftData => ({
    function: user,
    kind: "namespace",
    name,
    ...counts && { count: counts.get(name) ?? 0 }
  }))
})

/** A running job finishes, even if its function is removed. */
export const findJobs = Effect.fnUntraced(function*(names: ReadonlyArray<string>, which: "pending" | "waiting") {
  if (names.length === 0) return []
  const queues = yield* Effect.orElseSucceed(
    Effect.timeout((yield* JobStore).counts("cluster"), timeout),
    () => undefined
  )
  const counts = queues &&
    new Map(
      queues.map((
        { held = 0, queue, running, waiting }
      ) => [queue, waiting + held + (which === "pending" ? running : 0)])
    )
  return names.map((name): LeftData => ({
    function: name,
    kind: "jobs",
    name,
    ...counts && { count: counts.get(name) ?? 0 }
  })).filter(({ count }) => count !== 0)
})

const missingFrom = (after: Versions, before: Description): ReadonlyArray<string> => [
  ...new Set(before.functions.keys()).difference(new Set(after.map(({ name }) => name)))
]

/** Lists the data that the project uses before a change, but not after it. */
export const leftBehind = Effect.fnUntraced(function*(before: Description, after: Versions) {
  const removed = missingFrom(after, before)
  const volumes = (yield* VolumePeers.all).filter(([name]) => removed.includes(name))
    .map(([name]): LeftData => ({ function: name, kind: "volume", name }))
  return [...yield* findNamespaces(before, after), ...volumes, ...yield* findJobs(removed, "pending")]
    .filter(({ count }) => count !== 0)
})
