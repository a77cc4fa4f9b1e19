/** The least that an engine needs around it: keys, jobs and virtual time. It runs a program several times faster than
 * `TestFunctions`, and replaces the process's timers until it is closed. */
import { hash } from "node:crypto"
import { setImmediate as nextTurn } from "node:timers/promises"
import * as RouterLink from "../../../src/contract/protocol/RouterLink.ts"
import type { Enqueue } from "../../../src/sdk/Handler.ts"
import { KvError } from "../../../src/sdk/kv/KvError.ts"
import type { Transactional } from "../../../src/sdk/kv/Namespace.ts"
import { Executions } from "../../../src/sdk/workflow/Executions.ts"
import * as Tickets from "../../../src/sdk/workflow/Tickets.ts"
import { World } from "../../../src/testing/World.ts"
import { timeoutMs } from "./Oracle.ts"

export interface Job {
  readonly body: string
  readonly id: string
  readonly deadline: number
  readonly signal: AbortSignal
}

const epoch = Date.parse("2030-01-01")

export class Host {
  handle: (job: Job) => Promise<unknown> = () => Promise.reject(new Error("no handler"))
  readonly #world = new World({ seed: 1 })
  readonly #values = new Map<string, string>()
  readonly #keyed = new Set<string>()
  readonly #restores: Array<() => void> = []
  #changed = Promise.withResolvers<void>()
  #instance = new AbortController()
  #lastCommit: Promise<unknown> = Promise.resolve()
  #jobs = 0
  /** The signals of the detached calls, by ID. */
  readonly #detached = new Map<string, AbortSignal>()
  #fault = { left: Infinity, applied: false }

  constructor() {
    const schedule = (task: () => void, ms = 0) => {
      const timer = { isLive: true, unref: () => timer }
      this.#world.after(ms, () => timer.isLive && task())
      return timer
    }
    const clear = (timer?: { isLive: boolean }) => Object.assign(timer ?? {}, { isLive: false })
    this.#replace(globalThis, "setTimeout", (task: () => void, ms: number) => schedule(task, Math.max(1, ms)))
    this.#replace(globalThis, "setImmediate", (task: () => void) => schedule(task))
    for (const name of ["clearTimeout", "clearImmediate"]) this.#replace(globalThis, name, clear)
    for (const name of ["debug", "log", "warn", "error"]) this.#replace(console, name, () => {})
    this.#replace(Date, "now", this.now)
    this.#replace(process, RouterLink.instance, () => ({ detach: this.#detach }))
    this.#replace(crypto.subtle, "digest", async (_: string, data: Uint8Array) => hash("sha256", data, "buffer"))
  }

  #replace(owner: object, name: PropertyKey, value: unknown): void {
    const original: unknown = Reflect.get(owner, name)
    Reflect.set(owner, name, value)
    this.#restores.push(() => Reflect.set(owner, name, original))
  }

  readonly now = (): number => epoch + this.#world.now

  readonly advance = async (ms: unknown): Promise<void> => {
    const world = this.#world
    const end = world.now + Number(ms)
    for (await nextTurn(); world.next <= end; await nextTurn()) world.runUntil(world.next)
    world.runUntil(end)
  }

  /** Lets time pass until a promise has settled, and returns whether it has succeeded. */
  async succeeds(promise: Promise<unknown>): Promise<boolean> {
    const state: { result?: boolean } = {}
    promise.then(() => state.result = true, () => state.result = false)
    for (await this.advance(0); state.result === undefined;) await this.advance(1)
    return state.result
  }

  readonly failStep = (at: number, { applied = false }: { readonly applied?: boolean | undefined } = {}) => {
    const fault = this.#fault = { left: at, applied }
    return {
      get isReached() {
        return fault.left <= 0
      }
    }
  }

  readonly restart = async (): Promise<void> => {
    this.#instance.abort()
    this.#instance = new AbortController()
    const executions = new Executions({ name: "app", kv: this.kv, enqueue: this.#enqueue, now: this.now })
    await Tickets.rescue(executions, () => true)
  }

  readonly #detach = (work: (call: object) => Promise<void>): boolean => {
    const callId = `call-${this.#detached.size}`
    const { signal } = this.#instance
    this.#detached.set(callId, signal)
    void work({ callId, deadline: this.now() + timeoutMs, signal })
    return true
  }

  #write(apply: () => void): void {
    const fails = --this.#fault.left === 0
    if (!fails || this.#fault.applied) apply()
    if (fails) throw new KvError("unavailable", "a fault")
  }

  #deliver(body: string, id: string, delayMs: number, backoffMs = 1000): void {
    this.#world.after(delayMs, () => {
      const job = { body, id, deadline: this.now() + timeoutMs, signal: this.#instance.signal }
      this.handle(job).catch(() => this.#deliver(body, id, backoffMs, 2 * backoffMs))
    })
  }

  /** A run whose instance has stopped cannot give itself a job. */
  readonly enqueue: Enqueue = (name, message, options) =>
    this.#detached.get(Object(message).takesOver)?.aborted === true
      ? new Promise(() => {})
      : this.#enqueue(name, message, options)

  readonly #enqueue: Enqueue = async (_, message, { delayMs = 0, idempotencyKey } = {}) => {
    const id = idempotencyKey ?? `job-${this.#jobs++}`
    this.#write(() => {
      if (!this.#keyed.has(id)) this.#deliver(JSON.stringify(message), id, delayMs)
      this.#keyed.add(id)
    })
    return id
  }

  async #commit(body: (tx: object) => unknown): Promise<unknown> {
    const writes = new Map<string, string | null>()
    const result = await body({
      get: async (key: string) => writes.has(key) ? writes.get(key) : this.#values.get(key) ?? null,
      put: (key: string, value: string) => writes.set(key, value),
      delete: (key: string) => writes.set(key, null),
      increment: () => {}
    })
    this.#write(() => {
      for (const [key, value] of writes) {
        if (value === null) this.#values.delete(key)
        else this.#values.set(key, value)
      }
      this.#changed.resolve()
      this.#changed = Promise.withResolvers()
    })
    return result
  }

  async *#watch(key: string, signal: AbortSignal) {
    for (let last; !signal.aborted;) {
      const changed = this.#changed.promise
      const value = this.#values.get(key) ?? null
      if (value !== last) yield last = value
      await changed
    }
  }

  readonly #store = {
    get: async (key: string | ReadonlyArray<string>) =>
      typeof key === "string"
        ? this.#values.get(key) ?? null
        : new Map(key.map((each) => [each, this.#values.get(each) ?? null])),
    list: async ({ prefix }: { readonly prefix: string }) => ({
      list_complete: true,
      keys: [...this.#values.keys()].filter((name) => name.startsWith(prefix)).sort()
        .map((name) => ({ name, value: this.#values.get(name) }))
    }),
    watch: (key: string, { signal }: { readonly signal: AbortSignal }) => this.#watch(key, signal),
    transaction: (body: (tx: object) => unknown) => {
      const commit = () => this.#commit(body)
      return this.#lastCommit = this.#lastCommit.then(commit, commit)
    }
  }
  /** It has only the methods that an engine uses. */
  readonly kv: Transactional = Object.create(this.#store)

  readonly [Symbol.asyncDispose] = async (): Promise<void> => this.#restores.forEach((restore) => restore())
}
