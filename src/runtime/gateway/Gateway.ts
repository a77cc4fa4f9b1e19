/** Assembles a node's gateway from the HTTP listener, the data listener for peers, and the dispatcher.
 *
 * The gateway runs in its own thread and reaches the control plane only through the methods in `LinkApi`.
 *
 * Invariants: F1 (every accepted call ends exactly once), F3 (`drain` loses no accepted call), M5 (queues, tables and
 * timers are bounded). */
import type { ControlLink, GatewayApi } from "../../contract/LinkApi.ts"
import * as Copy from "../../contract/protocol/Copy.ts"
import type * as Executor from "../../contract/protocol/Executor.ts"
import type * as Link from "../../contract/protocol/Link.ts"
import { LogThrottle } from "../../library/actor/LogThrottle.ts"
import * as Hello from "../../library/peers/Hello.ts"
import type * as Channel from "../../os/Channel.ts"
import * as Clock from "../../os/Clock.ts"
import * as Tcp from "../../os/net/Tcp.ts"
import { Cleanup } from "./Cleanup.ts"
import * as Canaries from "./dispatch/Canaries.ts"
import { Dispatcher } from "./dispatch/Dispatcher.ts"
import * as FunctionIndex from "./dispatch/FunctionIndex.ts"
import * as RouteCache from "./dispatch/RouteCache.ts"
import { Sweeper } from "./dispatch/Sweeper.ts"
import * as Drain from "./Drain.ts"
import { PeerListener } from "./forward/PeerListener.ts"
import { PeerPool } from "./forward/PeerPool.ts"
import { ConnectionLimit } from "./http/ConnectionLimit.ts"
import { type Address, listen, type Listener, Listeners, type Public } from "./http/Listeners.ts"
import { Spool } from "./http/Spool.ts"
import { Capacity, measurePools } from "./instances/Capacity.ts"
import * as InstanceStart from "./instances/InstanceStart.ts"
import * as ScalingPolicy from "./instances/ScalingPolicy.ts"
import { StartupProbe } from "./instances/StartupProbe.ts"
import * as InlineGate from "./kv/InlineGate.ts"
import { KvAccess } from "./kv/KvAccess.ts"
import type { Options as KvOptions } from "./kv/KvServer.ts"
import type { Log } from "./Log.ts"
import { GatewayMetrics } from "./metrics/GatewayMetrics.ts"
import type { Telemetry } from "./metrics/Telemetry.ts"
import type * as PublicListeners from "./public/PublicListeners.ts"
import * as Router from "./Router.ts"
import type { LogMasks } from "./secrets/LogMasks.ts"
import { SqlAccess } from "./sql/SqlAccess.ts"
import type { TaskRelay } from "./tasks/TaskRelay.ts"
import * as Unsealer from "./Unsealer.ts"
import { ValueFeed } from "./ValueFeed.ts"

/** Internal timeouts and limits. See `tuning` for the defaults. */
export interface Tuning {
  /** Route lookup timeout, after which the call runs locally. The control plane has shorter timeouts for its peers, so
   * this one expires only if the control plane itself is stalled. */
  readonly locateMs: number
  /** Lookup interval while another node is starting the version. */
  readonly waitMs: number
  readonly resolveMs: number
  readonly bundleMs: number
  /** How long a node that starts with functions sheds no calls. */
  readonly catchUpMs: number
  readonly adminMs: number
  /** How long to skip a peer after a connection failure. */
  readonly skipMs: number
  /** Time limit for a handshake with a peer. Calls stop waiting for it much sooner; see `PeerLiveness`. */
  readonly connectMs: number
  /** Idle timeout of peer connections. */
  readonly idleMs: number
  /** During an upgrade rollback, a peer that has been idle this long is pinged before it receives a call. */
  readonly pingAfterIdleMs: number
  /** Age at which a cached route is refreshed in the background. */
  readonly freshMs: number
  /** How often deadlines are checked under load. This determines the precision of timeouts. */
  readonly sweepMs: number
  /** Maximum number of versions in the route cache. */
  readonly routes: number
  /** Maximum number of calls in flight. */
  readonly calls: number
  /** Time limit for a TLS handshake on the public listener. */
  readonly handshakeMs: number
}

