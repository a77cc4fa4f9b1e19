/** A harness for upgrading a real cluster under load. Replacement nodes are not its children, so it finds them by
 * cluster directory. */
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import * as Leftovers from "../../tools/Leftovers.ts"
import { ended, LocalCluster, request, restartHost, type Status, waitUntil } from "./LocalCluster.ts"
import * as Load from "./UpgradeLoad.ts"
import * as Package from "./UpgradePackage.ts"

type Release = Schemas.ReleaseStatus

export interface Running {
  readonly name: string
  readonly pid: number
}

export interface Settled {
  readonly names: ReadonlyArray<string>
  readonly version: string
  readonly master: string
}

const quick = ["--release-hold=500ms", "--release-calls=50", "--release-shares=20%"]
const json = { "content-type": "application/json" }

const read = (path: string): string => {
  try {
    return Fs.readFileSync(path, "latin1")
  } catch {
    return "" // The process has exited.
  }
}

/** Whether all threads have exited. Others may hold sockets after the main thread ends. */
const isGone = (pid: number): boolean => {
  const folder = `/proc/${pid}/task`
  return !Fs.existsSync(folder) ||
    Fs.readdirSync(folder).every((thread) => !/^ [^XZ]/.test(read(`${folder}/${thread}/stat`).split(")").at(-1) ?? ""))
}

export class Trial {
  readonly cluster: LocalCluster
  readonly load: Load.Load
  /** The client URLs, which stay the same when nodes are replaced. */
  urls: ReadonlyArray<string>
  /** URLs by original node name. A successor's name ends in `.b`. */
  readonly #places: ReadonlyMap<string, string>
  readonly #folder: string

