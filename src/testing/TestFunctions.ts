/** Runs functions in the test's process and in virtual time, with their store, jobs and schedules. It opens no socket.
 *
 * Use `layer` with `TestClock`, or `start` without Effect. Jobs run only while the time advances, or during `settle`. */
import * as Clock from "effect/Clock"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Context from "effect/Context"
import * as DateTime from "effect/DateTime"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Tracer from "effect/Tracer"
import * as SystemError from "../os/SystemError.ts"
import { DefaultServer } from "../sdk/DefaultServer.ts"
import { Host, Platform } from "../sdk/effect/Platform.ts"
import type { Enqueue } from "../sdk/Handler.ts"
import type { Transactional } from "../sdk/kv/Namespace.ts"
import type { Database } from "../sdk/sql/Database.ts"
import * as ClockLink from "./functions/ClockLink.ts"
import { MemoryNode } from "./functions/MemoryNode.ts"
import type { FailedStep, JobRecord, LogLine, Options, Source, StepFault, StoreFault } from "./functions/Records.ts"
import { isTestClock } from "./TestTime.ts"

export type {
  Definition,
  FailedStep,
  JobRecord,
  LogLine,
  Options,
  Source,
  StepFault,
  StoreFault
} from "./functions/Records.ts"

/** A function's settings are invalid, or its code failed to load or start. Nothing is left running. */
export class StartError extends Schema.TaggedError<StartError>()("StartError", {
  message: Schema.String,
  cause: Schema.Defect()
}) {}

/** The functions of one test. */
export interface Harness {
  /** Calls a function. `path` starts with its name, as in `shop/orders?page=2`. With `bundle`, it may be a URL on one
   * of the functions' domains. If the function sleeps, the time advances until it responds or times out. Redirects are
   * not followed, except with `bundle` and `redirect: "follow"`. */
  readonly fetch: (path: string, init?: RequestInit) => Promise<Response>
  /** The same as `context.enqueue`. */
  readonly enqueue: Enqueue
  /** Opens a binding, or a namespace such as `shop/ORDERS`. */
  readonly kv: (name: string) => Transactional
  /** Opens a binding under `"sql"`, or a database such as `shop/sql.DB`. It has had its migrations. */
  readonly sql: (name: string) => Database
  /** Returns the virtual time, in milliseconds since the Unix epoch. */
  readonly now: () => number
  /** Runs everything that is due within a duration, such as `"3 days"` or a number of milliseconds. Rejects if jobs
   * enqueue each other without end. With `schedules: false`, no schedule runs meanwhile. */
  readonly advance: (duration: Duration.Input, options?: { readonly schedules?: boolean }) => Promise<void>
  /** Runs everything that is due now. */
  readonly settle: () => Promise<void>
  /** Lists the jobs and scheduled runs that have the given fields, oldest first. */
  readonly jobs: (filter?: Partial<JobRecord>) => Array<JobRecord>
  /** Lists the log entries that have the given fields, oldest first. */
  readonly logs: (filter?: Partial<LogLine>) => Array<LogLine>
  /** Runs a finished job again with the same ID, as a cluster can after a crash. */
  readonly redeliver: (id: string) => Promise<void>
  /** Makes the functions' key-value operations and SQL requests fail. */
  readonly failStore: (fault?: StoreFault) => void
  /** Makes the functions' Nth write, commit or `enqueue` from now on fail as `unavailable`, and by default all later ones. */
  readonly failStep: (step: number, fault?: StepFault) => FailedStep
  /** Ends `failStore` and `failStep`. */
  readonly restoreStore: () => void
  /** Replaces a function's instance, and optionally its code. Its running calls fail, and its data and jobs stay. */
  readonly restart: (name: string, handler?: object) => Promise<void>
  /** Stops the functions. Rejects if a finalizer fails or outlasts the shutdown grace, or if a bundled function has tried
   * to reach a real server. */
  readonly close: () => Promise<void>
  readonly [Symbol.asyncDispose]: () => Promise<void>
}

/** The methods of `Harness`, as effects. For time, data and jobs, use `TestClock`, `KvNamespace` and `Job`. */
export class TestFunctions extends Context.Service<TestFunctions, {
  readonly fetch: (path: string, init?: RequestInit) => Effect.Effect<Response>
  readonly settle: Effect.Effect<void>
  readonly jobs: (filter?: Partial<JobRecord>) => Effect.Effect<Array<JobRecord>>
  readonly logs: (filter?: Partial<LogLine>) => Effect.Effect<Array<LogLine>>
  readonly redeliver: (id: string) => Effect.Effect<void>
  readonly failStore: (fault?: StoreFault) => Effect.Effect<void>
  readonly restoreStore: Effect.Effect<void>
  readonly restart: (name: string, handler?: object) => Effect.Effect<void, StartError>
}>()("shoal/testing/TestFunctions") {}

const StepFaults = Context.Reference<Harness["failStep"] | undefined>("shoal/testing/StepFaults", {
  defaultValue: () => undefined
})

/** The `failStep` of `Harness`, as an effect. It needs the functions of `layer`. */
export const failStep = (step: number, fault?: StepFault): Effect.Effect<FailedStep, never, TestFunctions> =>
  StepFaults.use((fail) =>
    fail === undefined
      ? Effect.die(new Error("TestFunctions.failStep needs TestFunctions.layer"))
      : Effect.sync(() => fail(step, fault))
  )

const toStartError = (cause: unknown): StartError => new StartError({ message: SystemError.messageOf(cause), cause })

const toMillis = (time: DateTime.DateTime.Input): number => DateTime.toEpochMillis(DateTime.makeUnsafe(time))

