/** The conditions in which members are interrupted: by an outage, a pause, or a restart with a wrong clock. */
import { Clock, Effect, Fiber, Layer, Logger, Schema, Stream } from "effect"
import { Rpc, RpcGroup } from "effect/rpc"
import { TestClock } from "effect/testing"
import { ClusterManager, Membership } from "../../../src/index.ts"
import type { Change } from "../../../src/library/membership/Changes.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import { TestCluster } from "../../../src/testing/index.ts"
import * as Outage from "../outage/Outage.ts"
import * as Releases from "./Releases.ts"
import type { Condition, Run } from "./Trial.ts"

const membership = Membership.Membership

class Work extends RpcGroup.make(Rpc.make("work", { payload: { ms: Schema.Finite } })) {}

const addressOf = (host: number): string => `10.0.0.${host}:${Releases.port}`

const makeCluster = <R>(
  { seed, verbose }: Run,
  layer: (self: TestCluster.Self) => Layer.Layer<R, never, TestCluster.Services>
) =>
  Effect.andThen(
    TestClock.setTime(Date.UTC(2030, 0)),
    Effect.provide(
      TestCluster.make({ seed, seeds: [], layer }),
      Logger.layer(verbose === true ? [Logger.consoleLogFmt] : [])
    )
  )

/** A member that serves `Work` under its own name. */
const worker = ({ releaseOf }: Run) => ({ ip, name }: TestCluster.Self) => {
  const release = releaseOf(name)
  const { PeerRpc } = release
  const server = Layer.provide(PeerRpc.layerServer(name, Work), Work.toLayer({ work: ({ ms }) => Effect.sleep(ms) }))
  const member = Releases.member(release, ip, { name, join: [1, 2].map(addressOf) })
  return Layer.orDie(Layer.provideMerge(Layer.provideMerge(server, PeerRpc.layer()), member))
}

/** Calls `to`, and returns the error's message if that fails. */
const call = (
  { releaseOf }: Run,
  { from, ms, to }: { readonly from: string; readonly to: string; readonly ms: number }
) =>
  Effect.flatMap(releaseOf(from).PeerRpc.client(to, Work), ({ work }) => work({ ms })).pipe(
    Effect.match({ onSuccess: () => undefined, onFailure: ({ message }) => message }),
    Effect.scoped
  )

/** Three of nine members are cut off once, while each of the other six has a call running on its neighbor. In a mixed
 * cluster, those three run the earlier release. */
export const zoneOutage: Condition = Effect.fnUntraced(function*(run, check) {
  const random = Prng.make(run.seed)
  const cluster = yield* makeCluster(run, worker(run))
  const start = (name: string) => Effect.tap(cluster.start(name), TestClock.adjust(Prng.below(random, 500)))
  const healthy = yield* Effect.forEach("xbdfhj".split(""), start)
  const zone = yield* Effect.forEach("ace".split(""), start)
  yield* TestClock.adjust("10 seconds")

  const length = Outage.lengthOf(random)
  const isHealthy = (id: string): boolean => healthy.some(({ name }) => name === id)
  const calls = yield* Effect.forEach(
    healthy,
    Effect.fnUntraced(function*({ fork, name }, index) {
      const onChange = (change: Change): void => {
        if (change._tag !== "Failed") return
        check("accurate", !isHealthy(change.member.id), `${name} reported ${change.member.id} as failed`)
      }
      yield* fork(
        membership.use(({ changes }) => Stream.runForEach(changes, (change) => Effect.sync(() => onChange(change))))
      )

      const to = healthy.at(index - 1)?.name ?? name
      return yield* fork(call(run, { from: name, to, ms: length + 15_000 }))
    })
  )

  yield* cluster.partition(healthy, zone)
  yield* TestClock.adjust(length)
  yield* cluster.heal
  yield* TestClock.adjust("20 seconds")
  for (const error of yield* Fiber.joinAll(calls)) check("calls", error === undefined, `a call failed: ${error}`)
})

