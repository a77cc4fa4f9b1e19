/** Injects faults into real machines. Each machine's home directory is a tmpfs, so that it can be resized. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Https from "node:https"
import * as Path from "node:path"
import { text } from "node:stream/consumers"
import * as TestCertificates from "../../platform/certificates/TestCertificates.ts"
import { Authority, email } from "./Authority.ts"
import type { DiskCondition, Hardware, Run } from "./Driver.ts"
import type { Fault } from "./Faults.ts"
import * as Namespaces from "./Namespaces.ts"
import type { RealDatabase } from "./RealDatabase.ts"

const caHost = Namespaces.hubHost
const mib = 2 ** 20
const diskBytes = 4096 * mib
const pageBytes = 4096

/** Shifts `Date.now` by the number in a file. Linux has no namespace for the wall clock. */
const clockShim = (file: string): string => `const [fs, now] = [require("node:fs"), Date.now]
let [offset, readAt] = [0, 0]
Date.now = () => {
  if (now() - readAt > 100) [offset, readAt] = [Number(fs.readFileSync("${file}", "utf8")), now()]
  return now() + offset
}`

export interface Options extends Pick<Hardware, "configureKey" | "cut"> {
  readonly root: string
  readonly database: RealDatabase | undefined
  readonly homeOf: (machine: number) => string
}

export class RealHardware implements Hardware {
  readonly authority = new Authority(`https://${caHost}`, () => Date.now() + this.#commonOffset)
  readonly runsFile: string
  readonly configureKey: Hardware["configureKey"]
  readonly cut: Hardware["cut"]
  readonly #options: Options
  readonly #offsets = new Map<number, number>()
  readonly #caCertificate = TestCertificates.create([caHost])
  readonly #caServer: Https.Server
  #commonOffset = 0

  constructor(options: Options) {
    this.#options = options
    this.configureKey = options.configureKey
    this.cut = options.cut
    this.runsFile = Path.join(options.root, "runs")
    Fs.writeFileSync(this.runsFile, "")
    const { chain: cert, key } = this.#caCertificate
    this.#caServer = Https.createServer({ cert, key }, async (request, response) => {
      const body = await text(request).catch(() => undefined)
      if (body === undefined) return // the node crashed
      const { method = "", url } = request
      const { data, headers, status } = this.authority.respond({
        method,
        url: `https://${caHost}${url}`,
        data: JSON.parse(body || "null")
      })
      response.writeHead(status, headers as Record<string, string>)
      response.end(typeof data === "string" ? data : JSON.stringify(data))
    }).listen(443, caHost)
  }

  /** A file system cannot be remounted as read-only while a node has files open. Slow links between real
   * processes are covered by `test/bench/conditions`. */
  supports({ kind, variant }: Fault): boolean {
    return kind === "split-database"
      ? this.#options.database !== undefined
      : kind !== "slow-link" && variant !== "read-only"
  }

  /** Gives a machine an empty disk and the correct time. */
  provision(machine: number): void {
    const home = this.#options.homeOf(machine)
    if (this.#offsets.has(machine)) execFileSync("umount", ["--lazy", home])
    Fs.mkdirSync(home, { recursive: true })
    execFileSync("mount", ["-t", "tmpfs", "-o", `size=${diskBytes},mode=755`, "shoal", home])
    Fs.writeFileSync(`${this.#clockOf(machine)}.cjs`, clockShim(this.#clockOf(machine)))
    this.#setClock(machine, this.#commonOffset)
  }

  environmentOf(machine: number): Record<string, string> {
    return {
      NODE_OPTIONS: `--require=${this.#clockOf(machine)}.cjs`,
      SHOAL_ACME_EMAIL: email,
      SHOAL_ACME_DIRECTORY: this.authority.directory,
      SHOAL_ACME_CA: this.#caCertificate.chain
    }
  }

  #clockOf(machine: number): string {
    return Path.join(this.#options.root, `clock${machine}`)
  }

  #setClock(machine: number, offset: number): void {
    const file = this.#clockOf(machine)
    this.#offsets.set(machine, offset)
    Fs.writeFileSync(`${file}.next`, String(offset))
    Fs.renameSync(`${file}.next`, file)
  }

  shiftClocks(machines: ReadonlyArray<number> | "all", byMs: number): void {
    if (machines === "all") this.#commonOffset += byMs
    for (const [machine, offset] of this.#offsets) {
      if (machines === "all" || machines.includes(machine)) this.#setClock(machine, offset + byMs)
    }
  }

  setDisk(machine: number, condition: DiskCondition): void {
    const home = this.#options.homeOf(machine)
    const { bfree, blocks, bsize } = Fs.statfsSync(home)
    const size = condition === "healthy" ? diskBytes : (blocks - bfree) * bsize + 55 * mib
    Fs.rmSync(`${home}filler`, { force: true })
    execFileSync("mount", ["-o", `remount,size=${size}`, home])
    if (condition !== "full") return
    try {
      Fs.writeFileSync(`${home}filler`, new Uint8Array(64 * mib))
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOSPC") throw error
    }
  }

  damage(machine: number, part: "catalog" | "jobs"): void {
    const home = this.#options.homeOf(machine)
    const pattern = part === "jobs" ? /\/jobs\.db$/ : /\/(records|values|bundles)\//
    for (const path of Fs.readdirSync(home, { recursive: true, encoding: "utf8" })) {
      const file = home + path
      if (!pattern.test(path) || !Fs.statSync(file).isFile()) continue
      if (part === "catalog") Fs.writeFileSync(file, Fs.readFileSync(file).fill(0, Fs.statSync(file).size >> 1))
      else this.#damageDatabase(file)
    }
  }

  /** Zeroes the first page of the table of requests, which SQLite does not read while it opens the file. */
  #damageDatabase(file: string): void {
    // The threads of a killed node can hold the lock for a moment longer.
    const database = new (process.getBuiltinModule("node:sqlite").DatabaseSync)(file, { timeout: 20_000 })
    const page = Number(
      database.prepare("SELECT rootpage FROM sqlite_master WHERE name = 'elements'").get()?.["rootpage"]
    )
    database.close() // this also moves the write-ahead log into the file
    Fs.writeFileSync(file, Fs.readFileSync(file).fill(0, (page - 1) * pageBytes, page * pageBytes))
  }

  snapshot(machine: number): () => void {
    const data = `${this.#options.homeOf(machine)}data`
    const copy = Path.join(Fs.mkdtempSync(Path.join(this.#options.root, "snapshot")), "data")
    execFileSync("cp", ["-a", data, copy])
    return () => {
      Fs.rmSync(data, { recursive: true })
      execFileSync("cp", ["-a", copy, data])
    }
  }

  blockDatabase(machines: ReadonlyArray<number>): void {
    this.#options.database?.block(machines)
  }

  runs(): ReadonlyArray<Run> {
    return Fs.readFileSync(this.runsFile, "utf8").split("\n").slice(0, -1).map((line) => JSON.parse(line) as Run)
  }

  close(): void {
    this.#caServer.close().closeAllConnections()
    for (const machine of this.#offsets.keys()) execFileSync("umount", ["--lazy", this.#options.homeOf(machine)])
  }
}