/** How long calls on an inherited socket wait for the node to become ready. This gives the node time to join the
 * cluster and learn about any newer function versions. */
const holdMs = 30_000

export const tuning: Tuning = {
  locateMs: 5000,
  waitMs: 15,
  resolveMs: 3000,
  bundleMs: 120_000,
  catchUpMs: ScalingPolicy.catchUpMs,
  adminMs: 30_000,
  skipMs: 1000,
  connectMs: 5000,
  idleMs: 60_000,
  pingAfterIdleMs: 1000,
  freshMs: 2000,
  sweepMs: 20,
  routes: 10_000,
  calls: 20_000,
  handshakeMs: 10_000
}

export interface Options {
  readonly http: Listener
  readonly public?: PublicListeners.Settings | undefined
  /** Whether visitors could reach an app that listens on every interface. */
  readonly hasOpenPorts?: boolean | undefined
  readonly data: Address
  readonly self: { readonly id: string; readonly bootId: number; readonly label: string }
  readonly executor: Executor.Executor
  readonly link: ControlLink
  readonly log: Log
  readonly tuning?: Partial<Tuning>
  /** Returns the admin token of each cluster key, starting with the primary key. Undefined if the cluster has no
   * key. */
  readonly keyTokens?: (() => ReadonlyArray<string>) | undefined
  readonly masks?: LogMasks | undefined
  readonly sealingKeys?: Unsealer.Keys | undefined
  readonly clients?: Router.Settings & Pick<Router.Options, "onRequests"> | undefined
  /** Transport for data connections. Defaults to unencrypted TCP. */
  readonly tcp?: Tcp.Tcp | undefined
  readonly telemetry?: Telemetry | undefined
  /** Tests substitute these two to run a gateway on simulated time and without sockets. */
  readonly clock?: Clock.Clock | undefined
  readonly listen?: typeof listen | undefined
}

export interface Gateway {
  /** The bound addresses, including any ports that the OS assigned. */
  readonly addresses: { readonly http: Address; readonly data: Address }
  /** Returns the public listeners. An inherited socket has its configured address until `takeAddress`. */
  readonly publicListeners: () => Public
  /** Returns the listener that clients connect to. After `takeAddress`, this is the shared socket. Except on Windows,
   * the listener's file descriptor can be passed to a child process. */
  readonly served: () => Listener
  /** Starts accepting connections on a socket shared by another process. Safe to call more than once. Rejects
   * if the socket cannot be used. */
  takeAddress(descriptor: number): Promise<Listener>
  /** Stops accepting connections on the shared socket, so that the other process receives them all. Call this before
   * draining. */
  yieldAddress(): void
  /** Lets slow work end while the node still serves the calls that cannot go elsewhere. Call it before `drain`, while
   * the node is a member. */
  windDown(plan: Drain.Plan): Promise<Drain.Departure>
  /** Shuts down gracefully: `/readyz` returns 503, responses close their connections, and peers stop forwarding. The
   * listener closes after `lingerMs` (default 0), unless `windDown` has waited already. Resolves when all accepted calls
   * have finished and the instances have stopped. Safe to call more than once. */
  drain(lingerMs?: number): Promise<void>
  /** Fails all calls and closes all connections immediately. The executor must be closed separately. */
  close(): Promise<void>
}

/** Opens both listeners. On failure, closes them and rejects with `ListenError`. */
export const makeGateway = async (options: Options): Promise<Gateway> => {
  const bound = new Set([options.http.host])
  const parts = assemble(options, bound)
  const { listener, listeners } = parts
  const http = await listeners.open(options.http)
  bound.add(http.host)
  try {
    const publicListeners = options.public === undefined ? {} : await openPublic(options, parts)
    const data = await (options.listen ?? listen)(listener.server, "data", options.data)
    return await startServing({ ...parts, hasOpenPorts: options.hasOpenPorts }, { http, data, bound, publicListeners })
  } catch (error) {
    listeners.close()
    listener.server.close()
    parts.link.close()
    throw error
  }
}

