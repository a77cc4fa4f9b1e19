/** Runs a scenario on real processes of the built package, with a cluster key, a label and adjacent fixed ports. */
import { spawn } from "node:child_process"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as ActiveRelease from "../../../src/platform/upgrade/drivers/ActiveRelease.ts"
import { request } from "../../system/e2e/LocalCluster.ts"
import * as Package from "../../system/e2e/UpgradePackage.ts"
import * as Leftovers from "../../tools/Leftovers.ts"
import * as Privileges from "../../tools/Privileges.ts"
import type { Driver, Image, Request, Response } from "./Driver.ts"
import * as Namespaces from "./Namespaces.ts"
import { RealDatabase } from "./RealDatabase.ts"
import { RealHardware } from "./RealHardware.ts"
import { hasFaults, type Scenario } from "./Scenario.ts"

const ports = { bind: 7946, rpc: 7947, data: 7948, http: 8080 }
/** After an upgrade with `processes`, a node gossips on the first port after its configured ones. */
const gossipPorts = [ports.bind, 7949]

/** Has the PostgreSQL driver. */
const modules = Path.resolve(import.meta.dirname, "../../../node_modules")

const installations = new Map<string, Promise<string>>()

/** Installs each version once, and returns the path of its command. */
const install = (version: string): Promise<string> => {
  const entry = installations.get(version) ?? Package.install(Path.join(tmpdir(), version), version)
  installations.set(version, entry)
  return entry
}

export class RealDriver implements Driver {
  readonly hardware: RealHardware | undefined
  readonly #root = Fs.mkdtempSync(Path.join(tmpdir(), "c"))
  readonly #releases = Path.join(this.#root, "releases")
  readonly #startedAt = performance.now()
  readonly #machines = new Map<number, { readonly entry: string; readonly key: string }>()
  readonly #infrastructure: Scenario["infrastructure"]
  readonly #database: RealDatabase | undefined
  #cuts: ReadonlyArray<() => void> = []

  constructor(scenario: Scenario) {
    this.#database = scenario.queue && new RealDatabase()
    this.hardware = !hasFaults(scenario) ? undefined : new RealHardware({
      root: this.#root,
      database: this.#database,
      homeOf: (machine) => this.#homeOf(machine),
      configureKey: (machine, key) =>
        this.#machines.set(machine, { entry: this.#machines.get(machine)?.entry ?? "", key }),
      cut: (from, to) => this.#cuts = [...this.#cuts, Namespaces.cut(from, to)]
    })
    this.#infrastructure = scenario.infrastructure
    Fs.mkdirSync(this.#releases)
  }

  /** Also identifies the machine's processes, which are not our children after an upgrade. */
  #homeOf(machine: number): string {
    return Path.join(this.#root, `n${machine}`, Path.sep)
  }

  #logOf(machine: number): string {
    return Path.join(this.#root, `n${machine}.log`)
  }

  async provision(machine: number, { key, version }: Image): Promise<void> {
    Namespaces.attach(machine)
    await this.#database?.start()
    if (this.hardware === undefined) {
      Fs.rmSync(this.#homeOf(machine), { recursive: true, force: true })
      Fs.mkdirSync(this.#homeOf(machine))
    } else this.hardware.provision(machine)
    this.#machines.set(machine, { entry: await install(version), key })
  }

  start(machine: number, peers: ReadonlyArray<number>): void {
    const { entry = "", key } = this.#machines.get(machine) ?? {}
    const home = this.#homeOf(machine)
    const flags = [
      `--name=n${machine}`,
      "--label=lifecycle",
      `--data-dir=${home}data`,
      ...Object.entries(ports).map(([flag, port]) => `--${flag}=${Namespaces.hostOf(machine)}:${port}`),
      ...peers.flatMap((peer) => gossipPorts.map((port) => `--join=${Namespaces.hostOf(peer)}:${port}`)),
      "--linger=200ms",
      "--isolation=off",
      `--infrastructure=${this.#infrastructure}`,
      `--releases=${this.#releases}`,
      "--release-policy=minor,announce",
      "--release-hold=500ms",
      "--release-calls=0"
    ]
    const log = Fs.openSync(this.#logOf(machine), "a")
    const cache = Path.join(tmpdir(), "compile-cache")
    spawn("ip", [...Namespaces.exec(machine), ...Privileges.drop([process.execPath, entry, "up", ...flags])], {
      env: {
        PATH: process.env["PATH"],
        HOME: home,
        TMPDIR: home,
        NODE_COMPILE_CACHE: cache,
        SHOAL_KEY: key,
        ...this.#database && { SHOAL_QUEUE: this.#database.url, NODE_PATH: modules },
        ...this.hardware?.environmentOf(machine)
      },
      stdio: ["ignore", log, log]
    })
    Fs.closeSync(log)
  }

  stop(machine: number): void {
    for (const { command, pid } of Leftovers.processes(this.#homeOf(machine))) {
      try {
        if (command.includes(" up ")) process.kill(pid, "SIGTERM")
      } catch {
        // A replaced node may have just exited.
      }
    }
  }

  crash(machine: number): void {
    Leftovers.end(Leftovers.processes(this.#homeOf(machine)))
  }

  isRunning(machine: number): boolean {
    return Leftovers.processes(this.#homeOf(machine)).length > 0
  }

  isolate(isolated: ReadonlyArray<number>): void {
    for (const restore of this.#cuts) restore()
    const rest = [...this.#machines.keys()].filter((machine) => !isolated.includes(machine))
    this.#cuts = isolated.flatMap((a) => rest.flatMap((b) => [Namespaces.cut(a, b), Namespaces.cut(b, a)]))
  }

  publish(version: string, isBroken: boolean): Promise<void> {
    return Package.pack(this.#releases, version, isBroken ? Package.broken : [])
  }

  request(machine: number, { body = "", delay, host, method, path, token }: Request): Promise<Response> {
    const headers = {
      authorization: `Bearer ${token}`,
      ...(host === undefined ? {} : { host }),
      ...(delay === undefined ? {} : { "x-shoal-delay": delay }),
      connection: "close",
      "content-type": "application/json",
      "content-length": `${Buffer.byteLength(body)}`
    }
    return request(`http://${Namespaces.hostOf(machine)}:${ports.http}${path}`, { method, headers, body })
      .catch((error: unknown) => ({ status: 0, body: String(error) }))
  }

  /** Looks in the data directory that the node would use after a reboot. */
  async hasBundle(machine: number, digest: string): Promise<boolean> {
    const configured = Path.join(this.#homeOf(machine), "data")
    const { dataDir = configured } = await ActiveRelease.read(configured) ?? {}
    return Fs.existsSync(Path.resolve(configured, dataDir, "bundles", digest))
  }

  now(): number {
    return performance.now() - this.#startedAt
  }

  sleep(millis: number): Promise<void> {
    return sleep(millis)
  }

  logs(): string {
    return [...this.#machines.keys()]
      .map((machine) => `==== n${machine}\n${Fs.readFileSync(this.#logOf(machine), "utf8")}`).join("\n")
  }

  async close(): Promise<void> {
    this.isolate([])
    this.hardware?.close()
    await Leftovers.sweep(this.#root)
    await this.#database?.close()
  }
}
