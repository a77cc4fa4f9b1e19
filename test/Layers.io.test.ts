/** Builds each exported layer from exactly the services that its type declares, and uses what it provides. */
import { assert, describe, it } from "@effect/vitest"
import { ConfigProvider, Context, Effect, Layer, Option, References, Schema, type Scope, Stream } from "effect"
import { HttpRouter } from "effect/http"
import { HttpApi } from "effect/http-api"
import { KeyValueStore, Persistence, RateLimiter } from "effect/persistence"
import { Rpc, RpcGroup } from "effect/rpc"
import * as SqlClient from "effect/sql/SqlClient"
import { TestClock } from "effect/testing"
import { WorkflowEngine } from "effect/workflow"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as Shoal from "../src/index.ts"
import * as Deploying from "../src/platform/deploy/index.ts"
import { Triggers } from "../src/sdk/effect/Triggers.ts"
import * as Testing from "../src/testing/index.ts"

const { Catalog, Handover, Leader, LeaderCron, Mailbox, NodeMember, NodeTransport, PeerRpc } = Shoal
const { ClusterManager } = Shoal.ClusterManager
const { Membership } = Shoal.Membership
const { Roles } = Shoal.Roles
const { Store } = Shoal.Store
const { Transport } = Shoal.Transport
const { PeerNetwork } = PeerRpc

type Keys = ReadonlyArray<Context.Key<unknown, unknown>>
type Ids<K extends Keys> = K[number]["Identifier"]
type Exactly<K extends Keys, R> = [Ids<K>] extends [R] ? [R] extends [Ids<K>] ? K : never : never

/** `needs` and `provides` compile only if they match the layer's type. `source` may provide more than it needs. */
const check = <A, E, R, E2, const Needs extends Keys, const Provides extends Keys, E3 = never>(
  layer: Layer.Layer<A, E, R>,
  { needs, provides, source, use }: {
    needs: Exactly<Needs, R> & Needs
    provides: Exactly<Provides, A> & Provides
    source: Layer.Layer<NoInfer<R>, E2>
    use?: Effect.Effect<unknown, E3, NoInfer<A> | Scope.Scope>
  }
): Effect.Effect<void, never, Scope.Scope> =>
  Effect.gen(function*() {
    const available = yield* Layer.build(Layer.fresh(source))
    const given = Context.add(Context.pick(...needs)(available), References.MinimumLogLevel, "None")
    const scope = yield* Effect.scope
    const built = yield* Effect.setContext(Layer.buildWithScope(Layer.fresh(layer), scope), given as Context.Context<R>)
    assert.deepStrictEqual(provides.filter(({ key }) => !built.mapUnsafe.has(key)), [])
    if (use !== undefined) {
      yield* Effect.setContext(Effect.scoped(use), Context.pick(...provides)(built) as Context.Context<A>)
    }
  }).pipe(Effect.scoped, Effect.orDie, Effect.provideService(References.MinimumLogLevel, "None"))

const free = "127.0.0.1:0"
const nothing = { needs: [], source: Layer.empty } as const
const member = NodeMember.layer({ name: "a", bind: free, profile: "local" })
const onMember = { needs: [Membership, Transport], source: member } as const
const roles = Layer.provideMerge(Shoal.Roles.layer, member)
const onManager = { needs: [ClusterManager], source: roles } as const
const leader = Layer.provideMerge(Leader.layer({ settle: 0 }), member)
const isMaster = ClusterManager.use(({ masterCall }) => masterCall(() => Effect.void, { within: "1 minute" }))
const leads = Leader.run("work", Effect.fail("led")).pipe(
  Effect.flip,
  Effect.map((error) => assert.strictEqual(error, "led"))
)

const dataDir = Effect.acquireRelease(
  Effect.sync(() => Fs.mkdtempSync(Path.join(tmpdir(), "shoal-layers-"))),
  (made) => Effect.sync(() => Fs.rmSync(made, { recursive: true, force: true }))
)
const nodeServices = [
  Shoal.Node.Node,
  Transport,
  Membership,
  ClusterManager,
  Handover.Handover,
  Roles,
  Catalog.Catalog,
  PeerNetwork,
  Shoal.Functions.Platform,
  Shoal.Functions.Host
] as const
const withVariables = <A, E>(layer: Layer.Layer<A, E>, more = {}): Layer.Layer<A, E> =>
  Layer.provide(layer, ConfigProvider.layer(ConfigProvider.fromUnknown({ SHOAL_NAME: "a", SHOAL_BIND: free, ...more })))

