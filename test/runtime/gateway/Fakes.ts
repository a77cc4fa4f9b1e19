/** In-memory fakes for the control plane and the executor. Fake instances use the real `Mux`. */
import type { ControlApi, ControlLink, GatewayApi, GatewayLink } from "../../../src/contract/LinkApi.ts"
import * as Manifest from "../../../src/contract/Manifest.ts"
import * as Executor from "../../../src/contract/protocol/Executor.ts"
import * as HeaderBlock from "../../../src/contract/protocol/HeaderBlock.ts"
import type * as Link from "../../../src/contract/protocol/Link.ts"
import type * as Warm from "../../../src/contract/protocol/Warm.ts"
import * as Channel from "../../../src/os/Channel.ts"
import * as Clock from "../../../src/os/Clock.ts"
import * as Mux from "../../../src/runtime/mux/Mux.ts"

const encoder = new TextEncoder()
const decoder = new TextDecoder()

export const bytesOf = (text: string): Uint8Array => encoder.encode(text)

export type Head = Omit<Executor.CallHead, "headers"> & { readonly headers: ReadonlyArray<HeaderBlock.Pair> }

/** Receives the request head and the worker's end of the stream. */
export type Handler = (head: Head, stream: Mux.MuxStream, instance: FakeInstance) => void

export const reply = (
  stream: Mux.MuxStream,
  body: string | Uint8Array,
  options: { readonly status?: number; readonly headers?: Array<[string, string]> } = {}
): void => {
  stream.head(bytesOf(JSON.stringify({ status: options.status ?? 200, headers: options.headers ?? [] })))
  if (body.length > 0) stream.write(typeof body === "string" ? bytesOf(body) : body)
  stream.end(bytesOf("{\"execMs\":1.5}"))
}

export class FakeInstance implements Executor.Instance {
  readonly id: string
  readonly version: string
  readonly env: Executor.StartSpec["env"]
  readonly start = "prewarmed"
  readonly initMs = 2
  readonly exited: Promise<Executor.ExitReason>
  stopped: string | undefined
  #exit: (reason: Executor.ExitReason) => void = () => {}
  #spinning = false
  /** Deliveries deferred while the instance is blocked. */
  #held: Array<() => void> = []
  readonly #client: Mux.Mux
  readonly #server: Mux.Mux

