/** Starts the process of a database on its first request, and stops it when it is idle or another needs its place.
 *
 * Invariants: M5 (the processes, and the requests that wait for each, are bounded). */
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as SqlLink from "../../../contract/protocol/SqlLink.ts"
import type * as Clock from "../../../os/Clock.ts"
import * as SystemError from "../../../os/SystemError.ts"
import type { Pass } from "../secrets/SecretInjector.ts"

export interface Options {
  readonly clock: Clock.Clock
  readonly executor: Pick<Executor.Executor, "memory" | "openDatabase">
  /** Returns credentials for the keys of one database. */
  readonly issue: (namespace: string) => Promise<Pass>
  readonly warn: (namespace: string, cause: string) => void
}

interface Open {
  readonly database: Promise<Executor.Database | SqlLink.Failure>
  usedAt: number
  /** The memory that its requests are charged. */
  bytes: number
}

const idleMs = 15 * 60_000
/** A node runs one process for this much of its memory. An idle one uses about a quarter of that. */
const nodeMbEach = 128
const minProcesses = 2
const maxWaitingBytes = 64 * 1024 * 1024
const minRequestBytes = 4096

export class Processes {
  readonly #options: Options
  readonly #open = new Map<string, Open>()
  #cancelTimer: Clock.Cancel | undefined
  #isClosed = false

  constructor(options: Options) {
    this.#options = options
  }

  get size(): number {
    return this.#open.size
  }

  /** Never rejects. */
  async send({ body, namespace }: SqlLink.Request, attempt: SqlLink.Attempt): Promise<SqlLink.Reply> {
    if (attempt.kind === "cancel") return this.#cancel(namespace, attempt.id)

    const open = this.#open.get(namespace) ?? this.#start(namespace)
    if ("_tag" in open) return open
    if (open.bytes > maxWaitingBytes) {
      return SqlLink.failure("overloaded", "too many requests are waiting for the database")
    }

    const bytes = Math.max(minRequestBytes, body.length)
    open.bytes += bytes
    const database = await open.database
    const reply = "_tag" in database
      ? database
      : await new Promise<SqlLink.Reply>((resolve) => database.send(attempt, body, resolve))
    open.bytes -= bytes
    open.usedAt = this.#options.clock.now()
    return reply
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#cancelTimer?.()
    await Promise.all([...this.#open.keys()].map((namespace) => this.#stop(namespace)))
  }

  async #cancel(namespace: string, id: string): Promise<SqlLink.Reply> {
    const database = await this.#open.get(namespace)?.database
    if (database !== undefined && "cancel" in database) database.cancel(id)
    return SqlLink.canceled
  }

  #start(namespace: string): Open | SqlLink.Failure {
    const { clock, executor } = this.#options
    if (this.#isClosed) return SqlLink.ownersFault("overloaded", "the node is shutting down")

    const max = Math.max(minProcesses, Math.floor((executor.memory?.measure().totalMb ?? 0) / nodeMbEach))
    if (this.#open.size >= max) {
      const [oldest] = [...this.#open].filter(([, { bytes }]) => bytes === 0).sort(([, a], [, b]) =>
        a.usedAt - b.usedAt
      )
      if (oldest === undefined) {
        return SqlLink.ownersFault("overloaded", `the node has memory for only ${max} busy databases`)
      }
      void this.#stop(oldest[0])
    }

    const forget = (): void => void (this.#open.get(namespace) === open && this.#open.delete(namespace))
    const open: Open = { database: this.#launch(namespace, forget), usedAt: clock.now(), bytes: 0 }
    this.#open.set(namespace, open)
    this.#cancelTimer ??= clock.setTimer(idleMs, this.#stopIdle, { ref: false })
    return open
  }

  async #launch(namespace: string, forget: () => void): Open["database"] {
    const { executor, issue } = this.#options
    const warn = (cause: string): void => this.#options.warn(namespace, cause)
    let pass: Pass | undefined
    try {
      pass = await issue(namespace)
      const onExit = ({ kind, message }: Executor.ExitReason): void => {
        forget()
        pass?.revoke()
        if (kind !== "stopped") warn(`its process ended, because ${message}`)
      }
      return await executor.openDatabase({ name: namespace, env: pass.env, warn, onExit })
    } catch (error) {
      forget()
      pass?.revoke()
      const message = `its process could not start: ${SystemError.messageOf(error)}`
      warn(message)
      return SqlLink.ownersFault("overloaded", `the database is unavailable, because ${message}`)
    }
  }

  async #stop(namespace: string): Promise<void> {
    const open = this.#open.get(namespace)
    this.#open.delete(namespace)
    const database = await open?.database
    if (database !== undefined && "stop" in database) await database.stop()
  }

  readonly #stopIdle = (): void => {
    const { clock } = this.#options
    for (const [namespace, { bytes, usedAt }] of this.#open) {
      if (bytes === 0 && usedAt + idleMs <= clock.now()) void this.#stop(namespace)
    }
    this.#cancelTimer = this.#open.size === 0 ? undefined : clock.setTimer(idleMs / 3, this.#stopIdle, { ref: false })
  }
}
