/** Connects a test's instances with their gateway, store, jobs and schedules. */
import type * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import type { Platform } from "../../platform/functions/effect/Platform.ts"
import * as Enqueue from "../../platform/functions/Enqueue.ts"
import * as Binding from "../../platform/functions/kv/Binding.ts"
import { KvError } from "../../platform/functions/kv/KvError.ts"
import * as KvNames from "../../platform/functions/protocol/KvNames.ts"
import * as Globals from "./Globals.ts"
import { type Host, Instance } from "./Instance.ts"
import { MemoryGateway, server, type Wait } from "./MemoryGateway.ts"
import * as MemorySchedules from "./MemorySchedules.ts"
import { MemoryStore } from "./MemoryStore.ts"
import type { LogLine, Options, Source } from "./Records.ts"
import { type Options as TimeOptions, Timeline } from "./Timeline.ts"
import * as Versions from "./Versions.ts"

export interface Setup extends Pick<TimeOptions, "now" | "onMove"> {
  readonly services: Context.Context<never>
}

const maxLines = 100_000

/** Like a real `fetch`, this fails as soon as the request is aborted. A `Request` follows a signal only until it is
 * collected, so this listens to the caller's own. */
const callMock = async (
  mock: NonNullable<Options["fetch"]>,
  ...[input, init]: Parameters<typeof fetch>
): Promise<Response> => {
  const request = new Request(input, init)
  const signal = init?.signal ?? (input instanceof Request ? input : request).signal
  signal.throwIfAborted()

  const { promise, reject } = Promise.withResolvers<never>()
  const abort = (): void => reject(request.signal.reason ?? signal.reason)
  signal.addEventListener("abort", abort)
  return Promise.race([mock(request), promise]).finally(() => signal.removeEventListener("abort", abort))
}

export class MemoryNode {
  readonly timeline: Timeline
  readonly store: MemoryStore
  readonly gateway: MemoryGateway
  readonly logs: Array<LogLine> = []
  /** Sends a request from the test itself. */
  readonly fetch: typeof fetch
  readonly #options: Options
  readonly #host: Host
  readonly #instances = new Map<string, Instance>()
  readonly #open = Binding.share((namespace) => this.store.open(namespace, "test"))
  readonly #restoreGlobals: () => void
  #schedules: ReadonlyArray<() => void> = []
  #closing: Promise<void> | undefined

  constructor(source: Source, options: Options, { services, ...time }: Setup) {
    const patienceMs = Duration.toMillis(Duration.fromInputUnsafe(options.patience ?? "2 seconds"))
    const timeline = new Timeline({ ...time, seed: options.seed ?? 1, patienceMs })
    this.#options = options
    this.timeline = timeline
    this.store = new MemoryStore(timeline)
    this.gateway = new MemoryGateway(timeline, this.#instances)
    this.fetch = this.#makeFetch((promise) => timeline.waitFor(promise))

    const fetch = this.#makeFetch((promise) => promise.finally(timeline.hold("waits")))
    this.#host = { server, timeline, services, fetch, store: this.store, record: (line) => this.#record(line) }
    for (const version of Versions.of(source, options)) {
      this.#instances.set(version.name, new Instance(this.#host, version))
    }
    this.#restoreGlobals = Globals.install()
  }

  async start(): Promise<this> {
    try {
      for (const instance of this.#instances.values()) {
        if (!instance.version.isLazy) await this.timeline.waitFor(instance.start())
      }
    } catch (error) {
      await this.close()
      throw error
    }
    this.jumpTo(this.timeline.now())
    return this
  }

  /** Sets the clock without running anything. The schedules begin again from there. */
  jumpTo(time: number): void {
    this.timeline.skew.offset += time - this.timeline.now()
    for (const stop of this.#schedules) stop()
    this.#schedules = Array.from(
      this.#instances.values(),
      ({ version }) => MemorySchedules.start(this.timeline, this.gateway.queue, version)
    )
  }

  find(name: string): Instance {
    const instance = this.#instances.get(name)
    if (instance !== undefined) return instance
    throw new Error(`there is no function ${name}, only ${[...this.#instances.keys()].join(", ")}`)
  }

  /** Without a name, a binding belongs to whichever function declares it. */
  platformOf(name?: string): Platform["Service"] {
    const versions = (name === undefined ? [...this.#instances.values()] : [this.find(name)]).map(({ version }) =>
      version
    )
    const kv: Platform["Service"]["kv"] = (wanted) => {
      const declared = versions.flatMap((version) => [...KvNames.byBinding(version)])
      const matches = new Set(declared.flatMap((pair) => pair.includes(wanted) ? [pair[1]] : []))
      const [namespace] = matches
      if (namespace !== undefined && matches.size === 1) return this.#open(namespace)

      const message = namespace === undefined
        ? `there is no binding ${wanted}: add it to "kv" in the function's settings`
        : `${wanted} may mean ${[...matches].join(" or ")}: use that name, or provide Functions.layerAs`
      return Binding.make(wanted, () => Promise.reject(new KvError("unbound", message)))
    }
    const enqueue = Enqueue.make({ server: () => server, fetch: this.fetch })
    return { name: versions.length === 1 ? versions[0]?.name : undefined, server, kv, enqueue }
  }

  async restart(name: string, handler: object | undefined): Promise<void> {
    const old = this.find(name)
    const next = new Instance(this.#host, { ...old.version, ...handler && { load: () => Versions.codeOf(handler) } })
    await this.timeline.waitFor(next.start())
    this.#instances.set(name, next)
    await this.timeline.waitFor(old.stop())
  }

  close(): Promise<void> {
    return this.#closing ??= this.#stop().finally(() => {
      this.store.isClosed = true
      this.#restoreGlobals()
    })
  }

  async #stop(): Promise<void> {
    this.gateway.queue.isClosed = true
    for (const stop of this.#schedules) stop()
    await this.timeline.interrupt()

    const stops = Array.from(this.#instances.values(), (instance) => instance.stop())
    await this.timeline.waitFor(Promise.allSettled(stops))
    await Promise.all(stops)
  }

  #makeFetch(wait: Wait): typeof fetch {
    return async (input, init) => {
      if (String(input instanceof Request ? input.url : input).startsWith(`${server}/`)) {
        if (this.store.isClosed) throw new TypeError("the functions have been closed")
        return this.gateway.serve(new Request(input, init), wait)
      }

      // A mock runs as part of the function, so that it can wait in virtual time.
      if (this.#options.fetch !== undefined) return callMock(this.#options.fetch, input, init)
      return Globals.run(undefined, async () => fetch(input, init)).finally(this.timeline.hold("transfers"))
    }
  }

  #record(line: LogLine): void {
    if (this.logs.push(line) >= 2 * maxLines) this.logs.splice(0, maxLines)
    if (this.#options.silent === true || (line.level !== "error" && line.level !== "warn")) return
    Globals.run(undefined, () => console[line.level](`[${line.function}] ${line.text}`))
  }
}
