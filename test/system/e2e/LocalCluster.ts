/** Runs real node processes on loopback for tests and benchmarks, using only the CLI and HTTP API. Stops only the
 * PIDs it started. Nodes run without root's privileges, as they do for users. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import assert from "node:assert/strict"
import { type ChildProcess, spawn } from "node:child_process"
import { mkdtemp, rm } from "node:fs/promises"
import * as Http from "node:http"
import * as Os from "node:os"
import * as Path from "node:path"
import * as NodeCipher from "../../../src/library/member/NodeCipher.ts"
import { Cipher } from "../../../src/library/membership/Cipher.ts"
import * as ClusterKey from "../../../src/library/membership/ClusterKey.ts"
import * as Directory from "../../../src/os/Directory.ts"
import { bundled } from "../../tools/Command.ts"
import * as Isolation from "../../tools/Isolation.ts"
import * as Privileges from "../../tools/Privileges.ts"
import * as Tokens from "../../tools/Tokens.ts"
import { hangTimeoutMs, waitUntil } from "../../tools/Waiting.ts"

export { waitUntil }

/** Node's default compile cache, shared even though each cluster has its own temporary directory. */
const compiled = Path.join(Os.tmpdir(), "node-compile-cache")

/** A stall on a busy machine must not replace the master of a test that is about something else. Benchmarks, and tests
 * that pass `realFailover`, use the default. */
const patience = "VITEST" in process.env ? { SHOAL_MASTER_TIMEOUT: "30s" } : undefined

/** A host for nodes that release an ephemeral port under load and bind it again. Outgoing connections come from
 * 127.0.0.1, where one of them could take the port in the meantime. */
export const restartHost = "127.0.0.2"

/** Derives the admin API's headers from a cluster key, as `shoal key token` does. */
export const adminHeaders = (key: string): { readonly authorization: string } => {
  const cipher = Effect.runSync(Effect.provide(Effect.service(Cipher), NodeCipher.layer))
  return { authorization: `Bearer ${ClusterKey.token(cipher, Result.getOrThrow(ClusterKey.parse(key)))}` }
}

export interface Answer {
  readonly status: number
  readonly headers: Http.IncomingHttpHeaders
  readonly body: string
}

export interface Run {
  readonly code: number | null
  readonly stdout: string
  readonly stderr: string
}

export class Node {
  readonly name: string
  readonly dataDir: string
  readonly process: ChildProcess
  readonly agent = new Http.Agent({ keepAlive: true, maxSockets: 64 })
  /** Sent with every call. */
  headers: Record<string, string> = {}
  http = ""
  gossip = ""
  stdout = ""
  stderr = ""
  exit: number | null | undefined = undefined

  constructor(name: string, dataDir: string, process: ChildProcess) {
    this.name = name
    this.dataDir = dataDir
    this.process = process
    process.stdout?.setEncoding("utf8").on("data", (text: string) => (this.stdout += text))
    process.stderr?.setEncoding("utf8").on(
      "data",
      (text: string) => (this.stderr = (this.stderr + text).slice(-200_000))
    )
    process.once("exit", (code, signal) => {
      this.exit = code ?? (signal === null ? null : -1)
      this.agent.destroy()
    })
  }

  get pid(): number {
    return this.process.pid ?? assert.fail(`${this.name} could not be started`)
  }

  get alive(): boolean {
    return this.exit === undefined
  }

  kill(signal: NodeJS.Signals): void {
    if (this.alive) this.process.kill(signal)
  }

  call(
    path: string,
    options: {
      readonly method?: string
      readonly body?: string | Uint8Array
      readonly headers?: Record<string, string>
      readonly timeoutMs?: number
    } = {}
  ): Promise<Answer> {
    const token = Tokens.isMissing(path, options.headers) ? Tokens.read(this.dataDir) : {}
    const headers = { ...token, ...this.headers, ...options.headers }
    return request(`${this.http}${path}`, { ...options, headers, agent: this.agent, isAnonymous: true })
  }

  /** Makes a request that must succeed. With a payload, it is a POST. */
  async json<A>(path: string, payload?: object): Promise<A> {
    const answer = await this.call(path, payload && { method: "POST", body: JSON.stringify(payload) })
    if (answer.status !== 200) throw new Error(`${this.name}${path}: ${answer.status} ${answer.body}`)
    return JSON.parse(answer.body) as A
  }
}

interface RequestOptions {
  readonly method?: string
  readonly body?: string | Uint8Array
  readonly headers?: Record<string, string>
  readonly agent?: Http.Agent
  readonly timeoutMs?: number
  /** Sends no token but the one in `headers`. */
  readonly isAnonymous?: boolean
}

/** The last token of each origin. Another node may have taken its port since. */
const tokens = new Map<string, Record<string, string>>()

