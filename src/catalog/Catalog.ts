/** Which functions exist, for everybody on this node: deploy, remove, look up, fetch.
 *
 * Job: takes a deploy or removal to the current master, wherever it is asked; answers look-ups from this node's records
 * and asks the master and two others before it says that there is no such function; hands out the file of a bundle.
 * Boundary: the master's protocol is in `CatalogWriter`, the spreading in `CatalogSync`, the records and their order in
 * `CatalogState`. Invariants: R4. */
import * as Cache from "effect/Cache"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { NoMaster } from "../cluster/ClusterError.ts"
import { ClusterManager } from "../cluster/ClusterManager.ts"
import * as Manifest from "../functions/Manifest.ts"
import type * as Link from "../functions/protocol/Link.ts"
import * as Member from "../swim/Member.ts"
import * as Aliases from "./Aliases.ts"
import type { Assets } from "./Assets.ts"
import * as Batching from "./Batching.ts"
import * as CatalogBackup from "./CatalogBackup.ts"
import { warmHere } from "./CatalogHandlers.ts"
import { CatalogNode } from "./CatalogNode.ts"
import * as CatalogPeers from "./CatalogPeers.ts"
import { Invalid, type NoCopy, NotDurable, type NotErased, NotFound, type Put, type Warm } from "./CatalogRpc.ts"
import * as CatalogState from "./CatalogState.ts"
import * as Erasure from "./Erasure.ts"
import type { FeatureUnavailable } from "./FeatureGate.ts"
import type * as Kind from "./Kind.ts"
import type { Redundancy } from "./Redundancy.ts"

export type { Stamp } from "./Aliases.ts"
export { OldNodes } from "./Assets.ts"
export { Invalid, NoCopy, NotDurable, NotErased, NotFound, type Warm } from "./CatalogRpc.ts"
export type { FunctionRecord } from "./CatalogState.ts"
export { FeatureUnavailable } from "./FeatureGate.ts"

/** What is deployed. The bundle is one ESM file; what is left out has its default. */
export interface Deployment {
  readonly name: string
  readonly bundle: Uint8Array
  readonly env?: Readonly<Record<string, string>> | undefined
  readonly limits?: Manifest.PartialLimits | undefined
  /** moved to the new version; `live` by default */
  readonly alias?: string | undefined
}

/** A deployment whose bundle is on this node's disk, and nothing else of it anywhere. */
export interface Staged {
  /** what it will be */
  readonly manifest: Manifest.Manifest
  /** Makes it durable and live, as `deploy` does. */
  readonly publish: Effect.Effect<Manifest.Manifest, Invalid | NotDurable | NoMaster>
}

