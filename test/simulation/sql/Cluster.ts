/** Three nodes with the production `Caller` and `Database`, on real files. Every operation on the store is a step at which
 * a fault can strike. */
import assert from "node:assert"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as KvLink from "../../../src/contract/protocol/KvLink.ts"
import * as SqlLink from "../../../src/contract/protocol/SqlLink.ts"
import { Database } from "../../../src/runtime/executor/sql/Database.ts"
import * as Store from "../../../src/runtime/executor/sql/Store.ts"
import { Caller } from "../../../src/runtime/gateway/sql/Caller.ts"
import type { Run } from "../../../src/sdk/kv/Client.ts"
import * as Commits from "../../../src/sdk/kv/Commits.ts"
import type { Agenda } from "./Agenda.ts"
import { namespace, SimStore } from "./SimStore.ts"

/** `process`, `owner` and `primary` are kills. An owner that is `paused` later goes on with everything that it had. */
export const victims = ["process", "owner", "paused", "primary", "cache", "log", "disk"] as const
/** When the operation takes effect. */
export const fates = ["never", "now", "late"] as const

export interface Fault {
  readonly victim: typeof victims[number]
  readonly fate: typeof fates[number]
}

export interface Options {
  readonly directory: string
  /** Called with the name of each step. */
  readonly strike: (step: string) => Fault | undefined
  /** How often a request goes to a node that is not the owner. */
  readonly strayRate: () => number
  readonly windowCommits: number
}

interface Process {
  readonly database: Database
  readonly pending: Set<(reply: SqlLink.Reply) => void>
  /** The kind of the request that ran last. */
  kind: SqlLink.Kind
  isDead: boolean
  hasReadDisk: boolean
}

interface Node {
  readonly directory: string
  process: Process | undefined
  /** It is down or paused until then. */
  backAt: number
}

const lost = SqlLink.failure("unavailable", "the owner is gone")

const stepOf = (operation: KvLink.Operation, kind: SqlLink.Kind): string => {
  if (operation._tag === "Get") return operation.key === "head" ? "read head" : "load"
  if (operation._tag !== "Commit" || operation.writes[0]?._tag === "Delete") return "sweep"
  const has = (prefix: string) => operation.writes.some(({ key }) => key.startsWith(prefix))
  if (has("log/")) return `commit of a ${kind}`
  if (has("part/")) return "parts"
  if (has("head")) return "end of a fold"
  return operation.usesReserve === true ? "chunks of a fold" : "chunks of a restore"
}

export class Cluster {
  readonly store = new SimStore()
  readonly callers: ReadonlyArray<Caller>
  /** The ID of each request, by its body. */
  readonly ids = new Map<Uint8Array, string>()
  readonly #agenda: Agenda
  readonly #options: Options
  readonly #nodes: ReadonlyArray<Node>
  #storeBackAt = 0

