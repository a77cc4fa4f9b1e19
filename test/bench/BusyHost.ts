/** Measures the cluster manager of a master whose host application has 10,000 runnable fibers.
 *
 * Two idle members run in a child process and count their suspicions and master changes. `light` fibers yield after
 * each step, and `heavy` ones run until the scheduler preempts them. `fair` runs the heavy ones on `FairScheduler`.
 * The control is the wait for a consumer on the default scheduler. */
import { Context, Effect, Layer, Logger, Scheduler, Stream } from "effect"
import { fork } from "node:child_process"
import { once } from "node:events"
import process from "node:process"
import { FairScheduler, Mailbox, Membership, NodeMember, Roles, Transport } from "../../src/index.ts"
import * as RunningManager from "../../src/library/cluster/RunningManager.ts"
import { median, type Row, row } from "./Row.ts"

const fibers = 10_000
const duration = "20 seconds"

const start = (name: string, join: ReadonlyArray<string>) =>
  Layer.build(Layer.fresh(Layer.provideMerge(Roles.layer, NodeMember.layer({ name, bind: "127.0.0.1:0", join }))))

// `runFork` starts a fiber at once, so without the first yield, starting all of them would be one synchronous call.
const heavy = Effect.andThen(Effect.yieldNow, Effect.forever(Effect.void, { disableYield: true }))

const loads = {
  light: Effect.forever(Effect.void),
  heavy,
  fair: Effect.provideService(heavy, Scheduler.Scheduler, FairScheduler.scheduler)
}

const startAll = (load: Effect.Effect<never>) => Array.from({ length: fibers }, () => Effect.runFork(load))

class Control extends Context.Service<Control, Mailbox.Mailbox<Mailbox.Reply<number>>>()("Control") {}

const control = Mailbox.layer(
  Control,
  Effect.succeed((reply: Mailbox.Reply<number>) => Effect.sync(() => reply(Effect.succeed(performance.now()))))
)

/** Sends a request from a timer every 10 ms, and records how long each waited. */
const sample = <E>(received: Effect.Effect<number, E>, waits: Array<number>) =>
  Effect.forkScoped(Effect.forever(
    Effect.gen(function*() {
      yield* Effect.sleep("10 millis")
      const sent = performance.now()
      waits.push((yield* received) - sent)
    }),
    { disableYield: true }
  ))

const measure = Effect.fnUntraced(function*(name: keyof typeof loads) {
  const context = yield* start("a", [])
  const membership = Context.get(context, Membership.Membership)
  const seed = Transport.formatAddress((yield* membership.self).address)
  const peers = yield* Effect.acquireRelease(
    Effect.sync(() => fork(import.meta.filename, [seed])),
    (child) => Effect.sync(() => child.kill("SIGKILL"))
  )
  yield* Effect.promise(() => once(peers, "message"))
  const { ask } = Context.get(yield* Layer.build(Layer.fresh(control)), Control)
  const { read } = (yield* Effect.provideContext(RunningManager.get, context)).actor
  const waits: Array<number> = []
  const controls: Array<number> = []
  yield* Effect.scoped(Effect.gen(function*() {
    yield* sample(read(() => performance.now()), waits)
    yield* sample(ask<number>((reply) => reply), controls)
    yield* Effect.yieldNow
    // Plain loops, because a fiber that started and stopped the others would itself wait for a turn again and again.
    yield* Effect.acquireRelease(
      Effect.sync(() => startAll(loads[name])),
      (running) => Effect.sync(() => running.forEach((fiber) => fiber.interruptUnsafe()))
    )
    yield* Effect.sleep(duration)
  }))
  peers.send("report")
  const [seen] = yield* Effect.promise(() => once(peers, "message"))
  const { suspicionsRaised } = yield* membership.statistics
  return [
    row(`busy-host.${name}.mailbox-wait`, "ms", waits, { name: "the host's scheduler", p50: median(controls) }),
    row(`busy-host.${name}.suspicions`, "suspicions", [seen.suspicions + suspicionsRaised]),
    row(`busy-host.${name}.master-changes`, "changes", [seen.changes])
  ]
}, Effect.scoped)

const quiet = Effect.provide(Logger.layer([]))

export const run = (): Promise<ReadonlyArray<Row>> =>
  Effect.runPromise(
    quiet(Effect.map(Effect.all([measure("light"), measure("heavy"), measure("fair")]), (rows) => rows.flat()))
  )

if (import.meta.main) {
  await Effect.runPromise(quiet(Effect.scoped(Effect.gen(function*() {
    const members = yield* Effect.forEach(["b", "c"], (name) => start(name, process.argv.slice(2)))
    yield* Effect.sleep("2 seconds")
    const epochs = new Set<number | undefined>()
    for (const member of members) {
      const { changes } = Context.get(member, Roles.Roles)
      yield* Effect.forkScoped(Stream.runForEach(changes, ({ reign }) => Effect.sync(() => epochs.add(reign?.epoch))))
    }
    process.send?.("ready")
    yield* Effect.promise(() => once(process, "message"))
    const statistics = yield* Effect.forEach(members, (member) => Context.get(member, Membership.Membership).statistics)
    const suspicions = statistics.reduce((sum, { suspicionsRaised }) => sum + suspicionsRaised, 0)
    process.send?.({ suspicions, changes: epochs.size - 1 })
    yield* Effect.promise(() => once(process, "disconnect"))
  }))))
}