/** The functions of the cluster, from any of its nodes. */
export class Catalog extends Context.Service<Catalog, {
  /** Completes when the version is on min(N, 3) disks and its alias is moved; a failure leaves everything as it was. */
  readonly deploy: (deployment: Deployment) => Effect.Effect<Manifest.Manifest, Invalid | NotDurable | NoMaster>
  /** The first half of `deploy`, for callers that look at the version before others see it. */
  readonly stage: (deployment: Deployment) => Effect.Effect<Staged, Invalid | NotDurable>
  /** Moves an alias to another version that the function has, with its code, files, limits and environment. Durable as a deploy. */
  readonly point: (options: {
    readonly manifest: Manifest.Manifest
    readonly alias?: string | undefined
    /** only if the alias was moved by this write last */
    readonly over?: Aliases.Stamp
    /** @internal Ranks the move at this stamp sequence instead of the current time. */
    readonly asOf?: number
  }) => Effect.Effect<Manifest.Manifest, Invalid | NotDurable | NoMaster>
  /** Completes when every node serves by what this one knows of a function or of a value of this name, or after 2 seconds with those that do not, or are not
   * known to. */
  readonly follow: (name: string) => Effect.Effect<ReadonlyArray<string>>
  /** Gets what the master has, if it answers, before something is decided by what this node knows. */
  readonly refresh: Effect.Effect<void>
  /** @internal The value of a kind under a name, as this node has it. */
  readonly value: <A>(kind: Kind.Kind<A>, name: string) => Effect.Effect<Option.Option<A>>
  /** @internal All values of a kind, as this node has them. */
  readonly values: <A>(
    kind: Kind.Kind<A>
  ) => Effect.Effect<ReadonlyArray<readonly [name: Manifest.FunctionName, value: A]>>
  /** @internal Writes what `change` makes of the value as the master has it; durable as a deploy. `change` may be asked again. */
  readonly update: <A, E>(
    kind: Kind.Kind<A>,
    name: Manifest.FunctionName,
    change: (value: A | undefined) => Result.Result<A, E>
  ) => Effect.Effect<A, E | NotDurable | NoMaster>
  /** Removes a function with all its versions. */
  readonly remove: (name: string) => Effect.Effect<void, NotFound | NotDurable | NoMaster>
  /** Erases an unused version, given at least its first six digits, from every node. Returns the full version. */
  readonly erase: (
    target: { readonly name: string; readonly version: string }
  ) => Effect.Effect<string, NotFound | NotErased | FeatureUnavailable | Invalid | NotDurable | NoMaster>
  /** The record of a function, as this node has it, if anything of it can be called. */
  readonly describe: (name: string) => Effect.Effect<Option.Option<CatalogState.FunctionRecord>>
  /** All that can be called, by name. */
  readonly list: Effect.Effect<ReadonlyArray<CatalogState.FunctionRecord>>
  /** @internal The functions that can be called, in pieces, then what has changed. */
  readonly changes: Stream.Stream<Link.Functions>
  /** @internal A reader of `changes` has taken in the piece of this number. */
  readonly taken: (piece: number) => Effect.Effect<void>
  /** How many functions can be called. */
  readonly count: Effect.Effect<number>
  /** Where versions are warm, in the whole cluster: a worker asks its master or a replica. */
  readonly warm: Effect.Effect<ReadonlyArray<Warm>>
  /** How many entries that are. */
  readonly routes: Effect.Effect<number>
  /** The version that a reference means (`Aliases.parse`). */
  readonly resolve: (name: string, reference: string | undefined) => Effect.Effect<Manifest.Manifest, NotFound>
  /** The file of a bundle on this machine, fetched from another node if need be. */
  readonly bundlePath: (digest: string) => Effect.Effect<string, NoCopy>
  /** After a function did not start from the file: true if it was damaged or gone and has been fetched anew. */
  readonly repairBundle: (digest: string) => Effect.Effect<boolean, NoCopy>
  /** @internal The result of the latest count of copies; undefined before the first. */
  readonly redundancy: Effect.Effect<Redundancy | undefined>
  /** @internal Counts the copies now. */
  readonly inspect: Effect.Effect<Redundancy>
  /** @internal Copies everything that would be under-replicated without this node to the nodes that stay. */
  readonly handOver: Effect.Effect<void>
  /** Which parts of files (`Files`) the cluster lacks. */
  readonly missingParts: Assets["missing"]
  /** Takes in a part, before the deploy that needs it. */
  readonly receivePart: Assets["receive"]
  /** @internal */
  readonly backup: CatalogBackup.CatalogBackup
}>()("shoal/functions/catalog/Catalog") {}

const masterTimeout = "10 seconds"
const warmTimeout = "500 millis"
const lookupTimeout = "1 second"
/** For a node to follow a change. */
const followTimeout = "2 seconds"
const lookAgainAfter = "50 millis"
/** Nodes asked for an unknown function: the master and two others. */
const asked = 3
/** How long "nobody knows it" holds. */
const unknownFor = "1 second"

const isName = Schema.is(Manifest.FunctionName)

const Input = Schema.Struct({
  name: Manifest.FunctionName,
  alias: Manifest.Alias,
  env: Manifest.Environment,
  limits: Manifest.Limits
})
const decodeInput = Schema.decodeUnknownEffect(Input)

/** What others know of a function, merged here: how many of the asked answered, none if there was nobody to ask. */
const ask = Effect.fnUntraced(function*(node: CatalogNode["Service"], name: string) {
  const others = CatalogPeers.others(yield* node.peers.view).slice(0, asked)
  const answers = yield* Effect.forEach(
    others,
    (id) =>
      node.peers.call({ id, within: lookupTimeout }, (client) => client.CatalogLookup({ name })).pipe(
        Effect.tap(({ record }) => record === undefined ? Effect.void : node.ledger.learn(record)),
        Effect.option
      ),
    { concurrency: asked }
  )
  return { asked: others.length, answered: answers.filter(Option.isSome).length }
})

/** What the table of the master or of a replica says; this node's own if it is one of them, or if none answers. */
const fromTable = Effect.fnUntraced(function*<A, E>(
  node: CatalogNode["Service"],
  ask: (client: CatalogPeers.Client) => Effect.Effect<A, E>,
  own: Effect.Effect<A>
) {
  const view = yield* node.peers.view
  const tables = view.role === "worker" ? CatalogPeers.others(view).slice(0, 1 + Math.min(1, view.replicas.length)) : []
  for (const id of tables) {
    const answer = yield* Effect.option(node.peers.call({ id, within: warmTimeout }, ask))
    if (Option.isSome(answer)) return answer.value
  }
  return yield* own
})

