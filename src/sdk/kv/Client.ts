/** Sends an instance's key-value operations to its gateway.
 *
 * Reads, writes and large values each have a connection, so that none waits for another. No operation is ever sent twice,
 * except for a read whose value turns out to be large.
 *
 * Invariants: M5 (queued and sent operations are bounded). */
import { performance } from "node:perf_hooks"
import { Backlog, type Waiting } from "./Backlog.ts"
import { Connection, type Credentials, type Request, type Source } from "./Connection.ts"
import * as Operations from "./Operations.ts"

export type Run = (head: Operations.Head, value: Uint8Array) => Promise<Operations.Result>

/** The connections that the members of a group share. A large value would hold up the neighbors, so it never uses them. */
export interface Shared {
  readonly reads: Connection
  readonly writes: Connection
}

interface Pending extends Request, Waiting {
  readonly done: (result: Operations.Failure) => void
}

export const maxQueued = 100_000

/** One function's operations on one connection. */
export class Lane<Head extends { readonly _tag: string }, Result extends { readonly _tag: string }> implements Source {
  readonly credentials: Credentials
  #isClosed = false
  readonly #connection: Connection
  /** The start of each head. */
  readonly #prefix: string
  readonly #maxUnits: number
  readonly #queued = new Backlog<Pending>()
  #sentUnits = 0

  constructor(credentials: Credentials, maxUnits: number, shared?: Connection) {
    this.credentials = credentials
    this.#maxUnits = maxUnits
    this.#connection = shared ?? new Connection()
    this.#prefix = shared === undefined ? "{" : `{"token":${JSON.stringify(credentials.token)},`
  }

  get isBusy(): boolean {
    return this.#sentUnits + this.#queued.length > 0
  }

  /** No operation is sent or settled afterward. */
  close(): void {
    this.#isClosed = true
  }

  /** The operations that have the same key keep their order. */
  protected keyOf(operation: Head): string | undefined {
    return operation._tag !== "Get" && "key" in operation ? String(operation.key) : undefined
  }

  send(operation: Head, value: Uint8Array, done: (result: Result | Operations.Failure) => void, units = 1): void {
    if (this.#isClosed) return
    if (this.#queued.length >= maxQueued) {
      const message = `the instance has ${maxQueued} key-value operations waiting: await some first`
      return done(Operations.failure("overloaded", message))
    }

    const key = this.keyOf(operation)
    const head = this.#prefix + JSON.stringify(operation).slice(1)
    const settle: Pending["settle"] = (result) => {
      if (this.#isClosed) return
      done(result as Result | Operations.Failure)
      this.#release(units, result)
    }
    this.#queued.add({ head, value, done, settle, key, units, since: performance.now() })
    this.#connection.schedule(this)
  }

  take(now: number): ReadonlyArray<Request> {
    const taken = this.#queued.take(this.#isClosed ? 0 : this.#maxUnits - this.#sentUnits, now)
    for (const { units } of taken) this.#sentUnits += units
    return taken
  }

  fail(result: Operations.Failure): void {
    for (const { done } of this.#queued.take(this.#isClosed ? 0 : Infinity, 0)) done(result)
  }

  #release(units: number, result: Operations.Result): void {
    // Otherwise, each part of a long queue would wait out the store's retries in turn.
    const isBacklogged = this.#sentUnits >= this.#maxUnits
    if (isBacklogged && result._tag === "Failure" && result.reason === "unavailable") this.fail(result)
    this.#sentUnits -= units
    if (this.#queued.length > 0) this.#connection.schedule(this)
  }
}

type OperationLane = Lane<Operations.Head, Operations.Result>

export const makeShared = (): Shared => ({ reads: new Connection(), writes: new Connection() })

export class Client {
  readonly #reads: OperationLane
  readonly #writes: OperationLane
  readonly #large: OperationLane

  constructor(credentials: Credentials, shared?: Shared) {
    this.#reads = new Lane(credentials, 256, shared?.reads)
    this.#writes = new Lane(credentials, 256, shared?.writes)
    this.#large = new Lane(credentials, 32)
  }

  get isBusy(): boolean {
    return this.#reads.isBusy || this.#writes.isBusy || this.#large.isBusy
  }

  /** No operation is sent or settled afterward, as if the process had ended. */
  close(): void {
    for (const lane of [this.#reads, this.#writes, this.#large]) lane.close()
  }

  #laneOf(head: Operations.Head, value: Uint8Array): OperationLane {
    if (Operations.bytesOf(head, value.length) > Operations.smallBytes) return this.#large
    return Operations.isRead(head) ? this.#reads : this.#writes
  }

  /** Never rejects. */
  readonly run: Run = (head, value) =>
    new Promise((resolve) => {
      this.#laneOf(head, value).send(head, value, (result) => {
        // The value is larger than the read allowed for, so the read is repeated with a higher limit.
        const isShort = result._tag === "Oversized" && head._tag === "Get"
        resolve(isShort ? this.run(Operations.enlarge(head, result), value) : result)
      }, Operations.unitsOf(head))
    })
}