class Count extends Context.Service<Count, Shoal.Handover.SharedState<number>>()("Count") {}
class Prices extends Context.Service<Prices, Shoal.SharedMap.SharedMap<number>>()("Prices") {}
class Echo extends Context.Service<Echo, Shoal.Mailbox.Mailbox<Shoal.Mailbox.Reply<number>>>()("Echo") {}
const expect = <A, E, R>(effect: Effect.Effect<A, E, R>, expected: A) =>
  Effect.map(effect, (found) => assert.deepStrictEqual(found, expected))

const Pings = RpcGroup.make(Rpc.make("Ping"))

const pingServer = PeerRpc.layerServer("ping", Pings).pipe(Layer.provide(Pings.toLayer({ Ping: () => Effect.void })))

const onRouter = { needs: [HttpRouter.HttpRouter], provides: [], source: HttpRouter.layer } as const
const functions = Layer.provide(
  Testing.TestFunctions.layer({ a: { handler: () => new Response(), kv: ["FLOWS"], sql: ["DB"] } }),
  TestClock.layer()
)

const cases: Record<string, Effect.Effect<void, never, Scope.Scope>> = {
  "FairScheduler.layer": check(Shoal.FairScheduler.layer, { ...nothing, provides: [] }),
  "Handover.layer": check(Handover.layer, {
    ...onManager,
    provides: [Handover.Handover],
    use: Handover.Handover.use(({ retire }) => retire)
  }),
  "Handover.layerMap": check(Handover.layerMap(Prices, { schema: Schema.Int }), {
    ...onManager,
    provides: [Prices],
    use: Prices.use(({ get, ready, set }) =>
      ready.pipe(Effect.andThen(set("a", 1)), Effect.andThen(expect(get("a"), Option.some(1))))
    )
  }),
  "Handover.layerState": check(Handover.layerState(Count, { schema: Schema.Int, initial: 7 }), {
    ...onManager,
    provides: [Count],
    use: Count.use(({ read, ready }) => Effect.andThen(ready, expect(read, 7)))
  }),
  "Handover.replace": check(Handover.replace((own) => own), { ...nothing, provides: [] }),
  "Leader.layer": check(Leader.layer({ settle: 0 }), {
    needs: [Membership],
    provides: [Leader.Leader],
    source: member,
    use: leads
  }),
  "Leader.layerNode": check(Leader.layerNode, { needs: [Roles], provides: [Leader.Leader], source: roles, use: leads }),
  "Leader.layerNodeWith": check(Leader.layerNodeWith({ moveFailingWork: true }), {
    needs: [Roles],
    provides: [Leader.Leader],
    source: roles,
    use: leads
  }),
  "Leader.layerRun": check(Leader.layerRun("work", Effect.void), {
    needs: [Leader.Leader],
    provides: [],
    source: leader
  }),
  "Leader.layerVoters": check(Leader.layerVoters({ voters: ["a"], lease: "1 second" }), {
    needs: [Membership],
    provides: [Leader.Leader],
    source: member,
    use: leads
  }),
  "LeaderCron.layer": check(LeaderCron.layer({ name: "report", cron: "0 6 * * *" }, () => Effect.void), {
    needs: [Leader.Leader, Membership],
    provides: [],
    source: leader
  }),
  "Mailbox.layer": check(Mailbox.layer(Echo, Effect.succeed((reply) => Effect.sync(() => reply(Effect.succeed(1))))), {
    ...nothing,
    provides: [Echo],
    use: Echo.use(({ ask }) => expect(ask((reply: Shoal.Mailbox.Reply<number>) => reply), 1))
  }),
  "Membership.layer": check(Shoal.Membership.layer({ name: "a", bind: free }), {
    needs: [Transport],
    provides: [Membership],
    source: NodeTransport.layer,
    use: Membership.use(({ ready }) => ready)
  }),
  "MembershipConfig.layerCodec": check(Shoal.MembershipConfig.layerCodec(Shoal.Codec.binary), {
    ...nothing,
    provides: []
  }),
  "Node.layer": Effect.flatMap(
    dataDir,
    (dataDir) =>
      check(Shoal.Node.layer({ name: "a", bind: free, http: free, dataDir, lingerMs: 0, spares: 0 }), {
        ...nothing,
        provides: nodeServices,
        use: Effect.andThen(
          isMaster,
          Effect.provide(Prices.use(({ ready }) => ready), Handover.layerMap(Prices, { schema: Schema.Int }))
        )
      })
  ),
  "Node.layerFromEnv": Effect.flatMap(
    dataDir,
    (dataDir) =>
      check(withVariables(Shoal.Node.layerFromEnv, { SHOAL_HTTP: free, SHOAL_DATA_DIR: dataDir, SHOAL_LINGER: "0s" }), {
        ...nothing,
        provides: nodeServices
      })
  ),
  "NodeMember.layer": check(member, { ...nothing, provides: [Membership, Transport] }),
  "NodeMember.layerFromEnv": check(withVariables(NodeMember.layerFromEnv), {
    ...nothing,
    provides: [Membership, Transport]
  }),
  "NodeTransport.layer": check(NodeTransport.layer, { ...nothing, provides: [Transport] }),
  "NodeTransport.layerUdp": check(NodeTransport.layerUdp, { ...nothing, provides: [Transport] }),
  "NodeTransport.layerWith": check(NodeTransport.layerWith({}), { ...nothing, provides: [Transport] }),
  "PeerRpc.layer": check(PeerRpc.layer(), { ...onMember, provides: [PeerNetwork] }),
  "PeerRpc.layerServer": check(
    pingServer,
    {
      needs: [PeerNetwork],
      provides: [],
      source: Layer.provide(PeerRpc.layer(), member)
    }
  ),
  "Roles.layer": check(Shoal.Roles.layer, {
    ...onMember,
    provides: [Roles, ClusterManager, PeerNetwork],
    use: isMaster
  }),
  "Roles.layerWith": check(Shoal.Roles.layerWith({ group: "g" }), {
    ...onMember,
    provides: [Roles, ClusterManager, PeerNetwork]
  }),
  "SharedMap.layer": check(Shoal.SharedMap.layer(Prices, { schema: Schema.Int }), {
    ...onManager,
    provides: [Prices],
    use: Prices.use(({ ready, transact }) =>
      Effect.andThen(ready, expect(transact("a", () => ["stored", Shoal.SharedMap.set(1)]), "stored"))
    )
  }),
  "SharedStores.layerBackingPersistence": check(Shoal.SharedStores.layerBackingPersistence(), {
    ...onManager,
    provides: [Persistence.BackingPersistence]
  }),
  "SharedStores.layerKeyValueStore": check(Shoal.SharedStores.layerKeyValueStore(), {
    ...onManager,
    provides: [KeyValueStore.KeyValueStore],
    use: KeyValueStore.KeyValueStore.use(({ keys, set }) => Effect.andThen(set("a", "1"), expect(keys, ["a"])))
  }),
  "SharedStores.layerPersistence": check(Shoal.SharedStores.layerPersistence(), {
    ...onManager,
    provides: [Persistence.Persistence]
  }),
  "SharedStores.layerRateLimiterStore": check(Shoal.SharedStores.layerRateLimiterStore(), {
    ...onManager,
    provides: [RateLimiter.RateLimiterStore]
  }),
  "KvStore.layer": check(Shoal.KvStore.layer("SESSIONS"), { ...nothing, provides: [KeyValueStore.KeyValueStore] }),
  "Functions.layerApi": check(Shoal.Functions.layerApi(HttpApi.make("none"), Layer.empty), onRouter),
  "Functions.layerRpc": check(Shoal.Functions.layerRpc(Pings, Pings.toLayer({ Ping: () => Effect.void })), onRouter),
  "Functions.layerScheduled": check(Shoal.Functions.layerScheduled(() => Effect.void), {
    needs: [Triggers],
    provides: [],
    source: Layer.succeed(Triggers, new Map())
  }),
  "Functions.layerAs": check(Shoal.Functions.layerAs("a"), {
    needs: [Shoal.Functions.Host],
    provides: [Shoal.Functions.Platform],
    source: functions
  }),
  "Functions.layerWorkflows": check(Shoal.Functions.layerWorkflows("FLOWS"), {
    needs: [Shoal.Functions.Platform],
    provides: [WorkflowEngine.WorkflowEngine],
    source: functions
  }),
  "SqlDatabase.layer": check(Shoal.SqlDatabase.layer("DB"), {
    needs: [Shoal.Functions.Platform],
    provides: [SqlClient.SqlClient],
    source: functions
  }),
  "TestFunctions.layer": check(functions, {
    ...nothing,
    provides: [Testing.TestFunctions.TestFunctions, Shoal.Functions.Platform, Shoal.Functions.Host]
  }),
  "Store.layerMemory": check(Shoal.Store.layerMemory, { ...nothing, provides: [Store] })
}

