/** Runs your layers on a simulated cluster inside `it.effect`, driven by `TestClock`.
 *
 * Tests can start, kill, pause and partition members, and inspect each member's view. Runs are deterministic for a
 * given seed (M7). A member that waits on real I/O or timers fails with `MemberStalled`. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import { ClusterManager } from "../library/cluster/ClusterManager.ts"
import * as NodeMetadata from "../library/cluster/NodeMetadata.ts"
import { Store } from "../library/cluster/Store.ts"
import * as MemberCore from "../library/member/MemberCore.ts"
import type * as Config from "../library/membership/Config.ts"
import type * as TagOptions from "../library/peers/TagOptions.ts"
import type { Status } from "../library/swim/Member.ts"
import { type Conditions, SimNet } from "./SimNet.ts"
import {
  type Limit,
  Machine,
  type MemberStalled,
  type Self,
  type Services,
  type Start,
  type TestMember
} from "./TestMember.ts"
import * as TestNode from "./TestNode.ts"
import * as TestTime from "./TestTime.ts"

export { type Limit, MemberNotRunning, MemberStalled, type Self, type Services, type TestMember } from "./TestMember.ts"
export type { Services as NodeServices } from "./TestNode.ts"

interface Common {
  /** The random seed. Defaults to 1. */
  readonly seed?: number | undefined
  /** The names of the members that every member joins through. Use the same seeds as in production, because restarts
   * behave differently with fewer of them. By default, a member joins through the first three other members. */
  readonly seeds?: ReadonlyArray<string> | undefined
  /** Initial latency, loss, duplication and MTU. Change them later through `net.conditions`. */
  readonly network?: Partial<Conditions> | undefined
  /** Membership settings, or a function that returns them for each member. */
  readonly membership?: Partial<Config.Options> | ((self: Self) => Partial<Config.Options>) | undefined
  /** Tags for every member, or a function that returns them for each member. Default: none. */
  readonly tags?: TagOptions.Given | ((self: Self) => TagOptions.Given) | undefined
}

/** Options for a simulated cluster. */
export interface Options<R, E, RIn> extends Common {
  /** The layer that each member runs, or a function that returns the layer. It is rebuilt each time a member starts. If
   * the layer requires services other than `Services`, the test must provide them, and all members share them. */
  readonly layer: Layer.Layer<R, E, RIn> | ((self: Self) => Layer.Layer<R, E, RIn>)
}

/** Member statuses as seen by each running member, indexed as `views[observer][subject]`. */
export type Views = Readonly<Record<string, Readonly<Record<string, Status>>>>

/** A simulated cluster. */
export interface TestCluster<R, E> {
  /** Starts a member and waits for its layer to build. Reusing a name restarts that member. If the member is still
   * running, it is killed first. */
  readonly start: (name: string, options?: Limit) => Effect.Effect<TestMember<R>, E | MemberStalled>
  /** Starts several members in sequence. */
  readonly startAll: <const Names extends ReadonlyArray<string>>(
    names: Names
  ) => Effect.Effect<{ readonly [K in keyof Names]: TestMember<R> }, E | MemberStalled>
  /** Each running member's view of the cluster. */
  readonly views: Effect.Effect<Views>
  /** Blocks traffic between two members in one direction only. */
  readonly cut: (from: Self, to: Self) => Effect.Effect<void>
  /** Splits the members into groups that cannot reach each other. */
  readonly partition: (...groups: ReadonlyArray<ReadonlyArray<Self>>) => Effect.Effect<void>
  /** Restores all cut links and heals all partitions. */
  readonly heal: Effect.Effect<void>
  /** The underlying network, for finer control. */
  readonly net: SimNet
}

/** Creates an empty cluster. Closing the scope shuts down any members that are still running.
 *
 * @example
 * const test = Effect.gen(function*() {
 *   const cluster = yield* TestCluster.make({ layer: Layer.empty, seeds: ["a"] })
 *   const [a, b] = yield* cluster.startAll(["a", "b"])
 *   yield* cluster.partition([a], [b])
 *   yield* TestClock.adjust("1 minute")
 * })
 * await Effect.runPromise(test.pipe(Effect.scoped, Effect.provide(TestClock.layer()))) */
export const make = <R, E, RIn>(
  options: Options<R, E, RIn>
): Effect.Effect<TestCluster<R, E>, never, Scope.Scope | Exclude<RIn, Services>> =>
  assemble(options, (start) => Layer.provideMerge(layerOf(options, start), memberOf(options, start)))