const select = <A extends object>(all: ReadonlyArray<A>, filter: Partial<A> = {}): Array<A> =>
  all.filter((each) => Object.entries(filter).every(([field, value]) => Reflect.get(each, field) === value))

/** A test that looks for dead jobs does not mean the cancelled ones. */
const isListed = ({ isCancelled }: JobRecord, filter: Partial<JobRecord>): boolean =>
  isCancelled === filter.isCancelled || filter.id !== undefined

const toHarness = (node: MemoryNode): Harness => {
  const { gateway: { queue }, store, timeline } = node
  const { enqueue, kv, server, sql } = node.platformOf()
  return {
    enqueue,
    kv,
    sql,
    now: timeline.now,
    fetch: (path, init) => {
      const url = node.gateway.serves(path) ? path : `${server}/function/${path.replace(/^\/(?:function\/)?/, "")}`
      // The options may be a `Request`, whose fields cannot be spread.
      return node.fetch(url, init?.redirect === undefined ? { ...init, redirect: "manual" } : init)
    },
    advance: async (duration, { schedules = true } = {}) => {
      const ms = Duration.toMillis(Duration.fromInputUnsafe(duration))
      return schedules ? timeline.advance(ms) : node.advanceUnscheduled(ms)
    },
    settle: () => timeline.advance(0),
    jobs: (filter = {}) => select(queue.list(), filter).filter((job) => isListed(job, filter)),
    logs: (filter) => select(node.logs, filter),
    redeliver: async (id) => {
      queue.redeliver(id)
      await timeline.advance(0)
    },
    failStore: (fault = {}) => store.fail(fault),
    failStep: (step, fault = {}) => store.steps.fail(step, fault),
    restoreStore: () => {
      store.fault = undefined
      store.steps.restore()
    },
    restart: (name, handler) => node.restart(name, handler),
    close: () => node.close(),
    [Symbol.asyncDispose]: () => node.close()
  }
}

const toService = (harness: Harness): TestFunctions["Service"] => ({
  fetch: (path, init) => Effect.promise((signal) => harness.fetch(path, { signal, ...init })),
  settle: Effect.promise(harness.settle),
  jobs: (filter) => Effect.sync(() => harness.jobs(filter)),
  logs: (filter) => Effect.sync(() => harness.logs(filter)),
  redeliver: (id) => Effect.promise(() => harness.redeliver(id)),
  failStore: (fault) => Effect.sync(() => harness.failStore(fault)),
  restoreStore: Effect.sync(harness.restoreStore),
  restart: (name, handler) => Effect.tryPromise({ try: () => harness.restart(name, handler), catch: toStartError })
})

/** Starts functions for a test that does not use Effect. Rejects with `StartError`.
 *
 * @example
 * const functions = await TestFunctions.start({ hello: { handler: () => new Response("Hello") } })
 * const response = await functions.fetch("hello")
 * await functions.close() */
export const start = async (source: Source, options: Options = {}): Promise<Harness> => {
  try {
    const setup = { now: toMillis(options.now ?? "2030-01-01T00:00:00Z"), services: Context.empty() }
    return toHarness(await MemoryNode.start(source, options, setup))
  } catch (cause) {
    throw toStartError(cause)
  }
}

/** Runs functions under `TestClock`. In the test, `Functions.client`, `Job`, `KvNamespace` and `KvStore` reach them.
 * Effect functions inherit the test's tracer.
 *
 * @example
 * const handler = Functions.run(Functions.layerScheduled(() => Effect.log("tick")))
 * const Ticker = TestFunctions.layer({ ticker: { handler, schedule: "0 * * * *" } }) */
export const layer = (
  source: Source,
  options: Options = {}
): Layer.Layer<Host | Platform | TestFunctions, StartError> =>
  Layer.effectContext(Effect.gen(function*() {
    const clock = yield* Clock.Clock
    if (!isTestClock(clock)) {
      return yield* toStartError(new Error("TestFunctions.layer needs the TestClock: use it.effect, not it.live"))
    }
    if (options.now !== undefined) yield* clock.setTime(toMillis(options.now))

    const original = { ...clock }
    const context = yield* Effect.context()
    const tracer = yield* Tracer.Tracer
    const setup = {
      now: clock.currentTimeMillisUnsafe(),
      onMove: (time: number) => Effect.runPromiseWith(context)(original.setTime(time)),
      // As on a node, a call has no tracer by default, so that a client can have its own.
      services: tracer === Tracer.nativeTracer ? Context.empty() : Context.make(Tracer.Tracer, tracer)
    }
    const node = yield* Effect.acquireRelease(
      Effect.tryPromise({ try: () => MemoryNode.start(source, options, setup), catch: toStartError }),
      (started) => Effect.promise(() => started.close())
    )
    yield* ClockLink.attach(clock, original, node)

    const platform = node.platformOf()
    // The developer's shell may name a real cluster.
    const variables = ConfigProvider.fromEnv({ env: { SHOAL_SERVER: platform.server } })
    const harness = toHarness(node)
    return Context.make(TestFunctions, toService(harness)).pipe(
      Context.add(StepFaults, harness.failStep),
      Context.add(Platform, platform),
      Context.add(Host, { platformOf: (name) => node.platformOf(name) }),
      Context.add(DefaultServer, platform.server),
      Context.add(FetchHttpClient.Fetch, node.fetch),
      Context.add(ConfigProvider.ConfigProvider, ConfigProvider.orElse(variables, yield* ConfigProvider.ConfigProvider))
    )
  }))
