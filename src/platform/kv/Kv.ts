/** The key-value store for functions. Its code loads on first use, or at startup if the node has a copy, so a cluster
 * that uses no namespace has no thread, file or timer for it. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type * as Rpc from "effect/rpc/Rpc"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import * as Stream from "effect/Stream"
import type { GatewayLink } from "../../contract/LinkApi.ts"
import * as KvLink from "../../contract/protocol/KvLink.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as Lazy from "../lazy/Lazy.ts"
import type { Caller, Outcome } from "./Client.ts"
import type { Departure } from "./Holder.ts"
import { KvDisk } from "./KvDisk.ts"
import type { KvNode, Requirements } from "./KvNode.ts"
import { type Handlers, KvRpc } from "./KvRpc.ts"
import type { KvError, Review, Status } from "./KvSchemas.ts"
import * as Layout from "./Layout.ts"

export class Kv extends Context.Service<Kv, {
  readonly run: (operation: KvLink.Operation) => Effect.Effect<Outcome>
  /** Runs operations concurrently, without a fiber for each. */
  readonly runAll: (operations: ReadonlyArray<KvLink.Operation>) => Effect.Effect<ReadonlyArray<Outcome>>
  readonly awaitChange: KvNode["awaitChange"]
  readonly namespaces: KvNode["namespaces"]
  readonly scan: KvNode["scan"]
  readonly engines: Effect.Effect<KvNode["engines"]>
  /** Whether the store may have been created. Any operation creates it. */
  readonly exists: Effect.Effect<boolean>
  /** Has the master review the holders. Returns undefined if the cluster has no store. */
  readonly review: (review?: Review) => Effect.Effect<Status | undefined, KvError>
  /** Marks this node as leaving, and waits until other nodes have its data. */
  readonly handOver: (departure: Departure) => Effect.Effect<void>
  /** Takes over or deletes the copy in another data directory, which the caller must have locked. */
  readonly adopt: (dataDir: string) => Effect.Effect<void>
  readonly handlers: Effect.Effect<Handlers>
}>()("shoal/kv/Kv") {}

export interface Options {
  readonly link: Pick<GatewayLink, "handle" | "notify">
  readonly maxBytes?: number | undefined
}

const withNode = Lazy.fromImport(() => import("./KvNode.ts"))

/** Waits for a callback, and tells the store if its caller is interrupted. */
const awaitResult = <A>(start: (done: (result: A) => void, caller: Caller) => void): Effect.Effect<A> =>
  Effect.callback((resume) => {
    const caller = { isCanceled: false }
    start((result) => resume(Effect.succeed(result)), caller)
    return Effect.sync(() => void (caller.isCanceled = true))
  })

const runAll = (post: KvNode["post"], operations: ReadonlyArray<KvLink.Operation>) =>
  awaitResult<ReadonlyArray<Outcome>>((done, caller) => {
    const results: Array<Outcome> = []
    let left = operations.length
    if (left === 0) done(results)
    for (const [at, operation] of operations.entries()) {
      post(operation, (result) => {
        results[at] = result
        if (--left === 0) done(results)
      }, caller)
    }
  })

export const layer = ({ link, maxBytes = KvLink.defaultStoreBytes }: Options): Layer.Layer<Kv, never, Requirements> =>
  Layer.effect(Kv)(Effect.gen(function*() {
    const catalog = yield* Catalog
    const { connect, hasCopy } = yield* KvDisk
    const fork = yield* FiberSet.makeRuntime()
    let departure: Departure | undefined
    let loaded: KvNode | undefined
    // Until its first operation, the gateway has no handler for leases.
    let isLinked = false
    const onLease = (lease: KvLink.Lease | undefined): void => isLinked ? link.notify("kvLease", lease) : undefined
    const node = yield* Lazy.make(
      Effect.map(
        withNode(({ make }) => make({ maxBytes, onLease, departure: () => departure })),
        (made) => loaded = made
      )
    )
    const post: KvNode["post"] = (...call) =>
      loaded ? loaded.post(...call) : void fork(Effect.map(node.get, (found) => found.post(...call)))
    const awaitChange: KvNode["awaitChange"] = (request, done) => {
      if (loaded) return loaded.awaitChange(request, done)

      let isCanceled = false
      let cancel: (() => void) | undefined
      fork(Effect.map(node.get, (found) => cancel = isCanceled ? undefined : found.awaitChange(request, done)))
      return () => {
        isCanceled = true
        cancel?.()
      }
    }
    link.handle({
      kv: (operation, reply) => {
        isLinked = true
        post(operation, reply.end, reply)
      },
      kvAwait: (request, reply) => {
        reply.onCancel = awaitChange(request, reply.end)
      },
      kvPort: connect
    })
    if (hasCopy()) node.start()
    const isRecorded = Effect.map(catalog.value(Layout.kind, Layout.recordName), Option.isSome)
    const exists = Effect.map(isRecorded, (yes) => yes || node.isStarted())
    const ifExists = <A, E>(use: (found: KvNode) => Effect.Effect<A, E>, otherwise: NoInfer<A>) =>
      Effect.flatMap(exists, (yes) => yes ? Effect.flatMap(node.get, use) : Effect.succeed(otherwise))
    return {
      run: (operation) => awaitResult((done, caller) => post(operation, done, caller)),
      runAll: (operations) => runAll(post, operations),
      awaitChange,
      exists,
      namespaces: ifExists((found) => found.namespaces, []),
      scan: (namespace) => Stream.unwrap(ifExists((found) => Effect.succeed(found.scan(namespace)), Stream.empty)),
      engines: Effect.map(node.get, ({ engines }) => engines),
      review: (review) => ifExists<Status | undefined, KvError>((found) => found.review(review), undefined),
      handOver: (kind) =>
        Effect.suspend(() => {
          departure = kind
          return node.isStarted() ? Effect.flatMap(node.get, (found) => found.handOver) : Effect.void
        }),
      adopt: (dataDir) =>
        Effect.suspend(() =>
          hasCopy(dataDir) ? Effect.flatMap(node.get, (found) => found.adopt(dataDir)) : Effect.void
        ),
      handlers: Effect.map(node.get, ({ handlers }) => handlers)
    }
  }))

export const layerRpc: Layer.Layer<Rpc.ToHandler<RpcGroup.Rpcs<typeof KvRpc>>, never, Kv> = KvRpc.toLayer(
  Effect.map(Kv, ({ handlers }) => {
    const forward = (tag: string) => (payload: never) =>
      Effect.flatMap(handlers, (all): Effect.Effect<unknown, KvError> => all[tag as keyof Handlers](payload))
    return Object.fromEntries([...KvRpc.requests.keys()].map((tag) => [tag, forward(tag)])) as Handlers
  })
)
