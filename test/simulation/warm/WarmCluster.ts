/** A cluster of real gateways and real movers on small simulated machines. Membership and the routing table are fakes,
 * and a route takes as long to appear as it does on a replica. */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Logger from "effect/Logger"
import * as Scope from "effect/Scope"
import assert from "node:assert"
import * as Http from "node:http"
import type * as Link from "../../../src/contract/protocol/Link.ts"
import { machineOf } from "../../../src/contract/protocol/Twins.ts"
import { StartupChecks } from "../../../src/contract/StartupCheck.ts"
import type { ClusterView } from "../../../src/library/cluster/state/ClusterView.ts"
import * as FeatureLevel from "../../../src/library/cluster/state/FeatureLevel.ts"
import * as Store from "../../../src/library/cluster/Store.ts"
import type * as Member from "../../../src/library/swim/Member.ts"
import * as AesGcm from "../../../src/os/AesGcm.ts"
import { Connection } from "../../../src/platform/placement/LocalGateway.ts"
import * as Mover from "../../../src/platform/placement/Mover.ts"
import * as Survey from "../../../src/platform/placement/Survey.ts"
import { KeyChain } from "../../../src/platform/secrets/KeyChain.ts"
import * as Gateway from "../../../src/runtime/gateway/Gateway.ts"
import * as Fakes from "../../runtime/gateway/Fakes.ts"
import { MemoryNetwork } from "../../runtime/gateway/MemoryNetwork.ts"
import * as Nodes from "../../runtime/gateway/Nodes.ts"
import * as SmallMachine from "../../runtime/gateway/SmallMachine.ts"
import * as SimulatedClock from "../../tools/SimulatedClock.ts"

export interface Options {
  readonly functions: ReadonlyArray<Link.Version>
  /** By default, a function takes 18 MB and starts in half a second. */
  readonly apps?: Readonly<Record<string, SmallMachine.App>>
  readonly totalMb?: number
  readonly warmRestore?: number | "off"
}

export interface Node {
  readonly id: string
  readonly release: string
  readonly gateway: Gateway.Gateway
  readonly control: Fakes.FakeControl
  readonly executor: Fakes.FakeExecutor
  readonly connection: Connection
  readonly mover: Mover.Mover["Service"]
  readonly machine: ReturnType<typeof SmallMachine.install>
  /** Ends the process. */
  readonly exit: () => Promise<void>
  /** Whether clients connect to it. */
  isListed: boolean
}

const registrationMs = 100
const lingerMs = 200
const keyId = "0".repeat(16)
const sealingKey = new Uint8Array(32)

const runOf = (id: string, bootId: number) => ({ id: id as Member.MemberId, bootId: bootId as Member.BootId })

const toEffectClock = ({ now, setTimer }: SimulatedClock.RunningClock): Clock.Clock => {
  const nanos = () => BigInt(now()) * 1_000_000n
  return {
    currentTimeMillisUnsafe: now,
    currentTimeNanosUnsafe: nanos,
    monotonicTimeNanosUnsafe: nanos,
    currentTimeMillis: Effect.sync(now),
    currentTimeNanos: Effect.sync(nanos),
    monotonicTimeNanos: Effect.sync(nanos),
    sleep: (duration) =>
      Effect.callback((resume) => Effect.sync(setTimer(Duration.toMillis(duration), () => resume(Effect.void))))
  }
}

export class WarmCluster implements AsyncDisposable {
  readonly clock: SimulatedClock.RunningClock
  readonly network: MemoryNetwork
  readonly state = new Fakes.FakeCluster()
  readonly nodes = new Map<string, Node>()
  /** Each node's data directory. */
  readonly disks = new Map<string, Map<string, Uint8Array>>()
  /** The warnings and errors of the gateways and the movers. */
  readonly warnings: Array<string> = []
  readonly failures: Array<string> = []
  /** The functions that a call has waited for. */
  readonly waited = new Set<string>()
  /** The instances that fail every call. */
  readonly broken = new Set<Fakes.FakeInstance>()
  /** The number of instances that have started. */
  starts = 0
  kernelKills = 0
  readonly #options: Options
  readonly #memoryUsers = new Map<string, Set<() => number>>()
  readonly #context: Context.Context<never>
  #boots = 0
  #turn = 0

