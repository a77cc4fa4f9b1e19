/** Runs gateways with fake backends, on loopback sockets or in memory, and provides an HTTP test client. */
import * as Http from "node:http"
import * as Net from "node:net"
import type * as Link from "../../../src/contract/protocol/Link.ts"
import * as Gateway from "../../../src/runtime/gateway/Gateway.ts"
import type { Log } from "../../../src/runtime/gateway/Log.ts"
import * as SimulatedClock from "../../tools/SimulatedClock.ts"
import * as Fakes from "./Fakes.ts"
import { MemoryNetwork } from "./MemoryNetwork.ts"

export interface Node {
  readonly id: string
  readonly gateway: Gateway.Gateway
  readonly control: Fakes.FakeControl
  readonly executor: Fakes.FakeExecutor
  readonly port: number
  readonly dataPort: number
  /** Creates an HTTP agent that reaches the node. */
  readonly agent: (options?: Http.AgentOptions) => Http.Agent
  readonly log: Array<Parameters<Log>[0]>
  /** Cuts its data connections, as if its process had been killed. */
  readonly kill: () => void
  /** Suspends or resumes traffic on the node's data connections without closing them. */
  readonly freeze: (frozen: boolean) => void
}

export interface Nodes extends AsyncDisposable {
  readonly cluster: Fakes.FakeCluster
  readonly nodes: ReadonlyArray<Node>
  readonly first: Node
  readonly second: Node
  /** Sends the member list and catalog to every node. */
  readonly push: () => void
}

interface Way {
  readonly port: number
  readonly cut: () => void
  readonly freeze: (frozen: boolean) => void
}

/** A TCP proxy that can be disconnected or paused. */
const relay = (port: number): Promise<Way> =>
  new Promise((done) => {
    const sockets = new Set<Net.Socket>()
    const pairs = new Set<readonly [Net.Socket, Net.Socket]>()
    let isFrozen = false
    const flow = (near: Net.Socket, far: Net.Socket) => {
      if (isFrozen) near.unpipe().pause()
      else near.pipe(far)
    }
    const freeze = (frozen: boolean) => {
      isFrozen = frozen
      for (const [near, far] of pairs) {
        flow(near, far)
        flow(far, near)
      }
    }
    const server = Net.createServer((near) => {
      const far = Net.connect(port, "127.0.0.1")
      for (const socket of [near, far]) {
        sockets.add(socket)
        socket.on("error", () => {})
        socket.on("close", () => [near, far].forEach((each) => each.destroy()))
      }
      pairs.add([near, far])
      flow(near, far)
      flow(far, near)
    })
    server.unref()
    const cut = () => {
      server.close()
      for (const socket of sockets) socket.destroy()
    }
    server.listen(0, "127.0.0.1", () => {
      const address = server.address()
      done({ port: typeof address === "object" && address !== null ? address.port : 0, cut, freeze })
    })
  })

const loopback = { host: "127.0.0.1", port: 0 }

/** A bound socket, as a previous process would leave it. The gateway closes it. */
const inherit = () => ({ ...loopback, descriptor: Reflect.get(Net, "_createServerHandle")(loopback.host, 0, 4).fd })

const addNode = async (
  cluster: Fakes.FakeCluster,
  options: {
    readonly id: string
    readonly bootId: number
    readonly handler: Fakes.Handler
    readonly tuning: Tuning
    readonly isRestart: boolean
    readonly clients: Gateway.Options["clients"]
    readonly telemetry: Gateway.Options["telemetry"]
    readonly network: MemoryNetwork | undefined
    readonly prepare: Options["prepare"]
  }
): Promise<Node> => {
  const { bootId, clients, handler, id, isRestart, network, telemetry, tuning } = options
  const executor = new Fakes.FakeExecutor(id, handler)
  const log: Node["log"] = []
  const member: Link.Member = { id, bootId, status: "alive", data: undefined }
  const control = new Fakes.FakeControl(cluster, member, network?.clock)
  if (network !== undefined) options.prepare?.(executor, network.clock)
  const gateway = await Gateway.makeGateway({
    ...network?.attach(id),
    clock: network?.clock,
    http: !isRestart ? loopback : network === undefined ? inherit() : { ...loopback, descriptor: 3 },
    data: loopback,
    self: { id, bootId, label: "test" },
    executor,
    link: control.gateway,
    log: (line) => log.push(line),
    clients,
    telemetry,
    tuning
  })
  const { data, http } = gateway.addresses
  const way: Way = network === undefined
    ? await relay(data.port)
    : { port: data.port, cut: () => network.cut(id), freeze: (frozen) => network.freeze(id, frozen) }
  cluster.members.push({ ...member, data: `127.0.0.1:${way.port}` })
  return {
    id,
    gateway,
    control,
    executor,
    port: http.port,
    dataPort: data.port,
    agent: (settings) =>
      Object.assign(new Http.Agent(settings), network && { createConnection: () => network.connect(http.port) }),
    log,
    kill: way.cut,
    freeze: way.freeze
  }
}

