/** Runs generated queries, migrations, backups and restores through faults, and checks every result and the final file. */
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { DatabaseSync } from "node:sqlite"
import { crc32 } from "node:zlib"
import { Assembly } from "../../../src/cli/sql/SqlFile.ts"
import type * as SqlLink from "../../../src/contract/protocol/SqlLink.ts"
import { Agenda } from "./Agenda.ts"
import { Cluster, fates, type Fault, victims } from "./Cluster.ts"
import { type Backup, type Call, describe, Oracle, type Request } from "./Oracle.ts"
import { namespace } from "./SimStore.ts"

export interface Options {
  readonly seed: number
  /** Replaces the random faults with at most one, in a short history that has every kind of step. */
  readonly only?: { readonly step: number; readonly fault?: Fault } | undefined
}

export interface Report {
  readonly violations: ReadonlyArray<string>
  readonly steps: number
  readonly acknowledged: number
  readonly inDoubt: number
  /** Each victim, with the step at which it was struck. */
  readonly struck: ReadonlyArray<string>
}

const migrations: ReadonlyArray<SqlLink.Migration> = [
  [
    "CREATE TABLE accounts (id INTEGER PRIMARY KEY, cents INTEGER NOT NULL CHECK (cents >= 0))",
    "INSERT INTO accounts VALUES (0, 100), (1, 100), (2, 100), (3, 100)",
    "CREATE TABLE notes (id INTEGER PRIMARY KEY, tag TEXT, account REFERENCES accounts DEFERRABLE INITIALLY DEFERRED, data)",
    "CREATE INDEX notes_by_tag ON notes (tag)"
  ],
  ["ALTER TABLE notes ADD size", "UPDATE notes SET size = length(data)"],
  ["UPDATE accounts SET cents = cents + 7", "CREATE TABLE archive AS SELECT id, data FROM notes"],
  ["DROP TABLE archive", "DELETE FROM notes WHERE id % 2 = 0"],
  ["DELETE FROM notes", "UPDATE accounts SET cents = -1"]
].map((statements, at) => ({ name: `${at}.sql`, statements }))

/** The frequent steps would otherwise get nearly all of the faults. */
const weights: Readonly<Record<string, number>> = {
  "load": 0.3,
  "sweep": 0.5,
  "read head": 3,
  "commit of a query": 4,
  "chunks of a fold": 4,
  "end of a fold": 4
}

const limitBytes = 400_000

class History {
  readonly calls: Array<Call> = []
  readonly backups: Array<Backup> = []
  readonly violations: Array<string> = []
  readonly struck: Array<string> = []
  readonly agenda: Agenda
  readonly cluster: Cluster
  readonly #directory: string
  steps = 0
  isCalm = false

  constructor(directory: string, { only, seed }: Options) {
    const agenda = this.agenda = new Agenda(seed)
    const faultRate = agenda.pick([0.005, 0.02, 0.05])
    const strayRate = agenda.pick([0, 0.05, 0.3])
    const choose = (step: string): Fault | undefined => {
      if (only !== undefined) return this.steps === only.step ? only.fault : undefined
      if (!agenda.chance(Math.min(0.4, faultRate * (weights[step] ?? 15)))) return undefined
      return { victim: agenda.pick(victims), fate: agenda.pick(fates) }
    }
    this.#directory = directory
    this.cluster = new Cluster(agenda, {
      directory,
      windowCommits: agenda.pick([2, 8, 64]),
      strayRate: () => this.isCalm || only !== undefined ? 0 : strayRate,
      strike: (step) => {
        if (this.isCalm) return undefined
        this.steps++
        const fault = choose(step)
        if (fault !== undefined) this.struck.push(`${fault.victim} at ${step}`)
        return fault
      }
    })
  }

