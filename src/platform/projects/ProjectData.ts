/** Finds the data that a change to a project leaves behind. Data belongs to a function's name, so it does not follow a
 * renamed directory. */
import * as Effect from "effect/Effect"
import { abridge } from "../../os/text/Phrase.ts"
import * as AdminError from "../api/AdminError.ts"
import { describeData, type LeftData } from "../api/ProjectSchemas.ts"
import * as KvNames from "../functions/protocol/KvNames.ts"
import { JobStore } from "../jobs/store/JobStore.ts"
import { Kv } from "../kv/Kv.ts"
import * as VolumePeers from "../volumes/VolumePeers.ts"
import { type Description, versionsIn } from "./Description.ts"

type Versions = ReadonlyArray<KvNames.Version & { readonly domains?: ReadonlyArray<string> }>

const timeout = "5 seconds"

const namespacesIn = (versions: Versions): ReadonlyMap<string, string> =>
  new Map(versions.flatMap((version) => KvNames.namespacesOf(version).map((namespace) => [namespace, version.name])))

/** A store that does not respond must not block a rollback, so its namespaces are listed without a count. */
const findNamespaces = Effect.fnUntraced(function*(before: Description, after: Versions) {
  const bound = namespacesIn(after)
  const unbound = [...namespacesIn(versionsIn(before))].filter(([namespace]) => !bound.has(namespace))
  if (unbound.length === 0) return []

  const stored = yield* Effect.orElseSucceed(Effect.timeout((yield* Kv).namespaces, timeout), () => undefined)
  const counts = stored && new Map(stored.map(({ keys, namespace }) => [namespace, keys]))
  return unbound.map(([name, user]): LeftData => ({
    function: user,
    kind: "namespace",
    name,
    ...counts && { count: counts.get(name) ?? 0 }
  }))
})

const findJobs = Effect.fnUntraced(function*(names: ReadonlyArray<string>) {
  if (names.length === 0) return []
  const queues = yield* Effect.orElseSucceed(
    Effect.timeout((yield* JobStore).counts("cluster"), timeout),
    () => undefined
  )
  const counts = queues && new Map(queues.map(({ queue, running, waiting }) => [queue, waiting + running]))
  return names.map((name): LeftData => ({
    function: name,
    kind: "jobs",
    name,
    ...counts && { count: counts.get(name) ?? 0 }
  }))
})

const missingFrom = (after: Versions, before: Description): ReadonlyArray<string> => [
  ...new Set(before.functions.keys()).difference(new Set(after.map(({ name }) => name)))
]

/** Lists the data that the project uses before a change, but not after it. */
export const leftBehind = Effect.fnUntraced(function*(before: Description, after: Versions) {
  const removed = missingFrom(after, before)
  const volumes = (yield* VolumePeers.all).filter(([name]) => removed.includes(name))
    .map(([name]): LeftData => ({ function: name, kind: "volume", name }))
  return [...yield* findNamespaces(before, after), ...volumes, ...yield* findJobs(removed)]
    .filter(({ count }) => count !== 0)
})

/** Fails if a domain would pass to a new function from one that leaves data behind. */
export const checkRenames = Effect.fnUntraced(function*(before: Description, after: Versions) {
  const removed = missingFrom(after, before)
  const renames = after.filter(({ name }) => !before.functions.has(name))
    .flatMap(({ domains = [], name }) =>
      domains.map((domain) => ({ domain, from: before.domains.get(domain) ?? "", to: name }))
    )
    .filter(({ from }) => removed.includes(from))
  const all = renames.length === 0 ? [] : yield* leftBehind(before, after)
  for (const { domain, from, to } of renames) {
    const data = all.filter((each) => each.function === from)
    if (data.length === 0) continue
    return yield* AdminError.of(
      "data-left-behind",
      `${domain} would pass from ${from} to ${to}, and leave behind ${abridge(data.map(describeData), 5)}`,
      { more: { domain, from, to } }
    )
  }
})