const openPublic = async (options: Options, parts: Parts): Promise<Public> => {
  const { PublicListeners } = await import("./public/PublicListeners.ts")
  const listeners = parts.listeners.public = new PublicListeners({
    ...parts,
    ...options.public,
    bootId: options.self.bootId,
    trustProxy: options.clients?.trustProxy,
    log: options.log,
    isReady: () => parts.known.catalog,
    handshakeMs: options.tuning?.handshakeMs ?? tuning.handshakeMs,
    holdMs
  })
  return listeners.open()
}

interface Parts extends Drain.Parts {
  readonly router: Router.Router
  readonly link: ControlLink
  readonly metrics: GatewayMetrics
  readonly known: ControlState
  readonly sweeper: Sweeper
  readonly cleanup: Cleanup
  readonly kv: KvAccess
  readonly sql: SqlAccess
  readonly unsealer: Unsealer.Unsealer
  readonly masks?: LogMasks | undefined
  readonly hasOpenPorts?: boolean | undefined
}

const assemble = (options: Options, bound: ReadonlySet<string>): Parts => {
  const { clock = Clock.system, executor, link, log, self, tcp = Tcp.plain } = options
  const tuned: Tuning = { ...tuning, ...options.tuning }
  const metrics = new GatewayMetrics()
  const known: ControlState = { view: false, catalog: false, executor: false, epoch: 0, members: [] }
  const onSilent = (node: string): void => {
    dispatcher.forwarder.rerouteFrom(node)
    sql.router?.onSilent(node)
  }
  const sweeper: Sweeper = new Sweeper({ ...clock, everyMs: tuned.sweepMs, sweep: (ms) => sweep(parts, ms) })
  const { hello, peers, warn } = makePeers(options, { clock, known, metrics, onSilent, sweeper, tuned })
  const routes = RouteCache.make({ capacity: tuned.routes, freshMs: tuned.freshMs })
  const values = new ValueFeed()
  const unsealer = new Unsealer.Unsealer(values, options.sealingKeys)
  const mayRunInline: KvOptions["mayRunInline"] = (version) => InlineGate.isOpen(known, dispatcher, version)
  const { kv, sql } = makeStores(options, { clock, metrics, peers, mayRunInline, hasLeft: () => dispatcher.hasLeft })
  const dispatcher: Dispatcher = new Dispatcher({
    ...tuned,
    kv,
    values,
    unsealer,
    masks: options.masks,
    self: self.id,
    executor,
    link,
    peers,
    metrics,
    ...clock,
    log: (level, message, fields) => log({ level, message, fields }),
    wake: (at) => sweeper.wake(at),
    maxCalls: tuned.calls,
    spool: new Spool({ directory: options.clients?.spoolDirectory, log, now: clock.now }),
    routes,
    tracing: options.telemetry?.tracing
  })
  const listener = new PeerListener({
    self: self.id,
    tcp,
    hello,
    helloMs: tuned.connectMs,
    dispatcher,
    versionOf: (version) => router.functions.versions.get(version),
    metrics,
    onSql: (stream) => sql.accept(stream),
    onLeaving: (from, confirm) => peers.leave(from, confirm),
    onInvalid: (reason, from) => warn("rejected a data connection", { reason, from })
  })
  const core = { ...clock, dispatcher, known, kv, link, log, metrics, peers, sql }
  const { connectionLimit, listeners, router } = makeFront(options, { ...core, bound, clock, routes, tuned, values })
  const parts = { ...core, router, connectionLimit, listener, listeners }
  return { ...parts, sweeper, cleanup: makeCleanup(parts), unsealer, masks: options.masks }
}