const resolveLocal = (
  node: CatalogNode["Service"],
  name: string,
  reference: Aliases.Reference
): Option.Option<Manifest.Manifest> => {
  const record = node.ledger.get(name)
  return record === undefined ? Option.none() : CatalogState.resolve(record, reference)
}

/** Whoever wrote through this node finds the change here, also when the master's push has not come yet. */
const seen = (
  node: CatalogNode["Service"],
  master: string,
  name: string,
  isDone: (record: CatalogState.FunctionRecord) => boolean
): Effect.Effect<void> =>
  Effect.suspend(() => {
    const record = node.ledger.get(name)
    return record !== undefined && isDone(record) ? Effect.void : Effect.ignore(node.sync.pull(master))
  })

/** The master stayed out of reach to the end. */
const noMaster = (node: CatalogNode["Service"]): Effect.Effect<never, NoMaster> =>
  Effect.flatMap(node.peers.view, ({ reign }) => new NoMaster({ reign }))

interface Publication {
  readonly draft: Manifest.Draft
  readonly alias: string
  /** a node that has the bundle */
  readonly holder: string
  readonly over?: Aliases.Stamp
  readonly asOf?: number
}

/** Has the master make the version durable and move the alias to it. */
const publish = (
  node: CatalogNode["Service"],
  cluster: ClusterManager["Service"],
  publication: Publication
): Effect.Effect<Manifest.Manifest, Invalid | NotDurable | NoMaster> =>
  Effect.flatMap(node.peers.view, ({ self }) =>
    cluster.masterCall(
      (master) =>
        master.id === self
          ? node.writer.deploy(publication)
          : Effect.tap(
            node.peers.call(
              { id: master.id, within: masterTimeout },
              (client) => client.CatalogDeploy({ ...publication, epoch: master.reign.epoch })
            ),
            ({ version }) =>
              seen(
                node,
                master.id,
                publication.draft.name,
                (record) => CatalogState.current(record, publication.alias)?.version === version
              )
          ),
      { within: masterTimeout, retryOn: (error) => error._tag === "Unreachable" }
    )).pipe(Effect.catchTag("Unreachable", () => noMaster(node)))

/** The function of this name, and the values beside it. */
const recordsOf = (
  ledger: CatalogNode["Service"]["ledger"],
  name: string
): ReadonlyArray<CatalogState.CatalogRecord> =>
  [name, ...Array.from(ledger.state.kinds.keys(), (kind) => `${kind}/${name}`)].flatMap((id) => ledger.get(id) ?? [])

/** Whether a node serves by this record in time. One of release 0.1.0 is asked what it has, which its gateway follows at once. */
const isFollowedAt = (
  { ledger, peers }: CatalogNode["Service"],
  { hasFollow, id, name }: {
    readonly id: string
    readonly name: string
    readonly hasFollow: boolean
  }
): Effect.Effect<boolean> => {
  const record = ledger.get(name)
  if (hasFollow) {
    const records = recordsOf(ledger, name)
    return Effect.isSuccess(peers.call({ id, within: followTimeout }, (client) => client.CatalogFollow({ records })))
  }
  if (record === undefined) return Effect.succeed(false)
  const hasIt = Effect.map(
    peers.call({ id, within: lookupTimeout }, (client) => client.CatalogLookup({ name: record.name })),
    ({ record: theirs }) => theirs !== undefined && CatalogState.isCovered(record, theirs)
  )
  const asking: Effect.Effect<boolean> = Effect.flatMap(
    Effect.orElseSucceed(hasIt, () => false),
    (has) => has ? Effect.succeed(true) : Effect.andThen(Effect.sleep(lookAgainAfter), Effect.suspend(() => asking))
  )
  return Effect.map(Effect.timeoutOption(asking, followTimeout), Option.isSome)
}

const follow = Effect.fnUntraced(function*(node: CatalogNode["Service"], name: string) {
  if (recordsOf(node.ledger, name).length === 0) return []
  const { members, self } = yield* node.peers.view
  const asked = members.filter(({ id, meta, status }) => Member.isActive(status) && meta !== undefined && id !== self)
  const here = Effect.map(Effect.timeoutOption(node.ledger.feed.followed(name), followTimeout), Option.isSome)
  const answers = yield* Effect.all([
    Effect.map(here, (follows) => ({ id: self, follows })),
    ...asked.map(({ id, meta }) =>
      Effect.map(
        isFollowedAt(node, { id, name, hasFollow: meta?.files === true }),
        (follows) => ({ id, follows })
      )
    )
  ], { concurrency: "unbounded" })
  return answers.filter(({ follows }) => !follows).map(({ id }): string => id).sort()
})

