/** One node with a SQLite app and a directory for its backups. It can be cloned, and can run the previous release. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { expect } from "vitest"
import * as Project from "../../bundler/Project.ts"
import { bundled } from "../../tools/Command.ts"
import * as PreviousRelease from "../../tools/PreviousRelease.ts"
import * as Ledger from "./Ledger.ts"
import { adminHeaders, ended, LocalCluster, shoal, type StartOptions } from "./LocalCluster.ts"

const env = { SHOAL_KEY: btoa("k".repeat(32)) }

export type Release = "previous" | "current"

export class BackupSite {
  readonly cluster: LocalCluster
  readonly #entries: Record<string, string>
  #previous: string | undefined

  private constructor(cluster: LocalCluster, entries: Record<string, string>) {
    this.cluster = cluster
    this.#entries = entries
  }

  /** Prepares a site, whose node starts with `up`. */
  static async make(options: StartOptions = {}): Promise<BackupSite> {
    const headers = adminHeaders(env.SHOAL_KEY)
    const entries = {}
    const site = new BackupSite(await LocalCluster.empty({ env, headers, entries, ...options }), entries)
    Fs.writeFileSync(site.at("passphrase"), "correct horse battery")
    Fs.mkdirSync(site.disk)
    return site
  }

  get disk(): string {
    return this.at("disk")
  }

  get passphrase(): string {
    return `--passphrase-file=${this.at("passphrase")}`
  }

  at(name: string): string {
    return Path.join(this.cluster.folder, name)
  }

  backups(disk = this.disk): Array<string> {
    return Fs.readdirSync(disk).filter((name) => name.endsWith(".backup")).sort()
  }

  /** Chooses the release of the next commands, and of the node's next start. */
  async use(release: Release): Promise<void> {
    if (release === "previous") this.#previous ??= PreviousRelease.unpack(this.at("previous"))
    this.#entries["n1"] = (release === "previous" ? this.#previous : undefined) ?? await bundled()
  }

  async down(): Promise<void> {
    for (const node of this.cluster.alive) node.kill("SIGTERM")
    await Promise.all(this.cluster.nodes.map(ended))
  }

  async up(release: Release = "current"): Promise<void> {
    await this.down()
    await this.use(release)
    await this.cluster.add("n1")
    await this.cluster.settled(1)
  }

  async clone(): Promise<BackupSite> {
    const copy = await BackupSite.make()
    await this.down()
    execFileSync("cp", ["-a", this.at("n1"), copy.at("n1")])
    await Promise.all([this.up(), copy.up()])
    return copy
  }

  /** Returns all the output of a command, whose arguments are separated by spaces. */
  async run(command: string, code = 0, input = ""): Promise<string> {
    const entry = this.#entries["n1"] ?? expect.fail()
    const result = await shoal(command.split(" "), {
      entry,
      input,
      env: { ...env, SHOAL_SERVER: this.cluster.node("n1").http }
    })
    expect(result.code, `${command}: ${result.stdout}${result.stderr}`).toBe(code)
    return result.stdout + result.stderr
  }

  enable(disk = this.disk, ...flags: ReadonlyArray<string>): Promise<string> {
    return this.run(["offsite enable", disk, this.passphrase, "--schedule=@yearly", ...flags].join(" "))
  }

  async deploy(label = "v1"): Promise<void> {
    Project.write(this.at("shop"), Ledger.project(label))
    await this.run(`deploy ${this.at("shop")} --volume=data`)
  }

  async call(path: string): Promise<string> {
    const { body, status } = await this.cluster.node("n1").call(`/function/shop${path}`)
    expect(status, body).toBe(200)
    return body
  }

  async rows(): Promise<Array<number>> {
    return JSON.parse(await this.call("/state")).ids
  }

  /** The path of a file in the app's volume. */
  inVolume(name: string): string {
    const [seed = expect.fail()] = Fs.globSync(`${this.at("n1")}/volumes/**/seed.txt`)
    return Path.join(Path.dirname(seed), name)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.cluster.stop()
  }
}
