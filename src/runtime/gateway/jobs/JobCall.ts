/** One attempt to run a job. It is dispatched like a client's call, but its response is collected instead of sent. */
import * as JobPolicy from "../../../platform/jobs/JobPolicy.ts"
import { inMemory } from "../dispatch/Body.ts"
import * as Call from "../dispatch/Call.ts"
import type * as CallError from "../dispatch/CallError.ts"
import * as Hop from "../forward/Hop.ts"
import * as ResponseHeadCache from "../http/ResponseHeadCache.ts"

type Ending =
  /** `body` is undefined if it was not kept or was too large. */
  | { readonly _tag: "Responded"; readonly head: ResponseHeadCache.Head; readonly body: Uint8Array | undefined }
  | { readonly _tag: "Failed"; readonly reason: CallError.Reason; readonly detail: CallError.Detail }

/** See `Call.exception`. */
export type Result = Ending & { readonly exception?: string | undefined }

export interface Options {
  readonly info: Call.CallInfo
  readonly pool: Call.Pool
  readonly arrivedAt: number
  readonly body: Uint8Array
  readonly keepsResponse: boolean
  readonly onResult: (result: Result) => void
}

export class JobCall extends Call.Call {
  readonly #onResult: Options["onResult"]
  #head: ResponseHeadCache.Head | undefined
  #chunks: Array<Uint8Array> | undefined

  constructor({ arrivedAt, body, info, keepsResponse, onResult, pool }: Options) {
    super(info, pool, { arrivedAt, deadline: arrivedAt + pool.manifest.limits.timeoutMs })
    this.#onResult = onResult
    this.#chunks = keepsResponse ? [] : undefined
    if (body.length > 0) this.body = inMemory(body)
  }

  override get status(): number | undefined {
    return this.#head?.status
  }

  localHead(raw: Uint8Array): boolean {
    this.#head = this.pool.heads.read(raw)
    return this.#head !== undefined
  }

  remoteHead(raw: Uint8Array): boolean {
    const reply = Hop.decodeReply(raw)
    if (reply === undefined) return false
    this.ranRemotely(reply.told)
    if (reply.load !== undefined && this.report !== undefined) this.pool.balancer.record(this.report, reply.load)
    this.#head = ResponseHeadCache.of(reply.head)
    return true
  }

  protected data(chunk: Uint8Array): boolean {
    if (this.deliveredBytes > JobPolicy.maxBodyBytes) this.#chunks = undefined
    this.#chunks?.push(Buffer.from(chunk))
    return true
  }

  finish(): void {
    if (this.#head === undefined) return this.fail("bad-reply", {})
    const body = this.#chunks && Buffer.concat(this.#chunks)
    this.#onResult({ _tag: "Responded", head: this.#head, body, exception: this.exception })
  }

  fail(reason: CallError.Reason, detail: CallError.Detail): void {
    this.#onResult({ _tag: "Failed", reason, detail, exception: this.exception })
  }

  refuse(): void {
    this.fail("no-capacity", {})
  }
}
