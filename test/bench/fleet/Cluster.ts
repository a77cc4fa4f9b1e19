/** Makes planned changes to a cluster, and routes calls to it in the meantime. */
import * as Fs from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import manifest from "../../../package.json" with { type: "json" }
import * as UpgradePackage from "../../system/e2e/UpgradePackage.ts"
import * as Fleet from "./Fleet.ts"

const betweenRestartsMs = 5000
const upgradeMs = 900_000

const releases = `${Fleet.scratch}/releases`
const [major, minor] = manifest.version.split(".")
const nextVersion = `${major}.${Number(minor) + 1}.0`
const tarball = `shoal-${nextVersion}.tgz`

export interface Result extends Fleet.Reply {
  readonly name: string
}

export interface Options {
  /** The scenario's steps, separated by commas. */
  readonly steps: string
  readonly nodes: number
  readonly driver: string
  readonly isolation: string
  readonly root: number
  /** The CLI of the release to start with. */
  readonly entry?: string
}

interface Request {
  /** The path below the function's URL. */
  readonly path?: string
  /** JSON to send in a POST. */
  readonly body?: string
}

const countInstances = async (node: number): Promise<number> => {
  const { body, status } = await Fleet.admin(node, "/metrics")
  const count = /^shoal_gateway_instances(?:\{.*\})? (\d+)$/m.exec(body)?.[1]
  if (count === undefined) throw new Error(`n${node} did not report its instances: ${status} ${body.slice(0, 200)}`)
  return Number(count)
}

/** The nodes, behind a load balancer that knows which of them are being started or stopped. */
export class Cluster {
  readonly #options: Options
  readonly #serving = new Set<number>()
  #size = 0
  /** The nodes before this one have been replaced. */
  #oldest = 0
  /** Each function has its own turn, so that two periodic callers cannot each keep to some of the nodes. */
  readonly #turns = new Map<string, number>()

  constructor(options: Options) {
    this.#options = options
  }

  static async start(options: Options): Promise<Cluster> {
    Fs.mkdirSync(releases)
    if (options.steps.includes("upgrade")) await UpgradePackage.pack(Fleet.scratch, nextVersion)
    const cluster = new Cluster(options)
    for (let count = 0; count < options.nodes; count++) await cluster.add()
    return cluster
  }

  get nodes(): ReadonlyArray<number> {
    return [...Array(this.#size).keys()].slice(this.#oldest)
  }

  /** Tries another node if a connection is refused. */
  async call(name: string, request: Request = {}, retries = 3): Promise<Result> {
    const turn = this.#turns.get(name) ?? this.#turns.size
    this.#turns.set(name, turn + 1)
    const node = [...this.#serving][turn % this.#serving.size] ?? 0
    const { body, path = "" } = request
    const headers = body === undefined ? {} : { "content-type": "application/json" }
    const reply = await Fleet.request(node, `/function/${name}${path}`, body, headers)
    return reply.body.includes("ECONNREFUSED") && retries > 0
      ? this.call(name, request, retries - 1)
      : { ...reply, name }
  }

  countInstances(): Promise<ReadonlyArray<number>> {
    return Fleet.inTurn(this.nodes, countInstances)
  }

  add(): Promise<void> {
    return this.#start(this.#size++)
  }

  /** Starts the nodes again after they have all been killed. */
  async revive(): Promise<void> {
    await Promise.all(this.nodes.map((node) => this.#start(node)))
  }

  async restart(): Promise<void> {
    for (const node of this.nodes.toReversed()) {
      this.#serving.delete(node)
      await Fleet.stop(node)
      await this.#start(node)
      await sleep(betweenRestartsMs)
    }
  }

  /** Replaces each node with a new one, and deletes its data as soon as it has exited. */
  async replace(): Promise<void> {
    for (const node of this.nodes) {
      await this.add()
      this.#serving.delete(node)
      await Fleet.stop(node)
      Fs.rmSync(`${Fleet.scratch}/n${node}`, { recursive: true })
      this.#oldest++
    }
  }

  /** Resolves once every node runs the next release. With `processes`, an old process answers on the same port until it
   * exits, and its metrics would be mistaken for those of its replacement. */
  async upgrade(): Promise<void> {
    const replaced = this.#options.driver === "processes" ? this.nodes.flatMap(Fleet.pidsOf) : []
    Fs.renameSync(`${Fleet.scratch}/${tarball}`, `${releases}/${tarball}`)
    const deadline = performance.now() + upgradeMs
    for (let state = ""; !state.includes(`"phase":"over"`) || replaced.some(Fleet.isRunning); await sleep(1000)) {
      if (performance.now() > deadline) throw new Error(`the upgrade did not end: ${state.slice(0, 400)}`)
      state = (await Fleet.admin(0, "/system/release")).body
    }
    const { body } = await Fleet.admin(0, "/system/members")
    const upgraded = body.split(`"release":"${nextVersion}"`).length - 1
    if (upgraded < this.#size) throw new Error(`${upgraded} of ${this.#size} nodes run ${nextVersion}: ${body}`)
  }

  async #start(node: number): Promise<void> {
    const { driver, entry = Fleet.cli, isolation, root } = this.#options
    const flags = ["--releases", releases, "--release-hold", "10s", "--release-calls", "0", "--infrastructure", driver]
    // After an upgrade with `processes`, the seed gossips on its second port.
    if (driver === "processes" && node > 0) flags.push("--join", `127.0.0.1:${Fleet.gossipPortOf(0) + 1}`)
    await Fleet.start(node, isolation, { entry, flags, isRoot: root === 1, seed: this.#oldest })
    this.#serving.add(node)
  }
}
