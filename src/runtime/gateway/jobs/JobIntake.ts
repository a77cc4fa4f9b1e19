/** Serves `POST /async-function/NAME`: hands the request to the job store, and responds with 202 once the job is stored
 * durably.
 *
 * Invariants: F1 (every accepted request ends exactly once), M5 (the number, total size and age of unanswered
 * requests are bounded). */
import * as Crypto from "node:crypto"
import type { ControlLink } from "../../../contract/LinkApi.ts"
import type * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import * as JobLink from "../../../contract/protocol/JobLink.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import type * as Target from "../../../contract/protocol/Target.ts"
import * as JobKey from "../../../platform/jobs/JobKey.ts"
import type { Caller } from "../http/Caller.ts"
import type * as Exchange from "../http/Exchange.ts"
import * as JobRules from "./JobRules.ts"

const maxPending = 4096
const maxPendingBytes = 64 * 1024 * 1024
/** The time allowed for receiving a request body and storing the job. */
const timeoutMs = 60_000
const sweepMs = 1000

const timedOut: JobLink.Refusal = {
  reason: "unavailable",
  message: "the job store did not respond in time",
  mayBeStored: true
}

type Client = Exchange.Exchange<Exchange.ResponseSink>

/** A request that the router has resolved and validated. */
export interface Submission {
  readonly exchange: Client
  readonly target: Target.Target
  readonly manifest: Link.Version
  /** Already filtered by `Headers.request`. */
  readonly headers: HeaderBlock.HeaderBlock
  readonly caller: Caller
}

interface Pending {
  readonly exchange: Client
  readonly id: string
  readonly deadline: number
  /** The body size, or an upper bound until the body has arrived. */
  readonly bytes: number
  /** Set once the job has been offered to the store. */
  cancel: (() => void) | undefined
}

const headerOf = ({ request }: Client, name: string): string | undefined => request.headers[name]?.toString()

export class JobIntake {
  readonly #link: ControlLink
  readonly #clearedQueues: ReadonlyMap<string, number>
  /** Ordered by deadline. */
  readonly #pending = new Set<Pending>()
  #pendingBytes = 0
  #cancelling = 0
  #sequence = 0
  #timer: NodeJS.Timeout | undefined

  constructor(link: ControlLink, clearedQueues: ReadonlyMap<string, number>) {
    this.#link = link
    this.#clearedQueues = clearedQueues
  }

