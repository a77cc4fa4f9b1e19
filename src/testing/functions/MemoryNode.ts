/** Connects a test's instances with their gateway, store, jobs and schedules. */
import type * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import type { Platform } from "../../sdk/effect/Platform.ts"
import * as Enqueue from "../../sdk/Enqueue.ts"
import * as Binding from "../../sdk/kv/Binding.ts"
import type { Transactional } from "../../sdk/kv/Namespace.ts"
import * as SqlBinding from "../../sdk/sql/Binding.ts"
import type { Database } from "../../sdk/sql/Database.ts"
import { SqlError } from "../../sdk/sql/SqlError.ts"
import * as RealmGlobals from "./bundle/RealmGlobals.ts"
import * as Globals from "./Globals.ts"
import { type Host, Instance } from "./Instance.ts"
import { MemoryGateway, server } from "./MemoryGateway.ts"
import * as MemoryRescue from "./MemoryRescue.ts"
import * as MemorySchedules from "./MemorySchedules.ts"
import { MemoryStore } from "./MemoryStore.ts"
import { Network } from "./Network.ts"
import type { LogLine, Options, Source } from "./Records.ts"
import { type Options as TimeOptions, Timeline } from "./Timeline.ts"
import * as Versions from "./Versions.ts"

export interface Setup extends Pick<TimeOptions, "now" | "onMove"> {
  readonly services: Context.Context<never>
}

const maxLines = 100_000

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
  readonly #open = Binding.share((namespace) => this.store.open(namespace))
  readonly #network: Network
  readonly #restores: Array<Globals.Restore> = []
  #schedules: ReadonlyArray<() => void> = []
  #closing: Promise<void> | undefined

  private constructor(versions: ReadonlyArray<Versions.Version>, options: Options, { services, ...time }: Setup) {
    const patienceMs = Duration.toMillis(Duration.fromInputUnsafe(options.patience ?? "2 seconds"))
    const timeline = new Timeline({ ...time, seed: options.seed ?? 1, patienceMs })
    this.#options = options
    this.timeline = timeline
    this.store = new MemoryStore(timeline)
    this.gateway = new MemoryGateway(timeline, this.#instances, { versions, steps: this.store.steps })
    this.#network = new Network(this.gateway, timeline, options)
    this.fetch = this.#network.connect("test", (promise) => timeline.waitFor(promise)).fetch

    this.#host = {
      ...this.#network.connect("function", (promise) => promise.finally(timeline.hold("waits"))),
      checkSocket: this.#network.checkSocket,
      server,
      timeline,
      services,
      store: this.store,
      inlineRuns: MemoryRescue.make(timeline, this.store, this.gateway),
      record: (line) => this.#record(line)
    }
    for (const version of versions) this.#instances.set(version.name, new Instance(this.#host, version))

    this.#restores.push(Globals.install())
    if (options.bundle === true) this.#restores.unshift(RealmGlobals.install())
  }

  static async start(source: Source, options: Options, setup: Setup): Promise<MemoryNode> {
    const versions = options.bundle === true ? await Versions.bundle(source, options) : Versions.of(source, options)
    return new MemoryNode(versions, options, setup).#start()
  }

  async #start(): Promise<this> {
    try {
      await this.store.prepareDatabases(Array.from(this.#instances.values(), ({ version }) => version))
      for (const instance of this.#instances.values()) {
        if (!instance.version.isLazy) await this.timeline.waitFor(instance.start())
      }
    } catch (error) {
      // The start's own error says more, and the log has the refusals.
      this.#network.refusals.clear()
      await this.close()
      throw error
    }
    this.jumpTo(this.timeline.now())
    return this
  }

  /** Advances the time with the schedules stopped. They begin again at its end. */
  async advanceUnscheduled(ms: number): Promise<void> {
    for (const stop of this.#schedules) stop()
    await this.timeline.advance(ms).finally(() => this.jumpTo(this.timeline.now()))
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
    const find = (wanted: string, field: "kv" | "sql"): { readonly namespace: string } | string => {
      const declared = versions.flatMap((version) => [...KvNames.byBinding(version)])
        .filter(([, namespace]) => KvNames.isDatabase(namespace) === (field === "sql"))
      const matches = new Set(declared.flatMap((pair) => pair.includes(wanted) ? [pair[1]] : []))
      const [namespace] = matches
      if (namespace === undefined) {
        return `there is no binding ${wanted}: add it to "${field}" in the function's settings`
      }
      return matches.size === 1
        ? { namespace }
        : `${wanted} may mean ${[...matches].join(" or ")}: use that name, or provide Functions.layerAs`
    }
    const kv = (wanted: string): Transactional => {
      const found = find(wanted, "kv")
      return typeof found === "string" ? Binding.unbound(wanted, found) : this.#open(found.namespace)
    }
    const sql = (wanted: string): Database => {
      const found = find(wanted, "sql")
      return typeof found === "string"
        ? SqlBinding.make(() => Promise.reject(new SqlError("unbound", found)))
        : this.store.openDatabase(found.namespace, false)
    }
    const queue = Enqueue.connect({ server: () => server, fetch: this.fetch })
    return { name: versions.length === 1 ? versions[0]?.name : undefined, server, kv, sql, ...queue }
  }

  async restart(name: string, handler: object | undefined): Promise<void> {
    const old = this.find(name)
    const next = new Instance(this.#host, { ...old.version, ...handler && { load: () => Versions.codeOf(handler) } })
    await this.timeline.waitFor(next.start()).catch((error: unknown) => {
      next.realm?.close()
      throw error
    })
    this.#instances.set(name, next)
    await this.timeline.waitFor(old.stop())
  }

  close(): Promise<void> {
    return this.#closing ??= this.#stop().finally(async () => {
      this.store.isClosed = true
      this.#network.isClosed = true
      for (const restore of this.#restores) restore()
      await Promise.all([this.gateway.close(), this.store.databases?.close()])
    })
  }

  async #stop(): Promise<void> {
    this.gateway.queue.isClosed = true
    for (const stop of this.#schedules) stop()
    await this.timeline.interrupt()

    const stops = Array.from(this.#instances.values(), (instance) => instance.stop())
    await this.timeline.waitFor(Promise.allSettled(stops))
    await Promise.all(stops)

    const { refusals } = this.#network
    if (refusals.size > 0) throw new Error([...refusals].join("\n"))
  }

  #record(line: LogLine): void {
    if (this.logs.push(line) >= 2 * maxLines) this.logs.splice(0, maxLines)
    if (this.#options.silent === true || (line.level !== "error" && line.level !== "warn")) return
    Globals.run(undefined, () => console[line.level](`[${line.function}] ${line.text}`))
  }
}