const valueIn = <A>(kind: Kind.Kind<A>, record: CatalogState.CatalogRecord | undefined): Option.Option<A> =>
  record?.value === undefined ? Option.none() : kind.decode(record.value.text)

/** Attempts to change a value that others change too. */
const maxAttempts = 20

const update = Effect.fnUntraced(function*<A, E>(
  node: CatalogNode["Service"],
  cluster: ClusterManager["Service"],
  { change, kind, name }: {
    readonly kind: Kind.Kind<A>
    readonly name: Manifest.FunctionName
    readonly change: (value: A | undefined) => Result.Result<A, E>
  }
) {
  const { self } = yield* node.peers.view
  const id = CatalogState.idOf({ kind: kind.name, name })
  for (let attempt = 0; attempt < maxAttempts; attempt++) {
    const before = node.ledger.get(id)
    const over = before?.value?.stamp
    const text = kind.encode(yield* Effect.fromResult(change(Option.getOrUndefined(valueIn(kind, before)))))
    const put: Put = { kind: kind.name, name, text, ...(over === undefined ? {} : { over }) }
    const written = yield* cluster.masterCall(
      (master) =>
        master.id === self
          ? node.writer.put(put)
          : node.peers.call({ id: master.id, within: masterTimeout }, (client) =>
            client.CatalogPut({ ...put, epoch: master.reign.epoch })),
      { within: masterTimeout, retryOn: (error) => error._tag === "Unreachable" }
    ).pipe(
      Effect.catchTags({
        Unreachable: () => noMaster(node),
        Changed: ({ record }) => Effect.succeed({ changed: record })
      })
    )
    const record = "changed" in written ? written.changed : written
    if (record !== undefined) yield* node.ledger.learn(record)
    const value = valueIn(kind, record)
    if (!("changed" in written) && Option.isSome(value)) return value.value
  }
  return yield* new NotDurable({ name, copies: 0, needed: 1, detail: "too many concurrent updates; try again" })
})

const stage = Effect.fnUntraced(function*(
  node: CatalogNode["Service"],
  cluster: ClusterManager["Service"],
  { alias = Manifest.live, bundle, env = {}, limits, name }: Deployment
) {
  const self = (yield* node.peers.view).self
  const input = yield* decodeInput({ name, alias, env, limits: Manifest.withDefaults(limits) }).pipe(
    Effect.mapError((error) => new Invalid({ detail: error.message }))
  )
  if (bundle.length === 0 || bundle.length > Manifest.maxBundleBytes) {
    return yield* new Invalid({
      detail: `the bundle must be 1 to ${Manifest.maxBundleBytes} bytes, but is ${bundle.length}`
    })
  }
  const digest = yield* Effect.mapError(
    node.bundles.put(bundle),
    (error) => new NotDurable({ name, copies: 0, needed: 1, detail: `${self}: ${error.message}` })
  )
  yield* node.carried.admit(name, bundle)
  const { alias: moved, ...rest } = input
  const options = { draft: { ...rest, bundle: digest, size: bundle.length }, alias: moved, holder: self }
  return { manifest: yield* node.writer.manifest(options.draft), publish: publish(node, cluster, options) }
})

const remove = Effect.fnUntraced(function*(
  node: CatalogNode["Service"],
  cluster: ClusterManager["Service"],
  name: string
) {
  if (!isName(name)) return yield* new NotFound({ name, unavailable: false })
  const self = (yield* node.peers.view).self
  yield* cluster.masterCall(
    (master) =>
      master.id === self
        ? node.writer.remove(name)
        : Effect.andThen(
          node.peers.call({ id: master.id, within: masterTimeout }, (client) =>
            client.CatalogRemove({ name, epoch: master.reign.epoch })),
          seen(node, master.id, name, (record) =>
            !CatalogState.isVisible(record))
        ),
    { within: masterTimeout, retryOn: (error) => error._tag === "Unreachable" }
  ).pipe(Effect.catchTag("Unreachable", () => noMaster(node)))
})