  constructor(agenda: Agenda, options: Options) {
    this.#agenda = agenda
    this.#options = options
    this.#nodes = ["a", "b", "c"].map((name) => {
      const directory = Path.join(options.directory, name)
      Fs.mkdirSync(directory)
      return { directory, process: undefined, backAt: 0 }
    })
    const readSeq = async () => this.store.head.seq
    this.callers = ["a", "b", "c"].map((prefix) => new Caller({ clock: agenda, prefix, readSeq, send: this.#send }))
  }

  close(): void {
    for (const { process } of this.#nodes) process?.database.close()
  }

  readonly #send = async ({ body }: SqlLink.Request, attempt: SqlLink.Attempt): Promise<SqlLink.Reply> => {
    const agenda = this.#agenda
    this.ids.set(body, attempt.id)
    await agenda.sleep(agenda.below(3))
    const running = this.#nodes.filter(({ backAt }) => backAt <= agenda.now())
    if (running.length === 0) return SqlLink.failure("overloaded", "no node is reachable")

    const isStray = attempt.kind === "query" && agenda.chance(this.#options.strayRate())
    const node = isStray ? agenda.pick(running) : running[0] ?? assert.fail()
    const process = node.process ??= this.#start(node)
    return new Promise((resolve) => {
      process.pending.add(resolve)
      void process.database.run(attempt, Buffer.from(body)).then((reply) => {
        if (process.pending.delete(resolve)) resolve(reply)
      })
    })
  }

  #start(node: Node): Process {
    const agenda = this.#agenda
    const run: Run = (head, value) =>
      new Promise((resolve) => {
        const operation = Commits.assemble(head, value, () => 0)
        if (operation._tag === "Failure") throw new Error(operation.message)
        this.#operate(node, process, operation, resolve)
      })
    const process: Process = {
      database: new Database({
        store: Store.make(run, namespace),
        directory: node.directory,
        now: agenda.now,
        makeId: () => agenda.bytes(6).toString("base64url"),
        window: { commits: this.#options.windowCommits, bytes: 2 ** 20 },
        minFoldWeight: 40_000,
        warn: () => {},
        onRun: (attempt) => process.kind = attempt?.kind ?? process.kind,
        onRead: (file) => {
          if (process.hasReadDisk) file.scan()
          process.hasReadDisk = false
        }
      }),
      pending: new Set(),
      kind: "query",
      isDead: false,
      hasReadDisk: false
    }
    return process
  }

  #operate(node: Node, process: Process, operation: KvLink.Operation, respond: (result: KvLink.Result) => void): void {
    const agenda = this.#agenda
    const later = (act: () => void): void => {
      const wake = (): void => node.backAt > agenda.now() && !process.isDead ? later(act) : act()
      agenda.setTimer(Math.max(0, node.backAt - agenda.now()) + agenda.below(4), wake)
    }
    const answer = (result: KvLink.Result): void => later(() => process.isDead || respond(result))
    const unavailable = KvLink.failure("unavailable", "the primary is gone")

    later(() => {
      if (process.isDead) return
      if (agenda.now() < this.#storeBackAt) return answer(unavailable)

      const fault = this.#options.strike(stepOf(operation, process.kind))
      if (fault === undefined) return answer(this.store.run(operation))

      const { fate, victim } = fault
      if (victim === "cache" || victim === "log" || victim === "disk") {
        this.#damage(node, process, victim)
        return answer(this.store.run(operation))
      }
      if (victim === "paused") {
        this.#cutOff(node, process)
        return fate === "now" ? answer(this.store.run(operation)) : later(() => answer(this.store.run(operation)))
      }

      if (fate === "now") this.store.run(operation)
      if (fate === "late") agenda.setTimer(agenda.below(600), () => this.store.run(operation))
      if (victim === "primary") {
        this.#storeBackAt = agenda.now() + agenda.below(200)
        return answer(unavailable)
      }
      if (victim === "owner") this.#cutOff(node, process)
      else this.#abandon(process)
      this.#kill(node, process)
    })
  }

  #abandon({ pending }: Process): void {
    for (const resolve of pending) resolve(lost)
    pending.clear()
  }

  #cutOff(node: Node, process: Process): void {
    const agenda = this.#agenda
    node.backAt = agenda.now() + 100 + agenda.below(1500)
    const { pending } = process
    const waiting = { ...process, pending: new Set(pending) }
    pending.clear()
    agenda.setTimer(agenda.below(300), () => this.#abandon(waiting))
  }

  /** The next process finds the files as they were, including the write-ahead log. */
  #kill(node: Node, process: Process): void {
    const wal = Path.join(node.directory, "cache.db-wal")
    const left = Fs.existsSync(wal) ? Fs.readFileSync(wal) : undefined
    process.isDead = true
    process.database.close()
    node.process = undefined
    if (left !== undefined) Fs.writeFileSync(wal, left)
  }

  /** Overwrites bytes at the end of pages, where their rows are. The disk leaves the file's time as it was. */
  #damage(node: Node, process: Process, victim: "cache" | "log" | "disk"): void {
    const agenda = this.#agenda
    const file = Path.join(node.directory, victim === "log" ? "cache.db-wal" : "cache.db")
    const { mtimeMs = 0, size = 0 } = Fs.statSync(file, { throwIfNoEntry: false }) ?? {}
    if (size < 4096) return

    const descriptor = Fs.openSync(file, "r+")
    const ends = victim === "log"
      ? [size]
      : Array.from({ length: Math.floor(size / 4096) - 1 }, (_, at) => 4096 * (at + 2))
    const share = agenda.pick([0.1, 0.5])
    for (const end of ends) {
      if (victim === "log" || agenda.chance(share)) Fs.writeSync(descriptor, agenda.bytes(2), 0, 2, end - 2)
    }
    if (victim === "disk") Fs.futimesSync(descriptor, 0, mtimeMs / 1000)
    process.hasReadDisk ||= victim === "disk"
    Fs.closeSync(descriptor)
  }
}
