/** Builds the read-only responses for cluster status and function listings. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Struct from "effect/Struct"
import * as Manifest from "../../contract/Manifest.ts"
import * as Options from "../../contract/options/Options.ts"
import * as Grant from "../../contract/protocol/Grant.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as ClusterView from "../../library/cluster/state/ClusterView.ts"
import { notFound } from "../api/AdminError.ts"
import { iso } from "../api/RolloutView.ts"
import type * as Schemas from "../api/Schemas.ts"
import { Catalog } from "../catalog/Catalog.ts"
import type { Warm } from "../catalog/CatalogRpc.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as Domains from "../domains/Domains.ts"
import * as Maintenance from "../placement/Maintenance.ts"
import type { Placer } from "../placement/Placer.ts"
import * as RolloutRecord from "../rollout/RolloutRecord.ts"
import * as RolloutState from "../rollout/RolloutState.ts"
import type { Stats } from "../telemetry/stats/CallStats.ts"
import * as TaskRoutes from "./TaskRoutes.ts"

/** Counts the functions that a token may see, and their running instances. */
const countOwn = Effect.fnUntraced(function*(names: ReadonlyArray<string>) {
  const catalog = yield* Catalog
  const own = (yield* Effect.forEach(new Set(names), catalog.describe)).flatMap(Option.toArray)
  const versions = new Set<string>(own.flatMap((record) => record.versions.map(({ manifest }) => manifest.version)))
  const warm = (yield* catalog.warm).filter(({ version }) => versions.has(version))
  return { functions: own.length, routes: warm.reduce((sum, { nodes }) => sum + nodes.length, 0) }
})

export const status = Effect.fnUntraced(function*(
  reigns: ReadonlyArray<Schemas.Reign>,
  hasReleases: boolean,
  grant: Grant.Grant | undefined
) {
  const cluster = yield* ClusterManager
  const catalog = yield* Catalog
  const view = yield* cluster.view
  const { members, reign, replicas, role, self } = view
  const count = (wanted: ClusterView.MemberView["status"]) =>
    members.filter((member) => member.status === wanted).length
  const releases = [...(yield* activeRollouts)].filter(([name]) => Grant.covers(grant, "functions", name))
    .slice(0, maxRollouts)
  // The replication report counts and names the versions of every function.
  const replication = grant?.functions === undefined ? yield* catalog.redundancy : undefined
  return {
    self,
    // After the master fails, the view keeps its reign until the next election. Report `master` as null until then.
    reign: reign === undefined ? null : { epoch: reign.epoch, master: ClusterView.master(view)?.id ?? null },
    role,
    replicas,
    members: { alive: count("alive"), suspect: count("suspect"), dead: count("dead"), left: count("left") },
    ...(grant?.functions === undefined
      ? { functions: yield* catalog.count, routes: yield* catalog.routes }
      : yield* countOwn(grant.functions)),
    ...(replication === undefined ? {} : { replication: { ...replication, unverified: [] } }),
    rollout: releases.length === 0
      ? null
      : Object.fromEntries(releases.map(([name, release]) => [name, toShare(release)])),
    ...(hasReleases ? { releases: true } : {}),
    reigns
  } satisfies Schemas.Status
})

const maxRollouts = 100

interface RuntimeState {
  readonly domains: ReadonlyMap<string, ReadonlyArray<string>>
  /** The nodes that have a running instance, keyed by version. */
  readonly warm: ReadonlyMap<string, Warm>
  /** Rollouts in progress, keyed by function name. */
  readonly releases: ReadonlyMap<string, RolloutState.RolloutState>
  readonly stopped: ReadonlySet<string>
}

const toShare = (release: RolloutState.RolloutState): NonNullable<Schemas.Listed["rollout"]> => ({
  version: release.to,
  share: RolloutState.shareOf(release) * 100 / RolloutState.whole,
  isPaused: release.paused !== undefined
})

/** The origins have fingerprints of variables, whose values not every reader of a listing may see. */
const optionsOf = (manifest: Manifest.Manifest | undefined): Pick<Manifest.Manifest, "options"> =>
  Options.toField(Struct.omit(manifest?.options ?? {}, ["origins"]))