  accept(submission: Submission): void {
    const { exchange, manifest } = submission
    const { request, response } = exchange
    if (response.destroyed) return
    const cancelled = JobRules.findCancelled(request.method, submission.target.url)
    if (cancelled !== undefined) return this.#cancel(submission, cancelled)
    if (request.method !== "POST") {
      return exchange.error("method-not-allowed", JobRules.wrongMethod, ["Allow", "POST"])
    }
    const problem = JobRules.findProblem(manifest, (name) => headerOf(exchange, name))
    if (problem !== undefined) return exchange.error("bad-request", { message: problem })
    const limit = JobRules.bodyLimitOf(manifest, submission.target.url)
    const bytes = exchange.bodyLength ?? (exchange.hasBody ? limit : 0)
    if (bytes > limit) return exchange.error("body-too-large", JobRules.tooLarge(limit))
    if (this.#pending.size >= maxPending || this.#pendingBytes + bytes > maxPendingBytes) {
      return exchange.error("no-capacity", { message: "jobs are arriving faster than the node can store them" })
    }
    const id = this.#makeId(submission)
    const pending: Pending = { exchange, id, bytes, deadline: performance.now() + timeoutMs, cancel: undefined }
    this.#pending.add(pending)
    this.#pendingBytes += bytes
    this.#timer ??= setTimeout(() => this.#sweep(), sweepMs).unref()
    if (request.body !== undefined) return this.#offer(pending, submission, request.body)
    response.once("close", () => this.#remove(pending))
    exchange.readBody(limit, (body) => this.#offer(pending, submission, body ?? new Uint8Array()))
  }

  /** A cancellation is safe to repeat, so the store's failure is always retryable. */
  #cancel({ exchange, manifest }: Submission, id: string): void {
    if (this.#cancelling >= maxPending) {
      return exchange.error("no-capacity", { message: "too many cancellations are waiting" })
    }

    this.#cancelling++
    const { isLocal = false, mayBePredecessor = false } = exchange.connection ?? {}
    const cancellation = { id, function: manifest.name, isFromInstance: isLocal || mayBePredecessor }
    this.#link.request("cancelJob", cancellation, { timeoutMs }, (result = timedOut) => {
      this.#cancelling--
      if ("state" in result) exchange.answer(200, "application/json", JSON.stringify({ callId: id, ...result }))
      else exchange.error(result.reason === "forbidden" ? "forbidden" : "unavailable", { message: result.message })
    })
  }

  /** Responds to the client once the store has accepted or refused its job. */
  #respond(pending: Pending, result: JobLink.Refusal | JobLink.Receipt): void {
    this.#remove(pending)
    const { exchange, id } = pending
    if ("reason" in result) {
      const idempotent = headerOf(exchange, "idempotency-key") !== undefined
      return exchange.error(result.reason, { message: result.message, begun: result.mayBeStored, idempotent })
    }
    const { response } = exchange
    if (response.headersSent || response.destroyed) return
    const body = Buffer.from(JSON.stringify(JobRules.describeReceipt(id, result))).toString("latin1")
    const headers = ["Content-Type", "application/json", "Content-Length", String(body.length), "X-Call-Id", id]
    exchange.finishHead(headers)
    response.writeHead(202, headers)
    response.end(body, "latin1")
  }

  /** Creates a job ID. The client's `X-Call-Id` is not used, because a client that repeated it would have its second
   * job dropped as a duplicate. Generated IDs start with a timestamp, so that they sort at the end of the store's
   * index. They end with random digits, because knowing an ID is enough to cancel its job. */
  #makeId({ exchange, manifest }: Submission): string {
    const key = headerOf(exchange, "idempotency-key")
    return key === undefined
      ? `${Date.now().toString(36)}-${(++this.#sequence).toString(36)}${Crypto.randomUUID().slice(-12)}`
      : JobKey.toId(manifest.name, key, this.#clearedQueues.get(manifest.name))
  }

  #offer(pending: Pending, { caller, exchange, headers, manifest, target }: Submission, body: Uint8Array): void {
    if (!this.#pending.has(pending)) return
    const delay = headerOf(exchange, "x-shoal-delay")
    const offer: JobLink.Offer = {
      id: pending.id,
      function: manifest.name,
      isCustomId: headerOf(exchange, "idempotency-key") !== undefined,
      delayMs: delay === undefined ? undefined : JobRules.parseDelay(delay),
      request: JobLink.encodeRequest({
        ref: target.ref,
        url: target.url,
        headers: JobRules.headersOf(headers, body),
        body: Buffer.from(body.buffer, body.byteOffset, body.length).toString("base64"),
        origin: caller.origin,
        client: caller.client,
        versionKey: headerOf(exchange, "x-shoal-version-key"),
        callback: headerOf(exchange, "x-callback-url"),
        deployedAt: manifest.createdAt
      })
    }
    // `#sweep` enforces the deadline, which is cheaper than a timer for each job.
    pending.cancel =
      this.#link.request("offerJob", offer, { isBatched: true }, (result = timedOut) => this.#respond(pending, result))
        .cancel
  }

  #remove(pending: Pending): void {
    if (this.#pending.delete(pending)) this.#pendingBytes -= pending.bytes
    pending.cancel?.()
  }

  #sweep(): void {
    const now = performance.now()
    for (const pending of this.#pending) {
      if (pending.deadline > now) break
      this.#remove(pending)
      if (pending.cancel === undefined) pending.exchange.error("request-timeout")
      else this.#respond(pending, timedOut)
    }
    if (this.#pending.size === 0) this.#timer = undefined
    else this.#timer?.refresh()
  }
}
