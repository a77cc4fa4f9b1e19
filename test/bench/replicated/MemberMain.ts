/** One member of the tiers benchmark. It runs the parent's commands and answers each with a message. */
import { Context, Effect, Fiber, Layer, Logger, ManagedRuntime, Option, Schema, Stream } from "effect"
import { constants, monitorEventLoopDelay, PerformanceObserver } from "node:perf_hooks"
import process from "node:process"
import { Handover, Member, Membership, NodeMember, Roles } from "../../../src/index.ts"
import * as RunningManager from "../../../src/library/cluster/RunningManager.ts"

/** Each value is the time of its write. */
class Times extends Context.Service<Times, Handover.SharedMap<number>>()("Times") {}

const [name = "", ...join] = process.argv.slice(2)
const { BIND: bind = "127.0.0.1:0", RELEASE: release } = process.env
const runtime = ManagedRuntime.make(
  Layer.merge(Handover.layerMap(Times, { schema: Schema.Finite }), Handover.layer).pipe(
    Layer.provideMerge(Roles.layer),
    Layer.provideMerge(NodeMember.layer({ name, bind, join, release, allowUnencrypted: true })),
    Layer.provideMerge(Logger.layer([]))
  )
)
const now = () => performance.timeOrigin + performance.now()
const role = Roles.Roles.use(({ current }) => Effect.map(current, ({ role }) => role))

/** Counts the reads that other members send to this one. */
const countReads = Effect.map(RunningManager.get, ({ actor }) => {
  const state = actor.parts.get("Times[]")?.state
  const served = { asMaster: 0, asReplica: 0 }
  const { get } = state ?? {}
  Object.assign(state ?? {}, {
    get: (
      key: string,
      others?: ReadonlyArray<string>
    ) => {
      served[actor.peek(({ role }) => role === "master" ? "asMaster" : "asReplica")]++
      return get?.(key, others)
    }
  })
  return served
})

/** Tracks the most CPU time between two turns of the event loop. Unlike wall time, it excludes other processes.
 * `stepMs` leaves out the turns in which V8 collected the whole heap. */
const watchLoop = () => {
  const cpu = () => Object.values(process.threadCpuUsage()).reduce((sum, part) => sum + part) / 1000
  const wall = monitorEventLoopDelay({ resolution: 2 })
  const [turns, collections] = [new Array<{ from: number; to: number; ms: number }>(), new Array<number>()]
  const observer = new PerformanceObserver((list) => {
    const major = list.getEntries().filter((entry) => Object(entry).detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR)
    collections.push(...major.map(({ startTime }) => startTime))
  })
  let [last, from] = [cpu(), performance.now()]
  const timer = setInterval(() => {
    const [ms, to] = [cpu() - last, performance.now()]
    if (ms > 5) turns.push({ from, to, ms })
    ;[last, from] = [last + ms, to]
  }, 2)
  observer.observe({ type: "gc" })
  wall.enable()
  return () => {
    clearInterval(timer)
    observer.disconnect()
    const steps = turns.filter(({ from, to }) => !collections.some((at) => from <= at && at <= to))
    const [cpuMs = 0, stepMs = 0] = [turns, steps].map((some) => Math.max(0, ...some.map(({ ms }) => ms)))
    return { cpuMs, stepMs, wallMs: wall.max / 1e6 }
  }
}

let stopWatching: ReturnType<typeof watchLoop> | undefined
const keyOf = (key: number, length: number) => `key-${key}`.padEnd(length, ".")

const commands = {
  ready: () => Times.use(({ ready }) => ready),
  watch: () => Effect.sync(() => void (stopWatching = watchLoop())),
  longestBlock: () => Effect.sync(() => stopWatching?.()),
  /** Counts the entries through a stream, which works on any member. */
  count: () =>
    Times.use(({ entries }) =>
      entries.pipe(
        Stream.takeUntil(({ _tag }) => _tag === "Synced"),
        Stream.runFold(() => 0, (count, { _tag }) => _tag === "Reset" ? 0 : count + Number(_tag === "Set"))
      )
    ),
  address: () =>
    Membership.Membership.use(({ self }) => Effect.map(self, ({ address }) => `${address.host}:${address.port}`)),
  role: () => role,
  /** Closes the layers, and returns the longest block. It runs outside the runtime. */
  stop: (): Effect.Effect<ReturnType<NonNullable<typeof stopWatching>>> => Effect.never,
  fill: ({ keys, length = 0 }: { keys: number; length?: number }) =>
    Effect.gen(function*() {
      const { modify } = yield* Times
      for (let key = 0; key < keys; key++) {
        yield* modify(keyOf(key, length), () => [undefined, Option.some(0)])
        if (key % 500 === 0) yield* Effect.sleep(10)
      }
    }),
  size: () => Times.use(({ copy }) => Effect.map(copy, (copy) => Option.getOrUndefined(copy)?.size ?? 0)),
  transfer: (to: string) =>
    Handover.Handover.use(({ transfer }) => Effect.map(transfer(Member.id(to)), ({ closedMs }) => closedMs)),
  /** Writes `rate` keys per second from `first` on, and reads as many from a hot set. No key is written twice. */
  load: ({ first, rate, seconds }: { first: number; rate: number; seconds: number }) =>
    Effect.gen(function*() {
      const { changes, get, set } = yield* Times
      const [served, began, stopWatching] = [yield* countReads, now(), watchLoop()]
      const [lags, acknowledged] = [[] as Array<number>, [] as Array<readonly [string, number]>]
      yield* Effect.forkScoped(
        Stream.runForEach(
          changes,
          (change) => Effect.sync(() => change._tag === "Set" && lags.push(now() - change.value))
        )
      )
      const calls: Array<Fiber.Fiber<unknown, Error>> = []
      while (now() < began + seconds * 1000) {
        while (calls.length < rate * (now() - began) / 1000) {
          const [key, at] = [`key-${first + calls.length}`, now()]
          const write = Effect.map(set(key, at), () => acknowledged.push([key, at]))
          calls.push(yield* Effect.forkScoped(Effect.andThen(write, get(`key-${calls.length % 500}`))))
        }
        yield* Effect.sleep(10)
      }
      const failed = (yield* Fiber.awaitAll(calls)).filter(({ _tag }) => _tag === "Failure").length
      yield* Effect.sleep(500)
      return { lags, acknowledged, failed, served, loop: stopWatching() }
    }).pipe(Effect.scoped),
  countLost: (written: ReadonlyArray<readonly [string, number]>) =>
    Times.use(({ copy }) =>
      Effect.map(copy, (copy) => written.filter(([key, at]) => Option.getOrThrow(copy).get(key) !== at).length)
    )
}

export type Commands = typeof commands

process.on("disconnect", () => process.exit(0))
process.on("message", ({ argument, command, id }: { id: number; command: keyof Commands; argument: never }) => {
  const stop = () => runtime.dispose().then(() => stopWatching?.())
  const running = command === "stop" ? stop() : runtime.runPromise<unknown, Error>(commands[command](argument))
  running.then(
    (result) => process.send?.({ id, result }),
    (error) => process.send?.({ id, error: String(error) })
  )
})
process.send?.({ id: 0 })