/** Adds the node's local token if the route needs one, as the CLI does. */
export const request = async (url: string, options: RequestOptions = {}): Promise<Answer> => {
  const { origin, pathname } = new URL(url)
  if (options.isAnonymous === true || !Tokens.isMissing(pathname, options.headers)) return send(url, options)

  const sendWithToken = () => send(url, { ...options, headers: { ...tokens.get(origin), ...options.headers } })
  const answer = tokens.has(origin) ? await sendWithToken() : undefined
  if (answer !== undefined && answer.status !== 403) return answer

  tokens.set(origin, await Tokens.find(url))
  return sendWithToken()
}

const send = (url: string, options: RequestOptions): Promise<Answer> =>
  new Promise((resolve, reject) => {
    const call = Http.request(url, {
      method: options.method ?? "GET",
      headers: options.headers ?? {},
      ...(options.agent === undefined ? {} : { agent: options.agent }),
      timeout: options.timeoutMs ?? hangTimeoutMs
    }, (response) => {
      let body = ""
      response.setEncoding("utf8")
      response.on("data", (text: string) => (body += text))
      response.on("end", () => resolve({ status: response.statusCode ?? 0, headers: response.headers, body }))
      response.on("error", reject)
    })
    call.on("timeout", () => call.destroy(new Error(`no answer from ${url} in time`)))
    call.on("error", reject)
    call.end(options.body)
  })

/** Runs the CLI to completion. */
export const shoal = async (
  args: ReadonlyArray<string>,
  options: {
    readonly env?: Record<string, string>
    readonly entry?: string
    readonly timeoutMs?: number
    readonly input?: string
    readonly cwd?: string
  } = {}
): Promise<Run> => {
  const entry = options.entry ?? await bundled()
  return new Promise((resolve) => {
    const child = spawn(process.execPath, [entry, ...args], {
      cwd: options.cwd,
      env: { ...process.env, ...options.env },
      stdio: [options.input === undefined ? "ignore" : "pipe", "pipe", "pipe"]
    })
    child.stdin?.end(options.input)
    let stdout = ""
    let stderr = ""
    child.stdout?.setEncoding("utf8").on("data", (text: string) => (stdout += text))
    child.stderr?.setEncoding("utf8").on("data", (text: string) => (stderr += text))
    const timer = setTimeout(() => child.kill("SIGKILL"), options.timeoutMs ?? hangTimeoutMs)
    child.once("close", (code) => {
      clearTimeout(timer)
      resolve({ code, stdout, stderr })
    })
  })
}

export interface Status {
  readonly self: string
  readonly reign: { readonly epoch: number; readonly master: string | null } | null
  readonly role: "master" | "replica" | "worker"
  readonly replicas: ReadonlyArray<string>
  readonly members: { readonly alive: number; readonly suspect: number; readonly dead: number; readonly left: number }
  readonly functions: number
  readonly routes: number
}

export interface StartOptions {
  readonly args?: ReadonlyArray<string>
  /** Where all nodes listen; default 127.0.0.1. */
  readonly host?: string
  readonly env?: Readonly<Record<string, string>>
  /** Sent with every call. */
  readonly headers?: Record<string, string>
  /** The CLI entry point. Defaults to the bundle. */
  readonly entry?: string
  /** Entry points that replace `entry`, by node name. */
  readonly entries?: Readonly<Record<string, string>>
  /** Replaces a silent master as soon as a production node would. */
  readonly realFailover?: boolean
  /** Gives each node its own HOME instead of `--data-dir`. */
  readonly defaultDataDir?: boolean
  /** Lets the nodes keep root's privileges, if the test has them. */
  readonly privileged?: boolean
  /** Starts nodes as an operator would, without the tests' compile cache, short linger and inherited variables. */
  readonly plainEnv?: boolean
  /** Node.js flags, such as `--cpu-prof`. */
  readonly execArgv?: ReadonlyArray<string>
  /** Gives a node its own listen address and command prefix. */
  readonly placeOf?: (name: string) => { readonly host: string; readonly command: readonly [string, ...Array<string>] }
}

const baseEnv = ({ plainEnv = false, realFailover = false }: StartOptions): NodeJS.ProcessEnv =>
  plainEnv ? { PATH: process.env["PATH"] } : {
    NODE_COMPILE_CACHE: compiled,
    SHOAL_LINGER: "1s", // Most tests have no load balancer to wait for.
    ...Isolation.env,
    ...!realFailover && patience,
    ...process.env
  }

export class LocalCluster {
  readonly nodes: Array<Node> = []
  readonly folder: string
  private readonly options: StartOptions

  /** Uses an existing directory, which may hold the data of earlier nodes. */
  constructor(folder: string, options: StartOptions) {
    this.folder = folder
    this.options = options
  }

  /** A cluster without nodes, for tests that prepare data directories first. */
  static async empty(options: StartOptions = {}): Promise<LocalCluster> {
    return new LocalCluster(await mkdtemp(Path.join(Os.tmpdir(), "shoal-test-")), options)
  }