  static async start(size: number, options: Options): Promise<WarmCluster> {
    const cluster: WarmCluster = new WarmCluster(await SimulatedClock.start(() => cluster.network.close()), options)
    for (let i = 1; i <= size; i++) await cluster.join(`n${i}`)
    await cluster.clock.advance(2000)
    cluster.state.functions = options.functions.map(Fakes.functionOf)
    cluster.push()
    return cluster
  }

  private constructor(clock: SimulatedClock.RunningClock, options: Options) {
    this.clock = clock
    this.network = new MemoryNetwork(clock)
    this.#options = options
    const logger = Logger.make(({ logLevel, message }) => logLevel === "Info" || this.warnings.push(String(message)))
    this.#context = Context.make(Clock.Clock, toEffectClock(clock)).pipe(
      Context.add(Logger.CurrentLoggers, new Set([logger])),
      Context.add(Mover.RestoreDelay, options.warmRestore ?? 0)
    )
  }

  node(id: string): Node {
    return this.nodes.get(id) ?? assert.fail(`${id} is not running`)
  }

  run<A>(effect: Effect.Effect<A>): Promise<A> {
    return Effect.runPromiseWith(this.#context)(effect)
  }

  /** Sends the catalog and the members to every node. */
  push(): void {
    for (const node of this.nodes.values()) this.#push(node)
  }

  #push({ connection, control }: Node): void {
    const { canaries, functions } = this.state
    control.push()
    connection.onCatalog({ canaries, functions, removed: [], whole: true })
  }

  /** Sets the secret `TOKEN` on every node. A gradual write keeps the `immediateAt` of the one before. */
  setSecret(text: string, immediateAt: number): void {
    const chain = new KeyChain(AesGcm)
    chain.addKey(keyId, sealingKey)
    const value = { name: "TOKEN", sealed: chain.seal({ key: keyId, text }), immediateAt }
    const change = { functions: [], removed: [], whole: true, values: [{ kind: "secret", name: "token", value }] }
    for (const { control } of this.nodes.values()) control.link.notify("catalog", change)
  }

  #setMember(member: Link.Member): void {
    const { members } = this.state
    const at = members.findIndex(({ id }) => id === member.id)
    members.splice(at === -1 ? members.length : at, 1, member)
    for (const { control } of this.nodes.values()) control.link.notify("view", { epoch: 1, members: [...members] })
  }

  #setStatus(id: string, status: Link.Member["status"]): void {
    const member = this.state.members.find((each) => each.id === id) ?? assert.fail(id)
    for (const nodes of this.state.routes.values()) nodes.delete(id)
    for (const [version, holder] of this.state.leases) if (holder === id) this.state.leases.delete(version)
    this.#setMember({ ...member, status })
  }

  #viewOf(self: string, bootId: number): ClusterView {
    const members = this.state.members.map(({ release = "", startedAt = 0, status, ...member }) => ({
      ...runOf(member.id, member.bootId),
      status,
      startedAt,
      role: undefined,
      incarnation: 0 as Member.Incarnation,
      address: { host: "", port: 0 },
      meta: { level: FeatureLevel.current, release, eligible: true, http: "", rpc: "", data: "", tags: {} }
    }))
    const own = runOf(self, bootId)
    return {
      self: own.id,
      bootId: own.bootId,
      members,
      role: "worker",
      reign: undefined,
      replicas: [],
      lost: undefined
    }
  }

  async join(id: string, release = "1.0.0"): Promise<Node> {
    const { clock, network, state } = this
    const { apps, functions, totalMb = 850 } = this.#options
    const bootId = ++this.#boots
    const host = `${id} ${bootId}`
    const member: Link.Member = { id, bootId, status: "alive", data: undefined, release }
    const names = new Map(functions.map(({ name, version }) => [version, name]))
    const respond: Fakes.Handler = (_, stream, instance) =>
      Fakes.reply(stream, names.get(instance.version) ?? "", {
        status: this.broken.has(instance) ? 500 : 200,
        headers: [["x-token", instance.env["TOKEN"] ?? ""]]
      })
    const executor = new Fakes.FakeExecutor(id, respond)
    executor.boot = async () => void this.starts++
    const users = this.#memoryUsers.get(machineOf(id)) ?? new Set()
    this.#memoryUsers.set(machineOf(id), users)
    const sizes = Object.fromEntries(functions.map(({ name }) => [name, apps?.[name] ?? { mb: 18, bootMs: 500 }]))
    const machine = SmallMachine.install(executor, clock, { totalMb, apps: sizes, users })
    const control = new Fakes.FakeControl(state, member, clock)
    const gateway = await Gateway.makeGateway({
      ...network.attach(host),
      clock,
      http: { host: "127.0.0.1", port: 0 },
      data: { host: "127.0.0.1", port: 0 },
      self: { id, bootId, label: "test" },
      executor,
      link: control.gateway,
      sealingKeys: { onSealingKey: (add) => add(keyId, sealingKey) },
      log: ({ level, message }) => void (level === "info" || this.warnings.push(message))
    })
    const connection = this.#connect(control)
    const scope = Scope.makeUnsafe()
    const mover = await this.run(Scope.provide(this.#makeMover(member, connection), scope))
    const exit = async () => {
      this.nodes.delete(id)
      this.kernelKills += machine.kernelKills.length
      await this.run(Scope.close(scope, Exit.void))
      for (const socket of network.sockets) if (socket.hosts.includes(host)) socket.destroy()
      network.cut(host)
      await gateway.close()
      machine.exit()
    }
    const node = { id, release, gateway, control, executor, connection, mover, machine, exit, isListed: true }
    this.nodes.set(id, node)
    this.#setMember({ ...member, data: `127.0.0.1:${gateway.addresses.data.port}`, startedAt: clock.now() })
    this.#push(node)
    return node
  }

  /** Does the part of `LinkServer` that moves depend on. */
  #connect({ link, self: { bootId, id } }: Fakes.FakeControl): Connection {
    const { leases, members, routes } = this.state
    const connection = new Connection()
    const later = (change: () => void): void => {
      connection.warmSetChanged.openUnsafe()
      const isAlive = () => members.some((_) => _.id === id && _.bootId === bootId && _.status === "alive")
      this.clock.setTimer(registrationMs, () => isAlive() && change())
    }
    link.handle({
      evicted: (warm) => connection.onEvicted(warm),
      started: (version) =>
        later(() => {
          leases.delete(version)
          routes.set(version, (routes.get(version) ?? new Map()).set(id, bootId))
        }),
      stopped: (version) => later(() => routes.get(version)?.delete(id))
    })
    connection.connect(link, new StartupChecks(link, { inOrder: () => {}, requestLease: () => Effect.void }))
    return connection
  }

  #makeMover({ bootId, id }: Link.Member, gateway: Connection) {
    const view = Effect.sync(() => this.#viewOf(id, bootId))
    const locate = (version: string) =>
      Effect.sync(() => ({
        lease: "none" as const,
        nodes: [...this.state.routes.get(version) ?? []].map(([id, bootId]) => runOf(id, bootId))
      }))
    const cluster = { view, locate, endLease: () => Effect.void }
    // The real figure depends on the load of the machine that runs the test.
    const load = (node: string) =>
      Effect.map(this.nodes.get(node)?.connection.load ?? Effect.undefined, (_) => _ && { ..._, spareCores: 2 })
    const disk = this.disks.get(id) ?? new Map()
    this.disks.set(id, disk)
    return Mover.make({
      gateway,
      view,
      store: Store.makeMemory(disk),
      survey: Survey.make({ cluster, gateway, load }),
      ready: Effect.andThen(gateway.index.isSynced.await, Effect.delay(Effect.succeed({ isCutOff: false }), 1000)),
      askDonor: (donor, request) => this.nodes.get(donor)?.mover.donate(request) ?? Effect.succeed(0)
    })
  }

  /** Stops a node as `NodeShutdown` does. Returns how long it took to hand over. */
  async stop(id: string): Promise<number> {
    const node = this.node(id)
    const began = this.clock.now()
    await this.run(node.mover.handOver)
    const tookMs = this.clock.now() - began
    node.isListed = false
    node.control.link.notify("draining", undefined)
    this.#setStatus(id, "left")
    await node.gateway.drain(lingerMs)
    await node.exit()
    return tookMs
  }

  /** Stops a node as an upgrade does. */
  async retire(id: string): Promise<void> {
    await this.run(this.node(id).mover.evacuate)
    await this.stop(id)
  }

  async crash(id: string): Promise<void> {
    await this.node(id).exit()
    this.#setStatus(id, "dead")
  }

  async restart(id: string, release = this.node(id).release): Promise<void> {
    await this.stop(id)
    await this.clock.advance(1000)
    await this.join(id, release)
  }

  /** Replaces every node in the order of an upgrade: the canaries first, and then a fifth of the nodes at a time. */
  async upgrade(driver: "in-place" | "processes", release: string): Promise<void> {
    const ids = [...this.nodes.keys()]
    const count = Math.ceil(ids.length / 10)
    const successorOf = (id: string) => driver === "in-place" ? id : machineOf(id) === id ? `${id}.b` : machineOf(id)
    const launch = async (id: string) => {
      if (driver === "in-place") await this.retire(id)
      await this.clock.advance(1000)
      const successor = await this.join(successorOf(id), release)
      successor.isListed = driver === "in-place"
    }
    const takeOver = async (id: string) => {
      if (driver === "in-place") return
      this.node(successorOf(id)).isListed = true
      await this.retire(id)
    }
    const divide = (canaries: Link.Canaries | undefined) => {
      this.state.canaries = canaries
      this.push()
    }
    const canaries = ids.slice(0, count)
    await Promise.all(canaries.map(launch))
    divide({ nodes: canaries.map(successorOf), share: 1000, release, stage: "s", isPromoted: false })
    await this.clock.advance(15_000)
    divide({ nodes: [], share: 1000, release, isPromoted: true })
    await Promise.all(canaries.map(takeOver))
    const batch = Math.max(1, Math.floor(ids.length / 5))
    for (let at = count; at < ids.length; at += batch) {
      await Promise.all(ids.slice(at, at + batch).map((id) => launch(id).then(() => takeOver(id))))
      await this.clock.advance(1000)
    }
    divide(undefined)
  }

  /** Starts a function on a node, as a deploy does. */
  async deploy(manifest: Link.Version, id: string): Promise<void> {
    const check = this.node(id).control.check(manifest)
    assert.strictEqual((await check.result)._tag, "Started")
    check.end("live")
  }

  /** Calls a function through the next node that a load balancer would pick. */
  async call(name: string, via?: string): Promise<Nodes.Answer> {
    const listed = [...this.nodes.values()].filter(({ isListed }) => isListed)
    const node = via === undefined ? listed[this.#turn++ % listed.length] ?? assert.fail("no node") : this.node(via)
    const { port } = node.gateway.addresses.http
    const agent = Object.assign(new Http.Agent(), { createConnection: () => this.network.connect(port) })
    const answer = await Nodes.call({ port }, `/function/${name}`, { agent, method: "POST", body: "x" })
    if (answer.status !== 200 || answer.text !== name) this.failures.push(`${name}: ${answer.status} ${answer.text}`)
    if ("x-shoal-start-wait" in answer.headers) this.waited.add(name)
    return answer
  }

  /** Calls each function once in every period, until the result is called. */
  visit(names: ReadonlyArray<string>, periodMs: number): () => Promise<unknown> {
    const calls = new Set<Promise<unknown>>()
    let next = 0
    let cancel = () => {}
    const tick = (): void => {
      const call = this.call(names[next++ % names.length] ?? "").catch((error) => this.failures.push(String(error)))
      calls.add(call)
      void call.then(() => calls.delete(call))
      cancel = this.clock.setTimer(periodMs / names.length, tick)
    }
    tick()
    return () => {
      cancel()
      return Promise.all(calls)
    }
  }

  /** The names of the functions that have an instance on a node. */
  runningOn(id: string): ReadonlyArray<string> {
    const running = this.node(id).executor.started.filter(({ isClosed }) => !isClosed).map(({ version }) => version)
    return running.map((version) => Buffer.from(version, "hex").toString().replace(/\.+$/, ""))
  }

  get counts(): ReadonlyArray<number> {
    return [...this.nodes.keys()].map((id) => this.runningOn(id).length)
  }

  get warm(): ReadonlySet<string> {
    return new Set([...this.nodes.keys()].flatMap((id) => this.runningOn(id)))
  }

  hostsOf(name: string): ReadonlyArray<string> {
    return [...this.nodes.keys()].filter((id) => this.runningOn(id).includes(name))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.nodes.values()].map(({ exit }) => exit()))
    this.network.close()
    await this.clock.stop()
  }
}
