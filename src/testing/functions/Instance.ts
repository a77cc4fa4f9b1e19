/** Runs one function in the test's process, with the executor's own handler detection, adapters and context. */
import * as Clock from "effect/Clock"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Scheduler from "effect/Scheduler"
import { AsyncResource } from "node:async_hooks"
import { getEventListeners, setMaxListeners } from "node:events"
import { devNull } from "node:os"
import * as Lifecycle from "../../contract/Lifecycle.ts"
import type * as Executor from "../../contract/protocol/Executor.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as Bindings from "../../runtime/executor/guest/Bindings.ts"
import { Call } from "../../runtime/executor/guest/Call.ts"
import * as DetachedCall from "../../runtime/executor/guest/DetachedCall.ts"
import * as Disposal from "../../runtime/executor/guest/Disposal.ts"
import * as FunctionScope from "../../runtime/executor/guest/FunctionScope.ts"
import * as Handler from "../../runtime/executor/guest/Handler.ts"
import * as HandlerDetection from "../../runtime/executor/guest/HandlerDetection.ts"
import { simulatedPort } from "../../runtime/executor/guest/ListenInterceptor.ts"
import * as LogCapture from "../../runtime/executor/guest/LogCapture.ts"
import * as ScheduledHandler from "../../runtime/executor/guest/ScheduledHandler.ts"
import * as StackTraces from "../../runtime/executor/StackTraces.ts"
import * as Lifetime from "../../runtime/gateway/dispatch/Lifetime.ts"
import type { InlineRuns, Runner } from "../../runtime/gateway/kv/InlineRuns.ts"
import * as App from "../../sdk/effect/App.ts"
import * as Files from "../../sdk/effect/Files.ts"
import * as Watch from "../../sdk/kv/Watch.ts"
import { Realm } from "./bundle/Realm.ts"
import * as Globals from "./Globals.ts"
import { MemoryCall } from "./MemoryCall.ts"
import type { MemoryStore } from "./MemoryStore.ts"
import type { LogLine } from "./Records.ts"
import type { Timeline } from "./Timeline.ts"
import type { Version } from "./Versions.ts"
import { VirtualTimer } from "./VirtualTimer.ts"

export interface Host extends Pick<Globals.Ambient, "checkSocket" | "fetch" | "send"> {
  readonly server: string
  readonly timeline: Timeline
  readonly store: MemoryStore
  readonly inlineRuns: InlineRuns
  readonly record: (line: LogLine) => void
  /** The test's services that Effect functions inherit. */
  readonly services: Context.Context<never>
}

const stalled =
  "has neither finished nor slept, so virtual time is moving on. If it waits for real I/O, raise `patience`"

export class Instance implements Globals.Ambient {
  readonly version: Version
  readonly timeline: Timeline
  readonly timers: Set<VirtualTimer> = new Set()
  readonly env: Record<string, string>
  readonly fetch: typeof fetch
  readonly send: typeof fetch
  readonly checkSocket: Host["checkSocket"]
  realm: Realm | undefined
  readonly #host: Host
  readonly #scope: FunctionScope.Scope = { id: 0, locals: new Map(), resources: { addClient: () => {} } }
  readonly #calls = new Set<MemoryCall>()
  /** Each ends a detached call, as a crash would. */
  readonly #detached = new Set<() => void>()
  readonly #runner: Runner
  readonly #disposers: Array<() => unknown> = []
  readonly #drain = new AbortController()
  #handler: Promise<Handler.Handler> | undefined

  constructor(host: Host, version: Version) {
    const bindings = KvNames.byBinding(version)
    setMaxListeners(0, this.#drain.signal)
    this.#host = host
    this.#runner = host.inlineRuns.open(version, () => !this.#drain.signal.aborted)
    this.version = version
    this.timeline = host.timeline
    this.fetch = host.fetch
    this.send = host.send
    this.checkSocket = host.checkSocket
    this.env = { SHOAL_SERVER: host.server, ...bindings.size > 0 && KvNames.toVariables(bindings), ...version.env }
  }

  readonly log = (
    level: LogLine["level"],
    text: string,
    callId = LogCapture.currentCall.getStore()?.head.callId
  ): void => this.#host.record({ at: this.timeline.now(), function: this.version.name, callId, level, text })

  start(): Promise<Handler.Handler> {
    return this.#handler ??= this.#within("its start", Lifecycle.startupMs(this.version.options), () => this.#load())
      .catch((cause: unknown) => {
        this.#handler = undefined
        const text = this.#enter("its start", () => StackTraces.describe(cause))
        throw new Error(`${this.version.name} failed to start: ${text}`, { cause })
      })
  }

  call(head: Omit<Executor.CallHead, "timeoutMs">, body: Uint8Array): MemoryCall {
    const rules = Lifetime.rulesOf(this.version, false)
    const onError = (message: string): void => this.log("error", message, head.callId)
    const sent: MemoryCall = new MemoryCall({
      world: this.timeline.world,
      rules,
      onError,
      onEnd: () => this.#calls.delete(sent)
    })
    this.#calls.add(sent)

    const { stream } = sent
    const run = (handler: Handler.Handler): void => {
      void sent.reply.then(this.timeline.hold("parts"))
      const call = new Call(stream, { ...head, timeoutMs: rules.timeoutMs, hasBody: body.length > 0 })
      stream.onCancel &&= AsyncResource.bind(stream.onCancel)
      this.#followTasks(call)
      Handler.start(handler, call)
      if (body.length > 0) stream.onData?.(body)
      stream.onEnd?.(new Uint8Array())
    }
    this.start().then(
      (handler) => this.#enter(`the call ${head.callId}`, () => run(handler)),
      ({ message }: Error) => stream.error("start-failed", message)
    )
    return sent
  }

  /** Ends the watches, fails the calls that are running, and then runs the finalizers. */
  async stop(): Promise<void> {
    const isWatching = getEventListeners(this.#drain.signal, "abort").length > 0
    this.#drain.abort()
    // Their responses get a moment to end in order.
    if (isWatching) await new Promise<void>((resolve) => this.timeline.world.after(1, resolve))
    for (const call of this.#calls) call.abort("crashed")
    for (const abort of this.#detached) abort()
    const graceMs = this.version.options?.graceMs ?? Lifecycle.defaults.worker.graceMs
    try {
      await this.#within(
        `a finalizer of ${this.version.name}`,
        graceMs,
        () => Promise.all(this.#disposers.splice(0).map(async (dispose) => dispose()))
      )
    } finally {
      for (const timer of this.timers) timer.close()
      this.realm?.close()
      this.#runner.close()
    }
  }

  /** Each attempt to start gets new modules, because Node.js remembers that one has failed. */
  readonly #openRealm = (): Realm => {
    this.realm?.close()
    this.env["PORT"] ??= simulatedPort
    this.realm = new Realm()
    return this.realm
  }

  #followTasks({ context }: Call): void {
    const original = context.waitUntil.bind(context)
    context.waitUntil = (work) => {
      const release = this.timeline.hold("parts")
      Promise.resolve(work).then(release, release)
      original(work)
    }
  }

  readonly #beginDetached = (call: Call, run: () => void): void =>
    this.#enter(`the call ${call.head.callId}`, () => {
      const abort = AsyncResource.bind(() => call.stream.onCancel?.())
      const release = this.timeline.hold("parts")
      this.#detached.add(abort)
      call.lifetime.addEventListener("abort", () => {
        this.#detached.delete(abort)
        release()
      })
      run()
    })