/** Creates what faces clients. */
const makeFront = (
  options: Options,
  parts: Pick<Parts, "dispatcher" | "known" | "kv" | "metrics" | "peers" | "sql"> & {
    readonly bound: ReadonlySet<string>
    readonly clock: Clock.Clock
    readonly routes: RouteCache.RouteCache
    readonly tuned: Tuning
    readonly values: ValueFeed
  }
): Pick<Parts, "connectionLimit" | "listeners" | "router"> => {
  const { executor, http, link, log, self } = options
  const { bound, clock, dispatcher, known, kv, metrics, peers, routes, sql, tuned, values } = parts
  const read = () => gauges({ dispatcher, executor, routes, peers, connectionLimit, sql })
  const router = new Router.Router({
    ...options.clients,
    ...tuned,
    self: self.id,
    bootId: self.bootId,
    bound,
    values,
    keyTokens: options.keyTokens,
    masks: options.masks,
    dispatcher,
    link,
    metrics,
    gauges: read,
    tracing: options.telemetry?.tracing,
    ...toStanding(known, executor, peers),
    hasWorkflowsOf: (token, name) => kv.hasWorkflowsOf(token, name),
    isYielded: () => listeners.isYielded,
    holdUntil: http.descriptor === undefined ? undefined : clock.now() + holdMs
  })
  const connectionLimit = new ConnectionLimit({ ...options.clients, ...clock, server: router.server, metrics, log })
  const listeners = new Listeners({ ...options, server: router.server, admit: (each) => connectionLimit.admit(each) })
  options.telemetry?.measure(() => metrics.families(read()))
  return { connectionLimit, listeners, router }
}

/** Instances reach their databases through the store's listener, and a database's process reaches its keys there. */
const makeStores = (
  { executor, link, listen, log, self }: Options,
  parts: Pick<Parts, "metrics" | "peers"> & Pick<KvOptions, "clock" | "mayRunInline"> & {
    readonly hasLeft: () => boolean
  }
): Pick<Parts, "kv" | "sql"> => {
  const { clock, mayRunInline } = parts
  const stamp = { id: self.id, bootId: self.bootId }
  const kv: KvAccess = new KvAccess({
    link,
    clock,
    log,
    listen,
    stamp,
    mayRunInline,
    query: (request) => sql.run(request)
  })
  const sql = new SqlAccess({ ...parts, executor, kv, log, self: self.id })
  return { kv, sql }
}

/** Lists everything that the gateway frees after a removal. */
const makeCleanup = (
  { dispatcher, listeners, metrics }: Pick<Parts, "dispatcher" | "listeners" | "metrics">
): Cleanup =>
  new Cleanup(dispatcher, [
    ({ names }) => metrics.retain(names),
    ({ versions }) => listeners.retainCopies(versions.flatMap((version) => Copy.of(version) ?? [])),
    ({ versions }) =>
      void dispatcher.local.executor.retainCompiled?.(versions).catch(({ message }: Error) =>
        dispatcher.local.log("warn", "cannot delete the compiled code of a removed version", { cause: message })
      )
  ])

/** Creates the peer pool and the handshake that identifies this gateway. */
const makePeers = (
  { log, self, tcp = Tcp.plain }: Options,
  { clock, known, metrics, onSilent, sweeper, tuned }: {
    readonly known: ControlState
    readonly metrics: GatewayMetrics
    readonly clock: Clock.Clock
    readonly onSilent: (node: string) => void
    readonly tuned: Tuning
    readonly sweeper: Sweeper
  }
) => {
  const hello = (): Hello.Hello => ({
    ...Hello.protocol,
    kind: "data",
    label: self.label,
    id: self.id,
    bootId: self.bootId,
    epoch: known.epoch,
    serializations: []
  })
  const warn = (message: string, fields: Readonly<Record<string, unknown>>) => log({ level: "warn", message, fields })
  const silences = new LogThrottle()
  const peers = new PeerPool({
    self: self.id,
    tcp,
    hello,
    metrics,
    ...clock,
    ...tuned,
    wake: () => sweeper.wake(),
    onInvalid: (reason, node) => warn("data connection to a peer failed", { reason, node }),
    onSilent: (node) => {
      if (silences.due(node, clock.now())) warn("peer stopped responding; rerouting its calls", { node })
      onSilent(node)
    }
  })
  return { hello, peers, warn }
}

/** The latest state received from the control plane. */
interface ControlState {
  view: boolean
  catalog: boolean
  /** Why the catalog is not ready. */
  delayedBy?: string | undefined
  rejection?: string | undefined
  isMixed?: boolean | undefined
  hasOldNode?: boolean | undefined
  /** Whether the executor has ever started a worker. */
  executor: boolean
  epoch: number
  members: ReadonlyArray<Link.Member>
  canaries?: Link.Canaries | undefined
}