type Tuning = Partial<Gateway.Tuning>

interface Options {
  readonly handler: Fakes.Handler
  readonly functions: ReadonlyArray<Link.Version>
  readonly count?: number
  readonly tuning?: Tuning
  /** Whether the nodes inherit their HTTP sockets. */
  /** Leaves the nodes without a view and a catalog, until `push`. */
  readonly isStarting?: boolean
  readonly isRestart?: boolean
  readonly clients?: Gateway.Options["clients"]
  readonly telemetry?: Gateway.Options["telemetry"]
  /** Adapts a simulated node's executor before its gateway starts. */
  readonly prepare?: (executor: Fakes.FakeExecutor, clock: MemoryNetwork["clock"]) => void
}

const launch = async (options: Options, network?: MemoryNetwork): Promise<Nodes> => {
  const cluster = new Fakes.FakeCluster()
  cluster.functions = options.functions.map(Fakes.functionOf)
  const nodes: Array<Node> = []
  for (let at = 0; at < (options.count ?? 1); at++) {
    // Most tests are about a node that has been running for a while.
    const tuning = { ...options.isRestart !== true && { catchUpMs: 0 }, ...options.tuning }
    const id = `n${at + 1}`
    const { clients, handler, isRestart = false, prepare, telemetry } = options
    const settings = { id, bootId: at + 1, handler, isRestart, tuning, clients, telemetry, network, prepare }
    nodes.push(await addNode(cluster, settings))
  }
  const push = () => nodes.forEach((node) => node.control.push())
  if (options.isStarting !== true) push()
  const [first, second = first] = nodes
  if (first === undefined || second === undefined) throw new Error("a cluster has a node")
  return {
    cluster,
    nodes,
    first,
    second,
    push,
    [Symbol.asyncDispose]: async () => {
      await Promise.all(nodes.map((node) => node.gateway.close()))
      nodes.forEach((node) => node.kill())
    }
  }
}

/** Starts nodes on loopback sockets and real time. */
export const start = (options: Options): Promise<Nodes> => launch(options)

export interface Simulation extends Nodes {
  readonly clock: SimulatedClock.RunningClock
  readonly network: MemoryNetwork
}

/** Starts nodes in memory. Their time passes only while the test waits. */
export const simulate = async (options: Options): Promise<Simulation> => {
  const clock = await SimulatedClock.start(() => network.close())
  const network: MemoryNetwork = new MemoryNetwork(clock)
  const nodes = await launch(options, network)
  return {
    ...nodes,
    clock,
    network,
    [Symbol.asyncDispose]: async () => {
      await nodes[Symbol.asyncDispose]()
      network.close()
      await clock.stop()
    }
  }
}

export interface Answer {
  readonly status: number
  readonly headers: Http.IncomingHttpHeaders
  readonly text: string
  /** True if the response was truncated. */
  readonly cut: boolean
}

export interface Asking {
  readonly method?: string
  readonly headers?: Http.OutgoingHttpHeaders
  readonly body?: string | Uint8Array
  /** Gets the request before its body is sent. */
  readonly onRequest?: (request: Http.ClientRequest) => void
  readonly agent?: Http.Agent
}

type Target = Pick<Node, "port"> & Partial<Pick<Node, "agent">>

/** Opens a request; the caller reads the response. */
export const open = (node: Target, path: string, asking: Asking = {}): Promise<Http.IncomingMessage> =>
  new Promise((done, failed) => {
    const { agent = node.agent?.() ?? false, body, headers = {}, method = "GET", onRequest } = asking
    const request = Http.request({ host: "127.0.0.1", port: node.port, path, method, headers, agent }, done)
    request.on("error", failed)
    onRequest?.(request)
    if (onRequest === undefined) request.end(body)
  })

export const read = (response: Http.IncomingMessage): Promise<Answer> =>
  new Promise((done) => {
    const chunks: Array<Buffer> = []
    const finish = (cut: boolean) => () =>
      done({
        status: response.statusCode ?? 0,
        headers: response.headers,
        text: Buffer.concat(chunks).toString(),
        cut
      })
    response.on("data", (chunk: Buffer) => chunks.push(chunk))
    response.on("end", finish(false))
    response.on("aborted", finish(true))
    response.on("error", finish(true))
  })

export const call = async (node: Target, path: string, asking?: Asking): Promise<Answer> =>
  read(await open(node, path, asking))

export const errorOf = (answer: Answer): { readonly [field: string]: unknown } => JSON.parse(answer.text)

/** Polls until the condition holds. The test's timeout bounds the wait. */
export const until = async (holds: () => boolean): Promise<void> => {
  while (!holds()) await new Promise((done) => setImmediate(done))
}