describe("An exported layer", () => {
  it("has a case in this file", () => {
    const exported = Object.entries({ ...Shoal, ...Deploying, ...Testing }).flatMap(([module, members]) =>
      Object.entries(members).filter(([name, value]) => name.startsWith("layer") || Layer.isLayer(value))
        .map(([name]) => `${module}.${name}`)
    )
    assert.isNotEmpty(exported)
    assert.deepStrictEqual(exported.filter((name) => !(name in cases)), [])
  })

  for (const [name, test] of Object.entries(cases)) it.live(`${name} needs only what it declares`, () => test)
})

describe("A layer above the cluster manager", () => {
  const quiet = Effect.provideService(References.MinimumLogLevel, "None")
  const firstFence = Effect.flip(Leader.run("work", ({ fence }) => Effect.fail(fence)))

  it.live("issues the same fences if a program wraps Roles, or passes on only that service", () =>
    Effect.gen(function*() {
      const wrapped = Layer.effect(Roles, Effect.map(Roles, ({ changes, current }) => ({ changes, current })))
      const alone = Layer.effectContext(Effect.map(Layer.build(Layer.fresh(roles)), Context.pick(Roles)))
      for (const source of [Layer.provideMerge(wrapped, roles), alone]) {
        const fence = yield* Effect.provide(firstFence, Layer.fresh(Layer.provide(Leader.layerNode, source)))
        assert.isAbove(fence, 1e15, "the epoch starts at the current time")
      }
    }).pipe(quiet))

  it.live("leads under roles that a test has copied and replaced", () =>
    Effect.gen(function*() {
      const real = Context.get(yield* Layer.build(Layer.fresh(roles)), Roles)
      const seen = yield* Stream.runHead(Stream.filter(real.changes, ({ role }) => role === "master"))
      const now = Option.getOrThrow(seen)
      const fake = Layer.succeed(Roles, { ...real, current: Effect.succeed(now), changes: Stream.never })
      yield* Effect.provide(firstFence, Layer.provide(Leader.layerNode, fake))
      assert.deepStrictEqual((yield* real.current).reign, now.reign)
    }).pipe(quiet))

  it.live("accepts a mock of Roles", () =>
    Effect.scoped(Layer.build(Layer.provide(Leader.layerNode, Layer.mock(Roles, { changes: Stream.never })))))

  it.live("keeps a program's own Handover and ClusterManager", () =>
    Effect.gen(function*() {
      const own = Handover.Handover.of({ transfer: () => Effect.never, retire: Effect.void })
      const wrapped = Layer.effect(
        ClusterManager,
        Effect.map(ClusterManager, (_) => Object.fromEntries(Object.entries(_)) as never)
      )
      const built = yield* Layer.build(
        Layer.merge(Handover.layer, Handover.layerState(Count, { schema: Schema.Int, initial: 7 })).pipe(
          Layer.provide([wrapped, Layer.succeed(Handover.Handover, own)]),
          Layer.provide(roles),
          Layer.fresh
        )
      )
      assert.strictEqual(Context.get(built, Handover.Handover), own)
    }).pipe(quiet))

  it.live("finds a node's own roles from its Membership alone", () =>
    Effect.gen(function*() {
      const settings = { name: "a", bind: free, http: free, dataDir: yield* dataDir, lingerMs: 0, spares: 0 }
      const node = yield* Layer.build(Shoal.Node.layer(settings))
      const built = yield* Effect.provideContext(
        Layer.build(Shoal.Roles.layer),
        Context.pick(Membership, Transport)(node)
      )
      assert.strictEqual(Context.get(built, Roles), Context.get(node, Roles))
    }).pipe(quiet))
})