const erase = Effect.fn("Catalog.erase")(function*(
  node: CatalogNode["Service"],
  cluster: ClusterManager["Service"],
  { name, version }: { readonly name: string; readonly version: string }
) {
  if (!isName(name)) return yield* new NotFound({ name, unavailable: false })
  yield* Erasure.checkSupported(node)
  const { self } = yield* node.peers.view
  const target = { name, prefix: version.toLowerCase() }
  return yield* cluster.masterCall(
    ({ id, reign: { epoch } }) =>
      id === self ? Erasure.erase(node, target) : Effect.tap(
        node.peers.call({ id, within: masterTimeout }, (client) => client.CatalogErase({ ...target, epoch })),
        (erased) => seen(node, id, name, (record) => CatalogState.manifestOf(record, erased) === undefined)
      ),
    { within: masterTimeout, retryOn: (error) => error._tag === "Unreachable" }
  ).pipe(Effect.catchTag("Unreachable", () => noMaster(node)))
})

const make = Effect.gen(function*() {
  const node = yield* CatalogNode
  const cluster = yield* ClusterManager
  const { bundles, carried, ledger } = node
  const lookups = yield* Cache.makeWith((name: string) => ask(node, name), {
    capacity: 4096,
    timeToLive: (exit) => Exit.isSuccess(exit) ? unknownFor : 0
  })
  const resolve = Effect.fnUntraced(function*(name: string, reference: string | undefined) {
    const parsed = Aliases.parse(reference)
    if (parsed === undefined || !isName(name)) return yield* new NotFound({ name, unavailable: false })
    const known = resolveLocal(node, name, parsed)
    if (Option.isSome(known)) return known.value
    const answers = yield* Cache.get(lookups, name)
    const found = resolveLocal(node, name, parsed)
    if (Option.isSome(found)) return found.value
    const unavailable = !node.sync.isCompared() || (answers.asked > 0 && answers.answered === 0)
    return yield* new NotFound({ name, unavailable })
  })
  return Catalog.of({
    deploy: (deployment) =>
      Effect.withSpan(
        Effect.flatMap(stage(node, cluster, deployment), ({ publish }) => publish),
        "Catalog.deploy",
        { attributes: { function: deployment.name } }
      ),
    stage: (deployment) => stage(node, cluster, deployment),
    point: ({ alias = Manifest.live, manifest: { createdAt: _, version: __, ...draft }, ...only }) =>
      Effect.flatMap(node.peers.view, ({ self }) => publish(node, cluster, { draft, alias, holder: self, ...only })),
    follow: (name) => follow(node, name),
    refresh: Effect.flatMap(
      node.peers.view,
      ({ reign, self }) =>
        reign === undefined || reign.id === self ? Effect.void : Effect.ignore(node.sync.pull(reign.id))
    ),
    value: (kind, name) => Effect.sync(() => valueIn(kind, ledger.get(`${kind.name}/${name}`))),
    values: (kind) =>
      Effect.sync(() =>
        [...ledger.state.values.values()].flatMap((record) => {
          const value = record.kind === kind.name ? valueIn(kind, record) : Option.none()
          return Option.isSome(value) ? [[record.name, value.value] as const] : []
        })
      ),
    update: (kind, name, change) => update(node, cluster, { kind, name, change }),
    remove: (name) =>
      Effect.withSpan(remove(node, cluster, name), "Catalog.remove", { attributes: { function: name } }),
    erase: (target) => erase(node, cluster, target),
    describe: (name) =>
      Effect.sync(() => Option.filter(Option.fromUndefinedOr(ledger.get(name)), CatalogState.isVisible)),
    list: Effect.suspend(() => Batching.sorted(CatalogState.visibleIn(ledger.state))),
    changes: ledger.feed.changes,
    taken: (piece) => Effect.sync(() => ledger.feed.taken(piece)),
    count: Effect.sync(() => ledger.state.visible),
    warm: fromTable(node, (client) => Stream.runCollect(client.CatalogWarm()), warmHere(cluster)),
    routes: fromTable(node, (client) => client.CatalogRoutes(), cluster.routes),
    resolve,
    bundlePath: (digest) =>
      bundles.ensure(digest).pipe(
        Effect.andThen(carried.open(digest)),
        Effect.map((entry) => entry ?? bundles.location(digest))
      ),
    repairBundle: (digest) =>
      Effect.flatMap(bundles.repair(digest), (repaired) => repaired ? Effect.succeed(true) : carried.repair(digest)),
    redundancy: Effect.sync(() => node.repair.latest),
    inspect: node.repair.inspect,
    handOver: node.departure.handOver,
    backup: CatalogBackup.make(node, cluster),
    missingParts: carried.missing,
    receivePart: carried.receive
  })
})

/** @internal `Node.layer` provides it. */
export const layer: Layer.Layer<Catalog, never, CatalogNode | ClusterManager> = Layer.effect(Catalog, make)