  #enter<A>(subject: string, job: () => A): A {
    const begin = () => this.timeline.begin(() => this.log("warn", `${subject} ${stalled}`), job)
    return LogCapture.currentCall.exit(() => Globals.run(this, () => FunctionScope.run(this.#scope, begin)))
  }

  #within<A>(subject: string, limitMs: number, job: () => Promise<A>): Promise<A> {
    return this.#enter(subject, () => {
      const { promise, reject, resolve } = Promise.withResolvers<A>()
      const release = this.timeline.hold("parts")
      const cancel = this.timeline.world.after(
        limitMs,
        () => reject(new StackTraces.UsageError(`${subject} did not finish within ${limitMs} ms`))
      )
      job().then(resolve, reject)
      return promise.finally(cancel).finally(release)
    })
  }

  async #load(): Promise<Handler.Handler> {
    const { limits: { memoryMb }, load, name, secrets } = this.version
    const missing = secrets.filter((variable) => this.env[variable] === undefined)
    if (missing.length > 0) {
      throw new StackTraces.UsageError(`pass the secret ${missing.join(", ")} in the option "env"`)
    }

    // A failed attempt may have left a server and a source map behind.
    this.#scope.locals.clear()
    const env = { ...this.env }
    const namespaces = [...KvNames.byBinding(this.version)]
    const quota = new Watch.Quota(this.version.limits.memoryMb)
    const user = { ...this.version, drained: this.#drain.signal, quota, runner: this.#runner }
    const { store } = this.#host
    const open = (to: string): object => KvNames.isDatabase(to) ? store.openDatabase(to, true) : store.open(to, user)
    Bindings.provide(env, Object.fromEntries(namespaces.map(([key, to]) => [key, open(to)])))
    Disposal.open(name, {
      onStop: (dispose) => void this.#disposers.push(dispose),
      detach: DetachedCall.make({ name, timeoutMs: this.version.limits.timeoutMs }, this.#beginDetached),
      services: this.#makeServices()
    })

    // A test runner may take any time to compile a module. A bundle is compiled already, and its top level may sleep.
    const release = this.timeline.hold("transfers")
    // Virtual time would move on if a call had to import the file system.
    if (this.version.deployed?.files === undefined) await Files.preload()
    else release()
    const { module: loaded, path = devNull } = await load(this.#openRealm).finally(release)

    // `Functions.serve` may have built its layer already, outside this instance.
    const app: unknown = Object.getOwnPropertyDescriptor(Object(Object(loaded).default), App.source)?.value
    const module: unknown = app === undefined ? loaded : { ...Object(loaded), default: app }

    const about = { name, env, memoryMb, version: "test", bundlePath: path, nice: 0 }
    const handler = await HandlerDetection.detect(module, about)
    const scheduled = await HandlerDetection.detectScheduled(module)
    if (scheduled !== undefined) return ScheduledHandler.route(scheduled, handler ?? ScheduledHandler.notFound, about)
    if (handler !== undefined) return handler
    // An app may call `listen` after it has loaded.
    if (this.realm !== undefined) return HandlerDetection.find(module, about)
    throw new HandlerDetection.NoHandler(await HandlerDetection.explain(module))
  }

  #makeServices(): Context.Context<never> {
    const { skew, soon, world } = this.timeline
    const sleep: Clock.Clock["sleep"] = (duration) =>
      Duration.toMillis(duration) <= 0 ? Effect.yieldNow : Effect.callback((resume) => {
        const timer = new VirtualTimer(this, { delayMs: Duration.toMillis(duration) }, () => resume(Effect.void))
        return Effect.sync(() => timer.close())
      })
    return this.#host.services.pipe(
      Context.add(Clock.Clock, Object.assign(world.clock(skew), { sleep })),
      Context.add(Scheduler.Scheduler, new Scheduler.MixedScheduler("async", soon)),
      Context.add(ConfigProvider.ConfigProvider, ConfigProvider.fromEnv({ env: this.env }))
    )
  }
}
