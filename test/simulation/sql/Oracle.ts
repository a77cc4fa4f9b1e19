/** Checks a history against one local SQLite, which runs the applied requests in their order. */
import assert from "node:assert"
import { hash } from "node:crypto"
import { DatabaseSync } from "node:sqlite"
import type * as SqlLink from "../../../src/contract/protocol/SqlLink.ts"
import type { SimStore } from "./SimStore.ts"

export type Request =
  | { readonly kind: "query"; readonly statements: ReadonlyArray<SqlLink.Statement> }
  | { readonly kind: "migrate"; readonly plan: SqlLink.Plan }
  | { readonly kind: "replace"; readonly backup: Backup }

export interface Backup {
  /** The number of requests that had been applied. */
  readonly position: number
  readonly contents: string
}

export interface Call {
  readonly id: string | undefined
  readonly request: Request
  /** The number of applied requests when it began, and when it ended. */
  readonly from: number
  readonly to: number
  readonly reply: SqlLink.Done | SqlLink.Failure
}

/** Describes the user's tables. */
export const describe = (database: DatabaseSync): string => {
  const isOwn = "tbl_name NOT IN ('d1_migrations', '_cf_migrations', 'sqlite_sequence')"
  const objects = database.prepare(`SELECT type, name, sql FROM sqlite_schema WHERE ${isOwn} ORDER BY name`).all()
  const rows = objects.filter(({ type }) => type === "table").map(({ name }) =>
    database.prepare(`SELECT * FROM ${String(name)} ORDER BY 1`).all()
  )
  return hash(
    "sha256",
    JSON.stringify([objects, rows], (_, value) => value instanceof Uint8Array ? value.toHex() : value)
  )
}

const toInput = (value: SqlLink.Value) =>
  typeof value === "object" && value !== null ? Buffer.from(value.blob, "base64") : value

const outcomeOf = ({ reply, request }: Call): string | undefined => {
  if (reply._tag !== "Done") return undefined
  const { error, result } = JSON.parse(Buffer.from(reply.value).toString())
  if (error !== undefined) return request.kind === "query" ? `error: ${error}` : "error"
  if (request.kind === "query") return JSON.stringify(result.map(({ rows }: SqlLink.Rows) => rows))
  return JSON.stringify(result.migrations)
}

export class Oracle {
  readonly violations: Array<string> = []
  readonly #database = new DatabaseSync(":memory:")
  /** The state after each number of requests that a backup refers to. */
  readonly #saved = new Map<number, Uint8Array>()
  /** The contents before each migration and restore. */
  readonly copies = new Set<string>()

  constructor() {
    this.#database.exec("CREATE TABLE d1_migrations (name TEXT)")
  }

  get contents(): string {
    return describe(this.#database)
  }

  #execute(request: Request): string {
    const database = this.#database
    if (request.kind === "replace") return "[]"
    if (request.kind === "query") {
      return JSON.stringify(
        request.statements.map(([sql, ...values]) =>
          database.prepare(sql, { returnArrays: true }).all(...values.map(toInput))
        )
      )
    }
    const isApplied = database.prepare("SELECT 1 FROM d1_migrations WHERE name = ?")
    const pending = request.plan.migrations.filter(({ name }) => isApplied.get(name) === undefined)
    for (const { name, statements } of pending) {
      for (const sql of statements) database.exec(sql)
      database.prepare("INSERT INTO d1_migrations VALUES (?)").run(name)
    }
    return JSON.stringify(pending.map(({ name }) => name))
  }

  #transact(request: Request, end: "COMMIT" | "ROLLBACK"): string {
    this.#database.exec("BEGIN")
    try {
      const outcome = this.#execute(request)
      // Only a commit would check a deferred key.
      if (this.#database.prepare("PRAGMA foreign_key_check").get()) throw new Error("FOREIGN KEY constraint failed")
      this.#database.exec(end)
      return outcome
    } catch (error) {
      this.#database.exec("ROLLBACK")
      return request.kind === "query" ? `error: ${(error as Error).message}` : "error"
    }
  }

  /** Whether a request would have this outcome now, and change nothing. */
  #explains(call: Call): boolean {
    const outcome = outcomeOf(call)
    // A restore may be refused at any time, as when its upload was lost.
    if (call.request.kind === "replace") return outcome === "error"
    const before = this.#database.prepare("SELECT total_changes() AS count")
    const count = before.get()?.["count"]
    if (this.#transact(call.request, "ROLLBACK") !== outcome) return false
    return outcome.startsWith("error") || before.get()?.["count"] === count
  }

  #apply(call: Call, isRefused: boolean): void {
    const { id, reply, request } = call
    const outcome = outcomeOf(call)
    if (reply._tag === "Failure" && reply.reason !== "unavailable") {
      this.violations.push(`[once] ${id} was applied, but failed as ${reply.reason}`)
    }
    if (request.kind !== "query") this.copies.add(this.contents)
    if (request.kind === "replace") {
      // A restore whose upload was lost is refused, and its caller may never hear of that.
      if (outcome === undefined ? isRefused : outcome === "error") return
      this.#database.deserialize(this.#saved.get(request.backup.position) ?? assert.fail())
      return
    }
    const expected = this.#transact(request, "COMMIT")
    if (outcome !== undefined && outcome !== expected) {
      this.violations.push(`[results] ${id} got ${outcome.slice(0, 200)}, not ${expected.slice(0, 200)}`)
    }
  }

  check(
    calls: ReadonlyArray<Call>,
    { applied, refused }: Pick<SimStore, "applied" | "refused">,
    backups: ReadonlyArray<Backup>
  ): void {
    const twice = applied.find((id, at) => applied.indexOf(id) !== at)
    if (twice !== undefined) return void this.violations.push(`[once] ${twice} was applied twice`)

    const unexplained = new Set(calls.filter(({ id = "", reply }) => reply._tag === "Done" && !applied.includes(id)))
    for (let position = 0; position <= applied.length; position++) {
      for (const call of unexplained) {
        if (call.from <= position && position <= call.to && this.#explains(call)) unexplained.delete(call)
      }
      for (const { contents } of backups.filter((each) => each.position === position)) {
        this.#saved.set(position, this.#database.serialize())
        if (contents !== this.contents) this.violations.push(`[stored] the backup after ${position} requests is wrong`)
      }

      const call = calls.find(({ id }) => id !== undefined && id === applied[position])
      if (call === undefined) continue
      if (call.reply._tag === "Done" && position >= call.to) this.violations.push(`[once] ${call.id} applied late`)
      this.#apply(call, refused.has(call.id ?? ""))
    }
    for (const call of unexplained) {
      this.violations.push(`[results] no state explains the outcome of ${call.id}: ${outcomeOf(call)?.slice(0, 200)}`)
    }
  }

  close(): void {
    this.#database.close()
  }
}