const makeHandlers = (
  { cleanup, dispatcher, hasOpenPorts = false, known, masks, metrics, peers, router, sql }: Parts
): Channel.Handlers<Omit<GatewayApi, "kvLease">> => {
  const { moves } = dispatcher
  const isKnown = (version: string) => router.functions.versions.has(version)
  const startupProbe = new StartupProbe({ dispatcher, masks, isKnown, refusesExposed: hasOpenPorts })
  const capacity = new Capacity(dispatcher, router.functions)
  let tasks: Promise<TaskRelay> | undefined
  const loadTasks = () => tasks ??= import("./tasks/TaskRelay.ts").then(({ TaskRelay }) => new TaskRelay(dispatcher))
  const updateCanaries = () => {
    peers.pingsIdlePeers = known.canaries?.share === Canaries.whole
    dispatcher.forwarder.updateCanaries(known.canaries, known.members)
    for (const id of known.canaries?.nodes ?? []) moves.makeRoomFor(id, "canary")
  }
  return {
    sync: (_, reply) => reply.end(true),
    measure: (_, reply) => reply.end(capacity.measure()),
    troubles: (_, reply) => reply.end({ ...capacity.listTroubles(), databases: sql.router?.troubles }),
    samples: (_, reply) => reply.end(dispatcher.local.work.takeSamples(dispatcher.pools.values())),
    totals: (names, reply) => reply.end(metrics.functions.read(names)),
    reserve: (reserved) => capacity.reserve(reserved),
    prewarm: (manifest) => dispatcher.prewarm(manifest),
    warmSet: ({ isLeaving }, { end }) => void moves.list(isLeaving).then(end),
    unsaved: ({ except, version }, { end }) => {
      const slots = dispatcher.pools.get(version)?.slots ?? []
      const searches = slots.map(async ({ instance }) => await instance.findUnsaved?.({ except }) ?? [])
      void Promise.all(searches).then((found) => end(found.flat()))
    },
    move: (move, { end }) => void moves.move(move).then(end),
    startupCheck: (request, reply) => void startupProbe.begin(request, reply),
    deliverJob: ({ attempt, job }, { end }) =>
      router.withJobs((jobs) => jobs.delivery.deliver({ job, attempt, report: end })),
    sql: (request, reply) => sql.answer(request, reply),
    task: (request, reply) => void loadTasks().then((relay) => relay.start(request, reply)),
    taskInput: (input, { end }) => void loadTasks().then((relay) => relay.write(input)).then(end),
    view: (view) => {
      known.view = true
      known.epoch = view.epoch
      peers.update(view.members)
      sql.router?.onMembers()
      known.members = view.members
      known.hasOldNode = view.hasOldNode
      moves.onMembers(view.members)
      dispatcher.checkPinned()
      if (known.canaries !== undefined) updateCanaries()
    },
    catalog: (change) => {
      FunctionIndex.update(router.functions, change)
      router.values.update(change.values)
      capacity.reserve()
      const isDivided = known.canaries !== undefined || change.canaries !== undefined
      known.canaries = change.canaries
      if (isDivided) updateCanaries()
      known.delayedBy = change.delayedBy
      known.rejection = change.rejection
      known.isMixed = change.isMixed
      if (!change.whole) return
      if (!known.catalog && router.functions.versions.size > 0) dispatcher.local.catchUp()
      known.catalog = true
      capacity.expectHandlers(known.members.length)
      dispatcher.updateStages()
      cleanup.schedule()
    },
    draining: () => {
      dispatcher.draining = true
    }
  }
}

const toStanding = (
  known: ControlState,
  executor: Executor.Executor,
  peers: PeerPool
): Pick<Router.Options, "explainNotReady" | "canRoute" | "explainRejection" | "isMixed"> => ({
  explainNotReady: () => explainNotReady(known, executor, peers),
  canRoute: () => known.view && known.catalog && known.rejection === undefined,
  explainRejection: () => known.rejection,
  isMixed: () => known.isMixed === true
})

