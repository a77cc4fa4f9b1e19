/** Keeps the reservations for `minInstances` up to date while this node is master.
 *
 * Nodes report their own reservations, so a new master needs no state from its predecessor. It asks each node once, and
 * from then on only the nodes that hold reservations and enough others to spread them over. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type * as Link from "../../contract/protocol/Link.ts"
import * as Problems from "../../library/actor/Problems.ts"
import type { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as Relay from "../../library/cluster/Relay.ts"
import type { Connection } from "./LocalGateway.ts"
import * as Placement from "./Placement.ts"
import * as Survey from "./Survey.ts"

const reconcileMs = 2000
/** A round that had to ask many nodes is followed by a longer pause. */
const msPerNode = 50
const remedy = "add nodes or memory, raise --instances, or lower --min-instances"

interface Parts {
  readonly cluster: ClusterManager["Service"]
  readonly gateway: Connection
  readonly survey: Survey.Survey
  readonly reserve: (id: string, reserved: Link.NodeLoad["reserved"]) => Effect.Effect<void>
}

/** Surveys until the minimums fit, and there are enough nodes to give each instance its own. */
const surveyFor = (
  survey: Survey.Survey,
  manifests: ReadonlyArray<Link.Version>,
  include: Survey.Sample["include"]
) => {
  const total = manifests.reduce((sum, manifest) => sum + Placement.minimumOf(manifest), 0)
  const isEnough = (nodes: Survey.Nodes) =>
    nodes.length >= total && Placement.reserve(nodes, manifests).missing.size === 0
  return survey.sample({ key: "minimums", include: include ?? [], isEnough })
}

/** The observations of this master so far. */
interface Memory {
  readonly epoch: number | undefined
  /** The boot IDs of the nodes that hold no reservation, and have been available ever since they said so. */
  unreserved: ReadonlySet<number>
  versions: ReadonlySet<string>
}

const reconcile = Effect.fnUntraced(function*({ cluster, gateway, reserve, survey }: Parts, memory: Memory) {
  const members = Survey.available(yield* cluster.view)
  const manifests = [...gateway.index.minimums.values()]
  // A new version already has an instance, which can count toward its minimum.
  const hosts = yield* Effect.forEach(
    manifests,
    (manifest) => survey.hostsOf(manifest, memory.versions.has(manifest.version) ? undefined : manifest.version)
  )
  const unknown = members.filter(({ bootId }) => !memory.unreserved.has(bootId)).map(({ id }) => id)
  const nodes = yield* surveyFor(survey, manifests, [...unknown, ...hosts.flat()])
  const plan = Placement.reserve(nodes, manifests)
  yield* Effect.forEach(nodes, ({ id, pools, reserved }) => {
    const counts = plan.nodes.get(id) ?? new Map<string, number>()
    // Repeat a reservation that has no instance yet, because the node may have discarded the function's idle pool.
    const isSame = counts.size === reserved.length &&
      reserved.every(([name, count]) => counts.get(name) === count && pools.some((pool) => pool.name === name))
    return isSame ? Effect.void : reserve(id, [...counts])
  }, { concurrency: Relay.maxConcurrency })
  const isClear = new Map(
    nodes.map(({ id, reserved }) => [id, reserved.length + (plan.nodes.get(id)?.size ?? 0) === 0])
  )
  const clear = members.filter(({ bootId, id }) => isClear.get(id) ?? memory.unreserved.has(bootId))
  memory.unreserved = new Set(clear.map(({ bootId }) => bootId))
  memory.versions = new Set(manifests.map(({ version }) => version))
  return { missing: plan.missing, asked: nodes.length }
})

export const maintain = Effect.fnUntraced(function*(parts: Parts) {
  let reported: ReadonlyMap<string, number> = new Map()
  let memory: Memory | undefined
  yield* Effect.addFinalizer(() => Effect.forEach(reported.keys(), (name) => Problems.resolve(`minimum ${name}`)))
  while (true) {
    if (reported.size === 0) yield* parts.gateway.index.hasMinimums.await
    const { reign, role } = yield* parts.cluster.view
    if (memory === undefined || memory.epoch !== reign?.epoch) {
      memory = { epoch: reign?.epoch, unreserved: new Set(), versions: new Set() }
    }
    const round = role === "master" ? yield* reconcile(parts, memory) : undefined
    const unmet = round?.missing ?? new Map<string, number>()
    for (const [name, missing] of unmet) {
      yield* Problems.report(`minimum ${name}`, {
        check: "functions",
        function: name,
        subject: `${name} minimum`,
        message: `the cluster has no room for ${missing} of the minimum instances of ${name}`,
        remedy: `To run them, ${remedy}.`,
        isWarning: true,
        logAs: ["not enough capacity to run a function's minimum number of instances"]
      })
    }
    for (const name of reported.keys()) if (!unmet.has(name)) yield* Problems.resolve(`minimum ${name}`)
    reported = unmet
    if (round === undefined) yield* Stream.runHead(Stream.filter(parts.cluster.views, ({ role }) => role === "master"))
    else yield* Effect.sleep(Math.max(reconcileMs, msPerNode * round.asked))
  }
})

/** Returns a warning if the cluster lacks the capacity for the version's `minInstances`. */
export const warnings = Effect.fnUntraced(function*({ gateway, survey }: Parts, manifest: Link.Version) {
  const { limits: { minInstances }, name } = manifest
  if (minInstances === undefined) return []
  if (Placement.minimumOf(manifest) < minInstances) {
    const cause = manifest.options?.singleInstance === true ? "singleInstance" : "a volume without --instances"
    return [`minInstances is ${minInstances}, but ${cause} allows only one instance`]
  }
  const all = [...new Map(gateway.index.minimums).set(name, manifest).values()]
  const hosts = yield* Effect.forEach(all, (each) => survey.hostsOf(each))
  const missing = Placement.reserve(yield* surveyFor(survey, all, hosts.flat()), all).missing.get(name)
  return missing === undefined
    ? []
    : [`minInstances is ${minInstances}, but the cluster has room for only ${minInstances - missing}: ${remedy}`]
})