  private constructor(folder: string, cluster: LocalCluster, load: Load.Load) {
    this.#folder = folder
    this.cluster = cluster
    this.load = load
    this.#places = new Map(cluster.alive.map(({ http, name }) => [name, http]))
    this.urls = [...this.#places.values()]
  }

  static async start(options: {
    readonly size: number
    readonly perSecond: number
    readonly args?: ReadonlyArray<string>
  }): Promise<Trial> {
    const { args = [], perSecond, size } = options
    const driver = args.some((each) => each.startsWith("--infrastructure")) ? [] : ["--infrastructure=processes"]
    const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-releases-"))
    const entry = await Package.install(folder, "1.0.0")
    const source = Path.join(folder, "releases")
    Fs.mkdirSync(source)
    const cluster = await LocalCluster.start(size, {
      entry,
      host: restartHost,
      args: [`--releases=${source}`, ...quick, ...driver, ...args]
    })
    try {
      const [first] = cluster.alive
      const body = JSON.stringify({ service: "work", bundle: Buffer.from(Load.source).toString("base64") })
      if (first === undefined) throw new Error("no node runs")
      const deployed = await first.call("/system/functions", { method: "POST", headers: json, body })
      if (deployed.status !== 200) throw new Error(deployed.body)
      const urls = cluster.alive.map(({ http }) => `${http}/function/work`)
      return new Trial(folder, cluster, new Load.Load(urls, perSecond))
    } catch (error) {
      await cluster.stop()
      throw error
    }
  }

  /** Publishes a release to the cluster's upgrade source. */
  offer(version: string, changes?: Package.Changes): Promise<void> {
    return Package.pack(Path.join(this.#folder, "releases"), version, changes)
  }

  async #ask<A>(path: string, body?: unknown, urls = this.urls): Promise<A> {
    let last: unknown
    for (const url of urls) {
      const options = body === undefined ? {} : { method: "POST", headers: json, body: JSON.stringify(body) }
      const answer = await request(`${url}${path}`, options).catch((error: unknown) => void (last = error))
      if (answer?.status === 200) return JSON.parse(answer.body) as A
      last = answer?.body ?? last
    }
    throw new Error(`no node answers at ${path}: ${String(last)}`)
  }

  release(): Promise<Release> {
    return this.#ask("/system/release")
  }

  async tell(action: "apply" | "promote" | "retry" | "finalize" | "abort"): Promise<void> {
    await waitUntil(`the cluster to take the command ${action}`, () => this.#ask("/system/release", { action }))
  }

  /** Waits for an upgrade state. Times out only when progress stops, and then reports the steps so far. */
  async until(what: string, check: (status: Release) => boolean | Promise<boolean>): Promise<Release> {
    for (let last = "";;) {
      const { isThere, status, steps } = await waitUntil(what, async () => {
        const status = await this.release()
        const { found, problem, release } = status
        const steps = JSON.stringify({ found, problem, steps: release?.steps.map(({ text }) => text) })
        const isThere = await check(status)
        if (isThere || steps !== last) return { isThere, status, steps }
        throw new Error(steps)
      })
      if (isThere) return status
      last = steps
    }
  }

  /** Lists the running node processes. */
  running(): ReadonlyArray<Running> {
    return Leftovers.processes(this.cluster.folder).flatMap(({ command, pid }) => {
      const name = / up .*--name[= ](\S+)/.exec(command)?.[1]
      return name === undefined ? [] : [{ name, pid }]
    })
  }

  /** Waits until the upgrade ends and all processes are members with the same release and master. */
  async settled(): Promise<Settled> {
    return waitUntil("all nodes to run one release and to have one master", async () => {
      const names = this.running().map(({ name }) => name).toSorted()
      const all = await Promise.all(this.urls.map(async (url) => ({
        ...JSON.parse((await request(`${url}/system/status`)).body) as Status,
        ...JSON.parse((await request(`${url}/system/release`)).body) as Release
      })))
      const [one] = all
      const version = one?.running ?? ""
      const master = one?.reign?.master ?? ""
      const isWhole = all.every(({ members, reign, release, running }) =>
        members.alive === names.length && reign?.master === master && running === version && release?.phase === "over"
      )
      const isKnown = all.every(({ self }) => names.includes(self)) && names.includes(master)
      if (isWhole && isKnown) return { names, version, master }
      const seen = all.map(({ members, reign, release, running, self }) => ({
        self,
        running,
        reign,
        members,
        phase: release?.phase
      }))
      throw new Error(JSON.stringify({ names, seen, steps: one?.release?.steps.map(({ text }) => text) }))
    })
  }

  async master(): Promise<string> {
    const { reign } = await this.#ask<Status>("/system/status")
    return reign?.master ?? ""
  }

  /** Whether a node has learned that it may leave. Other nodes answer for it once it has closed its listener. */
  async #mayLeave(name: string, url: string): Promise<boolean> {
    const { release } = await this.#ask<Release>("/system/release", undefined, [url, ...this.urls])
    return release?.steps.some(({ text }) => /^(.+) may leave/.exec(text)?.[1]?.split(", ").includes(name)) === true
  }

  #takeOutOfRotation(url: string): void {
    this.load.leave(url)
    this.urls = this.urls.filter((one) => one !== url)
  }

  /** Kills a node and takes it out of rotation. Returns a predicate for the lost calls that the kill explains. */
  async kill(name: string): Promise<(loss: Load.Loss) => boolean> {
    const found = this.running().find((one) => one.name === name)
    if (found === undefined) throw new Error(`no process is the node ${name}`)
    const addresses = await Promise.all(this.urls.map(async (url) => {
      const answer = await request(`${url}/system/status`)
      return (JSON.parse(answer.body) as Status).self === name ? url : undefined
    }))
    const killedAt = performance.now()
    process.kill(found.pid, "SIGKILL")
    for (const url of addresses) if (url !== undefined) this.#takeOutOfRotation(url)
    await waitUntil(`the end of ${name}`, () => isGone(found.pid))
    let endedAt = performance.now()
    const original = name.replace(/\.b$/, "")
    const place = this.#places.get(original) ?? ""
    // A node shares its address with its replacement, so it may have answered above although it was already leaving.
    if (name !== original && this.urls.includes(place) && await this.#mayLeave(original, place)) {
      this.#takeOutOfRotation(place)
      endedAt = performance.now()
    }
    return (loss) =>
      loss.startedAt <= endedAt && loss.endedAt >= killedAt && (loss.node === name || loss.url.startsWith(`${place}/`))
  }

  /** Simulates a power failure by killing all nodes and rerunning their original commands. */
  async reboot(): Promise<void> {
    await this.load.stop()
    Leftovers.end(Leftovers.processes(this.cluster.folder))
    const before = this.cluster.nodes.slice()
    await Promise.all(before.map(ended))
    const after = await Promise.all(before.map((node) => this.cluster.again(node)))
    this.urls = after.map(({ http }) => http)
  }

  async stop(): Promise<void> {
    await this.load.stop()
    await Leftovers.sweep(this.cluster.folder)
    await this.cluster.stop()
    await Leftovers.sweep(this.#folder)
  }
}