/** A member is paused at some point in its first call to a healthy server, for too short a time to be declared dead. */
export const pausedCaller: Condition = Effect.fnUntraced(function*(run, check) {
  const random = Prng.make(run.seed)
  const cluster = yield* makeCluster(run, worker(run))
  yield* cluster.start("a")
  const caller = yield* cluster.start("x")
  yield* TestClock.adjust(5000 + Prng.below(random, 5000))
  // On the slower link, the handshake is still running when the caller's last timer starts.
  const latency = run.seed % 2 === 0 ? 20 : 320
  cluster.net.conditions.latency = [0.9 * latency, latency]

  const calling = yield* caller.fork(call(run, { from: "x", to: "a", ms: 0 }))
  yield* TestClock.adjust(1 + Prng.below(random, 4 * latency))
  yield* caller.pause
  yield* TestClock.adjust(900 + Prng.below(random, 2600))
  yield* caller.resume
  yield* TestClock.adjust("5 seconds")

  const error = yield* Fiber.join(calling)
  check("calls", error === undefined, `the call failed: ${error}`)
})

/** A member is cut off until it becomes master too. The writes that it had sent arrive after the heal, although it has
 * repeated them since. The master that prevails drops those that are queued, if it sees that its tenure has ended. */
export const rivalMaster: Condition = Effect.fnUntraced(function*(run, check) {
  const cluster = yield* makeCluster(run, ({ ip, name }) => {
    const release = run.releaseOf(name)
    const member = Releases.member(release, ip, { name, join: [1, 2].map(addressOf) })
    return Layer.provideMerge(Layer.orDie(release.Roles.layer), member)
  })
  const start = (name: string) => Effect.tap(cluster.start(name), TestClock.adjust("1 second"))
  const master = yield* start("x")
  const majority = [master, ...yield* Effect.forEach(["a", "b"], start)]
  const rival = yield* start("c")
  yield* TestClock.adjust("10 seconds")

  const tenure = master.run(ClusterManager.ClusterManager.use(({ tenure }) => tenure))
  const before = yield* tenure
  yield* cluster.partition(majority, [rival])
  yield* TestClock.adjust(20_000 + Prng.below(Prng.make(run.seed), 5000))
  check("fences", (yield* tenure) === before, "the tenure ended before the master knew of a rival")

  yield* cluster.heal
  yield* TestClock.adjust("40 seconds")
  check("fences", (yield* tenure) !== before, "the tenure continued although another member had been master")
})

const anHourBehind = Layer.effect(
  Clock.Clock,
  Clock.clockWith((clock) => {
    const currentTimeMillisUnsafe = () => clock.currentTimeMillisUnsafe() - 3_600_000
    const currentTimeMillis = Effect.sync(currentTimeMillisUnsafe)
    return Effect.succeed<Clock.Clock>(
      Object.assign(Object.create(clock), { currentTimeMillis, currentTimeMillisUnsafe })
    )
  })
)

/** The oldest member restarts with a slow clock, and its peers find it. Its own seed is down, or it has none. On every
 * third seed, a newcomer joins it first. */
export const slowClock: Condition = Effect.fnUntraced(function*(run, check) {
  let hasRestarted = false
  const ownSeeds = run.seed % 2 === 0 ? [] : ["10.9.9.9:7000"]
  const cluster = yield* makeCluster(run, ({ ip, name }) => {
    const member = Releases.member(run.releaseOf(name), ip, { name, join: name === "x" ? ownSeeds : [addressOf(1)] })
    return hasRestarted && name === "x" ? Layer.provide(member, anHourBehind) : member
  })
  const start = (name: string) => Effect.tap(cluster.start(name), TestClock.adjust("1 second"))
  const first = yield* start("x")
  const others = yield* Effect.forEach(["a", "b"], start)

  const order = membership.use(({ members }) =>
    Effect.map(members, (all) => all.toSorted((a, b) => a.startedAt - b.startedAt).map(({ id }) => id).join())
  )
  const before = yield* first.run(order)
  check("ranks", before === "x,a,b", `the order was ${before} at first`)

  yield* first.kill
  yield* TestClock.adjust(Prng.below(Prng.make(run.seed), 15_000))
  hasRestarted = true
  const restarted = yield* cluster.start("x")
  const hasNewcomer = run.seed % 3 === 0
  if (hasNewcomer) yield* cluster.start("c")
  yield* TestClock.adjust("11 seconds")

  const expected = hasNewcomer ? ["a,b,c,x", "a,b,x,c"] : ["a,b,x"]
  for (const member of [restarted, ...others]) {
    const after = yield* member.run(order)
    check("ranks", expected.includes(after), `${member.name} has the order ${after} after the restart`)
  }
})