  /** Starts `size` nodes with `n1` as the seed, and waits for them to agree on members and master. */
  static async start(size: number, options: StartOptions = {}): Promise<LocalCluster> {
    const cluster = await LocalCluster.empty(options)
    try {
      await cluster.add("n1")
      await Promise.all(Array.from({ length: size - 1 }, (_, i) => cluster.add(`n${i + 2}`)))
      await cluster.settled(size)
      return cluster
    } catch (error) {
      await cluster.stop()
      throw error
    }
  }

  /** Adds a node, or restarts a stopped one on its data directory. */
  async add(
    name: string,
    options: {
      readonly join?: ReadonlyArray<string>
      readonly bind?: string
      readonly http?: string
      readonly host?: string
      readonly args?: ReadonlyArray<string>
      readonly env?: Readonly<Record<string, string>>
    } = {}
  ): Promise<Node> {
    const { args: extra = [], env, execArgv = [], headers = {}, placeOf, privileged = false } = this.options
    const place = placeOf?.(name)
    const host = options.host ?? place?.host ?? this.options.host ?? "127.0.0.1"
    const home = this.options.defaultDataDir === true ? Path.join(this.folder, name) : undefined
    const dataDir = home === undefined ? Path.join(this.folder, name) : Path.join(home, ".shoal", name)
    const join = options.join ?? this.alive.slice(0, 2).map((node) => node.gossip)
    const args = [
      "up",
      "--json",
      "--name",
      name,
      "--bind",
      options.bind ?? `${host}:0`,
      "--http",
      options.http ?? `${host}:0`,
      "--rpc",
      `${host}:0`,
      "--data",
      `${host}:0`,
      ...home === undefined ? ["--data-dir", dataDir] : []
    ]
    for (const seed of join) args.push("--join", seed)
    const entry = this.options.entries?.[name] ?? this.options.entry ?? await bundled()
    const whole = [process.execPath, ...execArgv, entry, ...args, ...extra, ...options.args ?? []] as const
    const [command, ...rest] = [...place?.command ?? [], ...privileged ? whole : Privileges.drop(whole)]
    const child = spawn(command ?? process.execPath, rest, {
      env: {
        // Tests that only need a public listener, or a network of their own, do not pay for sandboxes.
        SHOAL_ISOLATION: "off",
        ...baseEnv(this.options),
        ...home !== undefined && { HOME: home },
        TMPDIR: this.folder,
        ...env,
        ...options.env
      },
      stdio: ["ignore", "pipe", "pipe"]
    })
    const node = new Node(name, dataDir, child)
    node.headers = headers
    this.nodes.push(node)
    await waitUntil(`${name} listens`, async () => {
      if (!node.alive) return true
      for (const line of node.stdout.split("\n")) {
        if (!line.startsWith("{")) continue
        const said = JSON.parse(line) as { readonly http?: string; readonly gossip?: string }
        // The name of this event differs in release 0.1.0.
        if (said.http === undefined || said.gossip === undefined) continue
        node.http = said.http.startsWith("http") ? said.http : `http://${said.http}`
        node.gossip = said.gossip
        return true
      }
      return false
    })
    if (!node.alive) throw new Error(`${name} exited with ${node.exit}: ${node.stderr}`)
    if (!privileged) Privileges.assertDropped(child.pid)
    return node
  }

  /** Restarts a node with the same name, data directory and gossip address. */
  again(node: Node): Promise<Node> {
    return this.add(node.name, { bind: node.gossip })
  }

  get alive(): Array<Node> {
    return this.nodes.filter((node) => node.alive)
  }

  node(name: string): Node {
    const node = this.alive.find((candidate) => candidate.name === name)
    if (node === undefined) throw new Error(`no living node ${name}`)
    return node
  }

  status(node: Node): Promise<Status> {
    return node.json<Status>("/system/status")
  }

  /** Waits until all live nodes see `size` members and agree on a live master. */
  async settled(size: number): Promise<string> {
    return waitUntil("all see all and one master", async () => {
      const all = await Promise.all(this.alive.map((node) => this.status(node)))
      const masters = new Set(all.map((status) => status.reign?.master))
      const master = all[0]?.reign?.master
      if (masters.size !== 1 || master === undefined || master === null) return false
      if (!this.alive.some((node) => node.name === master)) return false
      if (all.some((status) => status.members.alive !== size)) return false
      return master
    })
  }

  /** Kills all nodes and deletes their data. */
  async stop(): Promise<void> {
    for (const node of this.alive) node.kill("SIGKILL")
    await Promise.all(this.nodes.map((node) => ended(node)))
    // The nodes' children may still be writing as they exit.
    await rm(this.folder, { recursive: true, force: true, maxRetries: 10 }).catch(() => Directory.remove(this.folder))
  }
}

export const ended = (node: Node): Promise<void> =>
  node.alive ? new Promise((resolve) => node.process.once("exit", () => resolve())) : Promise.resolve()