/** Extends the OpenFaaS listing format with Shoal's own fields. */
const toListed = (
  record: CatalogState.FunctionRecord,
  { domains, releases, stopped, warm }: RuntimeState
): Schemas.Listed => {
  const own = domains.get(record.name)
  const release = releases.get(record.name)
  const move = CatalogState.current(record, Manifest.live) ??
    CatalogState.current(record, Object.keys(CatalogState.targets(record))[0] ?? "")
  const manifest = move === undefined ? undefined : CatalogState.manifestOf(record, move.version)
  const nodes = warm.get(move?.version ?? "")?.nodes ?? []
  return {
    name: record.name,
    image: `shoal:${move?.version ?? ""}`,
    namespace: "",
    version: move?.version ?? null,
    aliases: CatalogState.targets(record),
    ...(own && { domains: own }),
    ...(stopped.has(record.name) && { stopped: true }),
    replicas: nodes.length,
    availableReplicas: nodes.length,
    warm: nodes,
    size: manifest?.size ?? 0,
    limits: manifest?.limits ?? Manifest.defaults,
    ...optionsOf(manifest),
    ...manifest?.options?.origins && { origins: Struct.omit(manifest.options.origins, ["overridden"]) },
    createdAt: iso(manifest?.createdAt ?? 0),
    ...(release === undefined ? {} : { rollout: toShare(release) })
  }
}

type Nodes = Effect.Success<Placer["Service"]["survey"]>

/** Returns a function that adds the nodes on which a listed function has moved out of its group. */
export const markMovedOut = (nodes: Nodes): (listed: Schemas.Listed) => Schemas.Listed => {
  const all = nodes.flatMap(({ id, separations = [] }) => separations.map((each) => ({ ...each, node: id })))
  const byVersion = Map.groupBy(all, ({ version }) => version)
  return (listed) => {
    const movedOut = byVersion.get(listed.version ?? "")?.map(({ cause, detail, node }) => ({ node, cause, detail }))
    return movedOut === undefined ? listed : { ...listed, movedOut }
  }
}

const noCalls: Schemas.Calls = { total: 0, errors: 0, coldStarts: 0, evictions: 0, p50Ms: null, p99Ms: null }

const activeRollouts = Effect.gen(function*() {
  const all = yield* (yield* Catalog).values(RolloutRecord.kind)
  return new Map(all.filter(([, release]) => !RolloutState.isOver(release)))
})

const readRuntimeState: Effect.Effect<RuntimeState, never, Catalog> = Effect.gen(function*() {
  const catalog = yield* Catalog
  return {
    warm: new Map((yield* catalog.warm).map((one) => [one.version, one])),
    domains: yield* Domains.byFunction,
    releases: yield* activeRollouts,
    stopped: new Set((yield* catalog.values(Maintenance.kind)).flatMap(([name, _]) => _.message === null ? [] : name))
  }
})

/** Returns a function that describes one of `records`, with its calls since the nodes started. */
export const makeListing = Effect.fnUntraced(
  function*(records: ReadonlyArray<CatalogState.FunctionRecord>, stats: Stats["Service"]) {
    const known = yield* readRuntimeState
    const calls = yield* stats.of(records.map(({ name }) => name))
    return (record: CatalogState.FunctionRecord): Schemas.Listed => ({
      ...toListed(record, known),
      calls: { ...calls.get(record.name) ?? noCalls }
    })
  }
)

export const describe = Effect.fnUntraced(function*(name: string, placer: Placer["Service"]) {
  const catalog = yield* Catalog
  const resolved = yield* Effect.result(catalog.resolve(name, undefined))
  const found = yield* catalog.describe(name)
  if (Option.isNone(found)) {
    return yield* Result.isFailure(resolved)
      ? resolved.failure
      : notFound(`no function ${name.slice(0, 100)}`)
  }
  const record = found.value
  const known = yield* readRuntimeState
  const nodes = yield* placer.survey
  const load = nodes.flatMap(({ id, pools }) =>
    pools.filter((pool) => pool.name === name).map(({ isActive: _, name: __, ...pool }) => ({ node: id, ...pool }))
  )
  return {
    ...markMovedOut(nodes)(toListed(record, known)),
    load,
    ...yield* TaskRoutes.list(placer, record),
    versions: record.versions.map(({ manifest }) => ({
      version: manifest.version,
      bundle: manifest.bundle,
      size: manifest.size,
      createdAt: iso(manifest.createdAt),
      limits: manifest.limits,
      ...optionsOf(manifest),
      env: Object.keys(manifest.env).sort(),
      warm: known.warm.get(manifest.version)?.nodes ?? []
    })),
    history: Object.fromEntries(
      Object.entries(record.aliases).map(([alias, moves]) => [
        alias,
        moves.map(({ at, by, stamp, version }) => ({
          version,
          at: iso(at),
          epoch: stamp.epoch,
          master: stamp.master,
          ...(by && { by })
        }))
      ])
    ),
    previous: CatalogState.previous(record, Manifest.live)?.version ?? null
  } satisfies Schemas.Described
})
