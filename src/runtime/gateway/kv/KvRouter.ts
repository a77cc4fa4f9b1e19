/** Sends each operation to the thread that serves it. While this node has a lease, single keys are read from its database
 * thread. Everything else goes to the control plane, which finds a holder and retries.
 *
 * Invariants: K4 (the copy is read directly only under a lease), M5 (one batch is in flight, and the functions' shares
 * bound the queue). */
import type { ControlLink } from "../../../contract/LinkApi.ts"
import * as KvLink from "../../../contract/protocol/KvLink.ts"
import type * as Clock from "../../../os/Clock.ts"
import * as Operations from "../../../sdk/kv/Operations.ts"

/** Calls `done` exactly once. */
export type ReadCopy = (request: KvLink.LeasedRead, done: (results: KvLink.LeasedResults) => void) => void

export interface Options {
  readonly link: Pick<ControlLink, "handle" | "request">
  readonly clock: Clock.Clock
  readonly readCopy: ReadCopy
  /** Runs a job once the current input has been read, so that its reads form one batch. */
  readonly defer: (job: () => void) => void
}

type Done = (result: KvLink.Result | KvLink.Oversized) => void

interface Read {
  readonly get: KvLink.Get
  readonly done: Done
}

const maxBatch = 128
/** After this long, a read is better off on another holder. */
const stallMs = 400

const unanswered = KvLink.failure("unavailable", "the node is shutting down or overloaded")

export class KvRouter {
  readonly #options: Options
  readonly #queued: Array<Read> = []
  #lease: KvLink.Lease | undefined
  /** The batch in flight. A stalled one has no reads left. */
  #sent: { readonly reads: Array<Read>; readonly at: number } | undefined
  #isWatching = false

  constructor(options: Options) {
    this.#options = options
    options.link.handle({
      kvLease: (lease) => {
        this.#lease = lease
      }
    })
  }

  /** A large value must fill its `ArrayBuffer`, because the link takes all of that. May return a function that tells the
   * store that the caller has gone. `done` runs even then. */
  run(operation: KvLink.Operation, done: Done): (() => void) | undefined {
    const isSmallGet = operation._tag === "Get" && operation.maxBytes === Operations.smallBytes
    const isStalled = this.#sent?.reads.length === 0
    if (!isSmallGet || this.#lease === undefined || isStalled) return this.#pass(operation, done)

    // While a batch is in flight, its response sends the next one.
    this.#queued.push({ get: operation, done })
    if (this.#queued.length === 1 && this.#sent === undefined) this.#options.defer(this.#send)
    return undefined
  }

  #pass(operation: KvLink.Operation, done: Done): () => void {
    const value = operation._tag === "Put" ? operation.value : undefined
    const isBatched = Operations.bytesOf(operation, value?.length ?? 0) <= Operations.smallBytes
    const transfer = !isBatched && value?.buffer instanceof ArrayBuffer ? [value.buffer] : undefined

    const { link } = this.#options
    const request = link.request("kv", operation, { isBatched, transfer }, (result) => done(result ?? unanswered))
    return request.stop
  }

  #passAll(reads: Array<Read>): void {
    for (const { done, get } of reads.splice(0)) this.#pass(get, done)
  }

  readonly #send = (): void => {
    const lease = this.#lease
    if (this.#sent !== undefined || this.#queued.length === 0) return
    if (lease === undefined) return this.#passAll(this.#queued)

    const reads = this.#queued.splice(0, maxBatch)
    const names: Array<string> = []
    for (const { get } of reads) names.push(get.namespace, get.key)
    this.#sent = { reads, at: this.#options.clock.now() }
    if (!this.#isWatching) this.#watch()

    this.#options.readCopy({ lease, names }, (results) => {
      this.#sent = undefined
      if (results !== undefined) {
        reads.forEach(({ done, get }, at) => {
          const result = results[at] ?? unanswered
          if (result._tag !== "Doubtful") done(result)
          else if (get.allowsStale === true) done(result.result)
          else this.#pass(get, done)
        })
      } else {
        // The copy has refused the lease, or has failed. A newer lease may have arrived meanwhile.
        if (this.#lease === lease) this.#lease = undefined
        this.#passAll(reads)
      }
      this.#send()
    })
  }

  /** One timer serves many batches. */
  readonly #watch = (): void => {
    const { clock } = this.#options
    const sent = this.#sent
    const leftMs = sent === undefined ? 0 : Math.round(sent.at + stallMs - clock.now())
    this.#isWatching = leftMs > 0
    if (this.#isWatching) {
      clock.setTimer(leftMs, this.#watch, { ref: false })
    } else if (sent !== undefined) {
      // This empties the batch, which marks it as stalled, and keeps a late response from answering a read twice.
      this.#passAll(sent.reads)
      this.#passAll(this.#queued)
    }
  }
}