  #send(kind: SqlLink.Kind, body: Uint8Array) {
    return this.agenda.pick(this.cluster.callers).run({ namespace, kind, body })
  }

  async #call(request: Request, content: unknown): Promise<Call> {
    const { applied } = this.cluster.store
    const body = Buffer.from(JSON.stringify(content))
    const from = applied.length
    const reply = await this.#send(request.kind, body)
    const call = { id: this.cluster.ids.get(body), request, from, to: applied.length, reply }
    this.calls.push(call)
    if (reply._tag === "Failure" && reply.reason === "damaged") this.violations.push(`[stored] ${reply.message}`)
    return call
  }

  query(...statements: ReadonlyArray<SqlLink.Statement>): Promise<Call> {
    return this.#call({ kind: "query", statements }, statements)
  }

  migrate(count: number): Promise<Call> {
    const plan = { table: "d1_migrations", migrations: migrations.slice(0, count) }
    return this.#call({ kind: "migrate", plan }, plan)
  }

  insert(size: number, account = this.agenda.below(4)): Promise<Call> {
    const { agenda } = this
    const values = [`tag ${agenda.below(20)}`, account, { blob: agenda.bytes(size).toString("base64") }]
    return this.query(["INSERT INTO notes (tag, account, data) VALUES (?, ?, ?) RETURNING id", ...values])
  }

  transfer(): Promise<Call> {
    const { agenda } = this
    const change = "UPDATE accounts SET cents = cents + ? WHERE id = ? RETURNING cents"
    const cents = agenda.below(150) + 1
    return this.query([change, cents, agenda.below(4)], [change, -cents, agenda.below(4)])
  }

  read(): Promise<Call> {
    return this.query(
      ["SELECT * FROM accounts"],
      ["SELECT id, tag, hex(substr(data, -30)) FROM notes ORDER BY tag, id"]
    )
  }

  /** Builds the database from the store's keys, as an export or a restore does. */
  async assemble(which: "latest" | "previous"): Promise<{ readonly bytes: Buffer; readonly contents: string }> {
    const assembly = new Assembly(Fs.mkdtempSync(Path.join(this.#directory, "backup-")))
    assembly.add(this.cluster.store.snapshot())
    const file = await assembly.finish(which)
    const bytes = Fs.readFileSync(file)
    using database = new DatabaseSync(file)
    const verdict = database.prepare("PRAGMA integrity_check").get()?.["integrity_check"]
    if (verdict !== "ok") throw new Error(String(verdict))
    return { bytes, contents: describe(database) }
  }

  /** Takes a backup, and returns the means to restore it. */
  async backUp(): Promise<() => Promise<void>> {
    const position = this.cluster.store.applied.length
    const { bytes, contents } = await this.assemble("latest")
    const backup = { position, contents }
    this.backups.push(backup)
    return async () => {
      const upload = this.agenda.bytes(6).toHex()
      for (let offset = 0; offset < bytes.length; offset += 65_536) {
        const head = Buffer.from(`${JSON.stringify({ upload, offset })}\n`)
        await this.#send("upload", Buffer.concat([head, bytes.subarray(offset, offset + 65_536)]))
      }
      const replacement = {
        upload,
        size: bytes.length,
        crc: crc32(bytes),
        plans: [],
        onPending: "skip",
        overwrites: true,
        isDryRun: false
      }
      if (bytes.length > 0) await this.#call({ kind: "replace", backup }, replacement)
    }
  }

  async #runClient(): Promise<void> {
    const { agenda } = this
    const small = () => this.insert(agenda.below(3000))
    const actions = [
      small,
      small,
      () => this.insert(agenda.pick([100, 20_000, 70_000, 70_000, 600_000].slice(0, agenda.chance(0.1) ? 5 : 4))),
      () => this.insert(10, 99),
      () => this.transfer(),
      () => this.transfer(),
      () => this.read(),
      () => this.read(),
      // Whether these fail, or change nothing, depends on the moment.
      () => this.query(["INSERT INTO accounts VALUES (9, 0)"]),
      () => this.query(["DELETE FROM accounts WHERE id = 9 RETURNING id"]),
      () => this.query(["DELETE FROM notes WHERE tag < ? RETURNING id", `tag ${agenda.below(20)}`])
    ]
    for (let count = 0; count < 14; count++) {
      await agenda.sleep(agenda.pick([0, 0, 5, 100]))
      await agenda.pick(actions)()
    }
  }

  async #runOperator(): Promise<void> {
    const { agenda } = this
    const restores: Array<() => Promise<void>> = []
    for (let count = 0; count < 5; count++) {
      await agenda.sleep(agenda.below(200))
      if (agenda.chance(0.4)) await this.migrate(2 + agenda.below(4))
      else if (restores.length > 0 && agenda.chance(0.6)) await agenda.pick(restores)()
      else restores.push(await this.backUp())
    }
  }

  async runRandom(): Promise<void> {
    if (this.agenda.chance(0.3)) this.cluster.store.setLimit(limitBytes)
    await this.migrate(1)
    await Promise.all([this.#runOperator(), ...Array.from({ length: 4 }, () => this.#runClient())])
  }

  async runShort(): Promise<void> {
    await this.migrate(1)
    await Promise.all([this.transfer(), this.insert(100), this.read()])
    const restore = await this.backUp()
    await this.insert(600_000)
    await this.migrate(3)
    await this.transfer()
    await restore()
    await this.read()
  }

  /** Without faults, everything must work, even if the database is full. */
  async recover(): Promise<void> {
    this.isCalm = true
    await this.agenda.sleep(5000)
    const expect = ({ reply }: Call, subject: string): void => {
      const problem = reply._tag === "Failure" ? reply.message : JSON.parse(Buffer.from(reply.value).toString()).error
      if (problem !== undefined) this.violations.push(`[progress] ${subject} failed in the end: ${problem}`)
    }
    expect(await this.migrate(1), "a migration")
    expect(await this.read(), "a read")
    await this.backUp()
    expect(await this.query(["DROP TABLE IF EXISTS archive"], ["DELETE FROM notes"]), "a deletion")
    expect(await this.insert(30_000), "an insert")
  }
}

export const run = async (options: Options): Promise<Report> => {
  const directory = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-sql-sim-"))
  const history = new History(directory, options)
  const { agenda, backups, calls, cluster, struck, violations } = history
  const oracle = new Oracle()
  let copy: string | undefined
  const play = async (): Promise<void> => {
    await (options.only === undefined ? history.runRandom() : history.runShort())
    await history.recover()
    await agenda.sleep(5000)
    await history.backUp()
    if (cluster.store.head.copy !== undefined) copy = (await history.assemble("previous")).contents
  }
  try {
    const unreadable = (error: unknown) => violations.push(`[stored] the keys give no database: ${String(error)}`)
    if (!await agenda.finish(play().catch(unreadable))) violations.push("[progress] a request never ended")
    if (violations.length === 0) oracle.check(calls, cluster.store, backups)
    if (violations.length === 0 && copy !== undefined && !oracle.copies.has(copy)) {
      oracle.violations.push("[stored] the copy is not the database from before a migration or a restore")
    }
  } finally {
    oracle.close()
    cluster.close()
    Fs.rmSync(directory, { recursive: true })
  }

  return {
    violations: [...violations, ...oracle.violations].map((text) => `seed ${options.seed}: ${text}`),
    steps: history.steps,
    acknowledged: calls.filter(({ reply }) => reply._tag === "Done").length,
    inDoubt: calls.filter(({ reply }) => reply._tag === "Failure" && reply.reason === "unavailable").length,
    struck
  }
}

/** Repeats one short history with each fault at each of its steps. */
export async function* runEveryStep(seed: number): AsyncGenerator<Report> {
  const { steps } = await run({ seed, only: { step: 0 } })
  for (let step = 1; step <= steps; step++) {
    for (const victim of victims) {
      const isDamage = victim === "cache" || victim === "log" || victim === "disk"
      for (const fate of isDamage ? fates.slice(0, 1) : fates) {
        const report = await run({ seed, only: { step, fault: { victim, fate } } })
        yield { ...report, violations: report.violations.map((text) => `${text} (${victim}, ${fate}, step ${step})`) }
      }
    }
  }
}