/** Like `make`, but members also elect a master and provide `ClusterManager`, `Roles`, `Handover` and `PeerNetwork`.
 * Their stored state survives restarts. They cannot run functions, which need real threads and processes. */
export const makeNodes = <R, E, RIn>(
  options: Options<R, E, RIn>
): Effect.Effect<
  TestCluster<R | TestNode.Services, E>,
  never,
  Scope.Scope | Exclude<RIn, Services | TestNode.Services>
> =>
  assemble(options, (start) => {
    const node = Layer.provide(TestNode.layer(start.seeds.length > 0), Layer.succeed(Store, start.store))
    const retire = Layer.effectDiscard(
      Effect.flatMap(
        ClusterManager,
        ({ retire }) => Effect.addFinalizer(() => start.isStopping() ? retire : Effect.void)
      )
    )
    const member = memberOf(options, start, TestNode.metadata(start.ip))
    return Layer.provideMerge(layerOf(options, start), Layer.provideMerge(Layer.provideMerge(retire, node), member))
  })

const layerOf = <R, E, RIn>({ layer }: Options<R, E, RIn>, { ip, name }: Self): Layer.Layer<R, E, RIn> =>
  typeof layer === "function" ? layer({ name, ip }) : layer

const port = 7946

const memberOf = (
  { membership, tags }: Common,
  { ip, isStopping, name, seeds, transport }: Start,
  node?: Uint8Array
): Layer.Layer<Services> => {
  const given = typeof tags === "function" ? tags({ name, ip }) : tags
  const tagged = given && Result.getOrThrow(MemberCore.toMetadata(given, undefined))
  const member = MemberCore.layer({
    name,
    bind: `${ip}:${port}`,
    join: seeds.map((seed) => `${seed.ip}:${port}`),
    metadata: node && tagged ? NodeMetadata.merge(node, tagged) : node ?? tagged,
    ...(typeof membership === "function" ? membership({ name, ip }) : membership)
  }, isStopping)
  return Layer.provideMerge(Layer.orDie(member), transport) // only fails on invalid test settings
}

const assemble = Effect.fnUntraced(function*<R, E, Outside>(
  options: Common,
  layer: (start: Start) => Layer.Layer<R | Services, E, Outside>
): Effect.fn.Return<TestCluster<R, E>, never, Scope.Scope | Outside> {
  const time = yield* TestTime.make(options.seed ?? 1)
  const net = new SimNet(time.world, options.network)
  const stage = { time, net, layer, context: yield* Effect.context<Outside>() }
  const machines = new Map<string, Machine<R, E, Outside>>()
  const running = () => Array.from(machines.values()).filter((machine) => machine.running)
  yield* Effect.addFinalizer(() => Effect.forEach(running(), ({ close }) => Effect.ignore(close), { discard: true }))
  const machineOf = (name: string) => {
    const machine = machines.get(name) ?? new Machine({ name, ip: addressOf(machines.size + 1) }, stage)
    machines.set(name, machine)
    return machine
  }
  const seeds = options.seeds?.map(machineOf)
  const start: TestCluster<R, E>["start"] = (name, { limit } = {}) =>
    Effect.suspend(() => {
      // Tests without `seeds` do not expect a new cluster's state to wait for a previous cluster.
      const mayHaveRestarted = seeds !== undefined || machines.has(name)
      const machine = machineOf(name)
      const others = Array.from(machines.values()).filter((other) => other !== machine)
      return Effect.as(machine.start(seeds ?? others.slice(0, maxSeeds), { limit, mayHaveRestarted }), machine)
    })
  const change = (how: () => void) =>
    Effect.sync(() => {
      time.turn()
      how()
    })
  return {
    net,
    start,
    startAll: (names) => Effect.forEach(names, (name) => start(name)) as never,
    views: Effect.suspend(() => viewsOf(running())),
    cut: (from, to) => change(() => net.cut(from.ip, to.ip)),
    partition: (...groups) => change(() => net.partition(...groups.map((group) => group.map(({ ip }) => ip)))),
    heal: change(() => net.heal())
  }
})

const maxSeeds = 3

const addressOf = (host: number): string => `10.${host >> 16}.${(host >> 8) & 255}.${host & 255}`

const viewsOf = <R, E, Outside>(machines: ReadonlyArray<Machine<R, E, Outside>>): Effect.Effect<Views> =>
  Effect.forEach(
    machines,
    ({ members, name }) =>
      Effect.map(members, (all) => [name, Object.fromEntries(all.map(({ id, status }) => [id, status]))] as const)
  ).pipe(
    Effect.orDie,
    Effect.map(Object.fromEntries)
  )