  constructor(spec: Executor.StartSpec, id: string, handler: Handler) {
    this.id = id
    this.version = spec.version
    this.env = spec.env
    this.hasTimers = spec.env["TIMERS"] !== undefined
    if (spec.env["EVENT_LOOP"] !== undefined) Object.assign(this, { backlog: 0 })
    this.exited = new Promise((done) => {
      this.#exit = done
    })
    const deliver = (to: () => Mux.Mux) => (chunks: ReadonlyArray<Uint8Array>) =>
      setImmediate(() => {
        const receive = () => chunks.forEach((chunk) => to().receive(chunk))
        if (this.#spinning) this.#held.push(receive)
        else receive()
      })
    this.#client = new Mux.Mux({
      role: "client",
      write: deliver(() => this.#server),
      onBroken: (reason) => this.end({ kind: "crashed", message: reason }),
      maxStreams: 4096
    })
    this.#server = new Mux.Mux({
      role: "server",
      write: deliver(() => this.#client),
      onBroken: (reason) => this.end({ kind: "crashed", message: reason }),
      maxStreams: 4096,
      onOpen: (stream, head) => handler(JSON.parse(decoder.decode(head)), stream, this)
    })
  }

  get isClosed(): boolean {
    return this.#client.closed
  }

  get inflight(): number {
    return this.#client.inflight
  }

  call(head: Executor.CallHead): Mux.MuxStream {
    const stream = this.#client.open(bytesOf(JSON.stringify({ ...head, headers: HeaderBlock.toPairs(head.headers) })))
    if (stream === undefined) throw new Error("the fake has no more streams")
    return stream
  }

  get spinning(): boolean {
    return this.#spinning
  }

  /** Simulates a blocked event loop by suspending all I/O. */
  set spinning(spins: boolean) {
    this.#spinning = spins
    if (!spins) { for (const receive of this.#held.splice(0)) receive() }
  }

  ping(): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<boolean>()
    void this.exited.then(() => resolve(false))
    if (!this.#client.ping(() => resolve(true))) resolve(false)
    return promise
  }

  /** Simulates background work. */
  working = false

  isIdle(): Promise<boolean> {
    return Promise.resolve(!this.working && this.inflight === 0)
  }

  /** Simulates `waitUntil` tasks. */
  tasks: Executor.Tasks = { running: 0, overdue: 0 }

  countTasks(): Promise<Executor.Tasks> {
    return Promise.resolve(this.tasks)
  }

  /** Simulates a timer or a socket. */
  hasTimers: boolean

  isDormant(): Promise<boolean> {
    return Promise.resolve(!this.hasTimers && !this.working && this.inflight === 0)
  }

  stop(reason: string): Promise<void> {
    this.stopped = reason
    this.end({ kind: "stopped", message: reason })
    return Promise.resolve()
  }

  end(reason: Executor.ExitReason): void {
    this.#exit(reason)
    this.#client.closeAll(reason.kind, reason.message)
  }
}

export class FakeExecutor implements Executor.Executor {
  readonly spares = 1
  readonly run = (): Promise<Executor.Task> => Promise.reject(new Error("the fake executor runs no tasks"))
  readonly openDatabase = (): Promise<Executor.Database> => Promise.reject(new Error("the fake executor has no SQL"))
  isAble = true
  readonly started: Array<FakeInstance> = []
  /** Starts wait for this promise. */
  gate: Promise<void> = Promise.resolve()
  /** Called for each start, which then waits for the result. */
  boot: (() => Promise<void>) | undefined
  failure: Executor.StartError | undefined
  /** The instance limit. */
  places = Infinity
  readonly #name: string
  readonly #handler: Handler
  #running = 0

  constructor(name: string, handler: Handler) {
    this.#name = name
    this.#handler = handler
  }

  get limit(): Executor.InstanceLimit {
    return { max: Math.min(this.places, 64), cause: "few places", remedy: "add places" }
  }

  get isFull(): boolean {
    return this.#running >= this.places
  }

  async start(spec: Executor.StartSpec): Promise<Executor.Instance> {
    await Promise.race([
      this.boot?.() ?? this.gate,
      new Promise((done) => spec.signal?.addEventListener("abort", done))
    ])
    if (spec.signal?.aborted === true) throw new Executor.StartError({ reason: "stopped", message: "given up" })
    if (this.isFull) throw new Executor.StartError({ reason: "capacity", message: `${this.places} run already` })
    if (this.failure !== undefined) throw this.failure
    const instance = new FakeInstance(spec, `${this.#name}-${this.started.length}`, this.#handler)
    this.#running++
    void instance.exited.then(() => this.#running--)
    this.started.push(instance)
    return instance
  }

  close(): Promise<void> {
    return Promise.resolve()
  }
}

export const manifestOf = (name: string, limits: Manifest.PartialLimits = {}): Link.Version => ({
  name: Manifest.FunctionName.make(name),
  version: Buffer.from(name.padEnd(32, ".")).toString("hex"),
  bundle: "b".repeat(64),
  size: 10,
  limits: { ...Manifest.defaults, ...limits },
  env: {},
  createdAt: 1
})

export const idleLoad: Link.NodeLoad = {
  spareCores: 2,
  freeMb: 16_384,
  spareMb: 14_746,
  totalMb: 16_384,
  instances: 0,
  maxInstances: 64,
  isFull: false,
  reserved: [],
  pools: []
}

export const warmOf = (
  { name, version }: Pick<Link.Version, "version"> & { readonly name: string },
  { sizeMb = 20, ...fields }: Partial<Warm.Version> & { readonly sizeMb?: number } = {}
): Warm.Version => ({
  name,
  version,
  history: { idleMs: 0, sinceUseMs: 0, uses: 1, gapMs: 600_000, deviationMs: 0, startMs: 2, sizeMb },
  priority: 1,
  instances: 0,
  isExpired: false,
  mobility: "free",
  ...fields
})

export const functionOf = (manifest: Link.Version): Link.Function => ({
  name: manifest.name,
  aliases: { live: manifest.version, canary: manifest.version },
  manifests: [manifest]
})

/** A routing table and a lease table shared by all fake nodes. */
export class FakeCluster {
  readonly routes = new Map<string, Map<string, number>>()
  readonly leases = new Map<string, string>()
  readonly members: Array<Link.Member> = []
  functions: Array<Link.Function> = []
  canaries: Link.Canaries | undefined
}

type Handlers = Channel.Handlers<ControlApi>
type Method = keyof Handlers

export class FakeControl {
  readonly link: GatewayLink
  readonly gateway: ControlLink
  readonly #seen: Array<{ readonly method: Method; readonly parameters: unknown }> = []
  readonly #cluster: FakeCluster
  #told: Array<string> = []
  readonly self: Link.Member
  /** Methods to ignore. */
  readonly silent = new Set<Method>()
  /** Handles `repair`. Returns true if the bundle was restored. */
  repair: () => boolean = () => false
  /** Functions that only `resolve` knows. */
  readonly hidden: Array<Link.Version> = []
  /** The `allow` list to include in admin responses. */
  methods: ReadonlyArray<string> | undefined
  bundlePath = "/bundle.mjs"
  /** The directories of the volumes that this node may use. */
  readonly volumes = new Map<string, string>()

  constructor(cluster: FakeCluster, self: Link.Member, clock = Clock.system) {
    const [link, gateway] = Channel.pair<GatewayApi, ControlApi>(undefined, clock)
    this.#cluster = cluster
    this.self = self
    this.link = link
    this.gateway = gateway
    this.serve(link)
  }

  /** Records and answers the messages that arrive on `link`. */
  serve(link: GatewayLink): void {
    for (
      const [method, handler] of Object.entries(this.#handlers()) as Array<[Method, (...all: Array<unknown>) => void]>
    ) {
      link.handle({
        [method]: (...parameters: Array<unknown>) => {
          this.#seen.push({ method, parameters })
          if (!this.silent.has(method)) setImmediate(() => handler(...parameters))
        }
      })
    }
  }

  /** The input of each message for a method, and its reply if it is a request. */
  seen<Name extends Method>(method: Name): Array<Parameters<Handlers[Name]>> {
    return this.#seen.filter((each) => each.method === method).map((each) => each.parameters as never)
  }

  count(method: Method): number {
    return this.seen(method).length
  }

  push(link = this.link): void {
    const { canaries, functions, members } = this.#cluster
    link.notify("view", { epoch: 1, members: members.map((member) => ({ ...member })) })
    const removed = this.#told.filter((name) => functions.every((one) => one.name !== name))
    this.#told = functions.map(({ name }) => name)
    link.notify("catalog", { functions, removed, whole: true, canaries })
  }

  /** Begins a startup check. */
  check(manifest: Link.Version) {
    const { promise, resolve } = Promise.withResolvers<Link.StartupResult>()
    const call = this.link.request("startupCheck", { manifest }, { onChunk: resolve }, () => {})
    return { result: promise, end: call.cancel }
  }

  #handlers(): Handlers {
    const { routes, leases } = this.#cluster
    const { bootId, id } = this.self
    const ignore = () => {}
    return {
      kvPort: (port) => port.close(),
      kvAwait: () => {},
      lostRuns: ignore,
      kv: (_, reply) => reply.end({ _tag: "Missing" }),
      locate: (version, reply) => {
        const nodes = [...routes.get(version) ?? []].map(([id, bootId]) => ({ id, bootId }))
        const holder = leases.get(version)
        if (nodes.length === 0 && holder === undefined) leases.set(version, id)
        const lease = nodes.length > 0 ? "none" : holder === undefined || holder === id ? "granted" : "wait"
        reply.end({ nodes, lease })
      },
      resolve: (target, reply) => reply.end(this.hidden.find(({ name }) => name === target.name) ?? "not-found"),
      bundle: (_, reply) => reply.end(this.bundlePath),
      repair: (_, reply) => reply.end(this.repair()),
      admin: ({ method, path, query }, reply) =>
        reply.end({
          status: 200,
          contentType: "application/json",
          allow: this.methods,
          body: bytesOf(JSON.stringify({ method, path, query }))
        }),
      started: (version) => {
        leases.delete(version)
        routes.set(version, (routes.get(version) ?? new Map<string, number>()).set(id, bootId))
      },
      stopped: (version) => routes.get(version)?.delete(id),
      leaseEnd: (version) => leases.delete(version),
      volume: (name, reply) => reply.end(this.volumes.get(name) ?? { error: `${name} has no volume` }),
      command: ignore,
      discarded: ignore,
      offerJob: ignore,
      cancelJob: ignore,
      evicted: ignore,
      crashed: ignore,
      shortage: ignore,
      thrashing: ignore,
      leaseRenew: ignore,
      drained: ignore
    }
  }
}