/** Explains why the node is not ready, or returns undefined if it is. */
const explainNotReady = (
  known: ControlState,
  executor: Executor.Executor,
  peers: PeerPool
): string | undefined => {
  if (known.rejection !== undefined) return known.rejection
  if (!known.view) return "the node has not joined the cluster yet"
  if (!known.catalog) return known.delayedBy ?? "the node has not synced its functions with the cluster yet"
  known.executor ||= executor.isAble
  if (executor.isAble || (known.executor && peers.isOpen)) return undefined
  const cause = executor.bootFailure === undefined ? "" : ` (${executor.bootFailure.slice(0, 200)})`
  return known.executor
    ? `function processes are failing to start, and no other node is available${cause}`
    : `no function process has started yet${cause}`
}

/** Returns when the next sweep is due. */
const sweep = ({ connectionLimit, dispatcher, now, peers }: Drain.Parts, elapsedMs: number): number => {
  const at = now()
  const dueAt = dispatcher.sweep(elapsedMs)
  connectionLimit.sweep(at)
  return peers.sweep(at) ? at : dueAt
}

const gauges = (
  of: Pick<Parts, "dispatcher" | "peers" | "connectionLimit" | "sql"> & {
    readonly executor: Executor.Executor
    readonly routes: RouteCache.RouteCache
  }
): Parameters<GatewayMetrics["text"]>[0] => {
  let instances = 0
  let queued = 0
  for (const pool of of.dispatcher.pools.values()) {
    instances += pool.parked === undefined ? pool.slots.length : 1
    queued += pool.queue.size
  }
  return {
    inflight: of.dispatcher.calls.size,
    queued,
    instances,
    pools: measurePools(of.dispatcher),
    instancePools: of.dispatcher.pools.values(),
    spares: of.executor.spares,
    routes: RouteCache.size(of.routes),
    peers: of.peers.connections,
    databases: of.sql.router?.processes,
    clients: of.connectionLimit.clients,
    spool: of.dispatcher.spool
  }
}

interface Opened {
  readonly http: Listener
  readonly data: Address
  readonly bound: Set<string>
  readonly publicListeners: Public
}

const startServing = async (parts: Parts, { bound, data, http, publicListeners }: Opened): Promise<Gateway> => {
  const { connectionLimit, link, listener, listeners, peers, dispatcher, sweeper } = parts
  const local = await listeners.openLocal()
  dispatcher.local.env = InstanceStart.serverEnv(urlOf(local))
  dispatcher.local.copyUrl = async (copy) => urlOf(await listeners.openCopy(copy))

  let served = http
  const serve = (address: Listener): Listener => {
    bound.add(address.host)
    const host = address.host === "0.0.0.0" ? "127.0.0.1" : address.host === "::" ? "::1" : address.host
    parts.router.hosts = { local: formatAddress(local), http: formatAddress({ host, port: address.port }) }
    return served = address
  }
  serve(http)
  const drain = new Drain.Drain(parts)
  link.handle(makeHandlers(parts))
  sweeper.start()
  let closed: Promise<void> | undefined
  return {
    addresses: { http: { host: http.host, port: http.port }, data: { host: data.host, port: data.port } },
    publicListeners: () => publicListeners,
    served: () => served,
    takeAddress: async (descriptor) => serve(await listeners.take(descriptor)),
    yieldAddress: () => listeners.yield(),
    windDown: async (plan) => {
      sweeper.wake()
      // Once the node has left, the master would take these runs for lost.
      await parts.kv.finishInlineRuns()
      return drain.windDown(plan)
    },
    drain: async (lingerMs = 0) => {
      sweeper.wake()
      await drain.run(lingerMs)
      link.notify("drained", undefined)
    },
    close: () => {
      closed ??= (async () => {
        sweeper.stop()
        parts.cleanup.stop()
        dispatcher.draining = true
        dispatcher.calls.forEach((call) => dispatcher.fail(call, "draining", { begun: call.startedAt > 0 }))
        listeners.close()
        connectionLimit.closeAll()
        peers.close()
        link.close()
        await Promise.all([listener.close(), parts.kv.close(), parts.sql.close()])
      })()
      return closed
    }
  }
}

const formatAddress = ({ host, port }: Address): string => `${host.includes(":") ? `[${host}]` : host}:${port}`

const urlOf = (address: Address): string => `http://${formatAddress(address)}`
