/** Holds back calls until their request bodies have arrived, or `UploadPolicy` lets them start. Most bodies arrive
 * before the next sweep, and need no decision.
 *
 * Invariants: M5 (`Pace` limits how long a body is awaited). */
import type * as Link from "../../../contract/protocol/Link.ts"
import type { Call, Pool } from "../dispatch/Call.ts"
import type * as CallError from "../dispatch/CallError.ts"
import * as Pace from "../dispatch/Pace.ts"
import type { RejectionLog } from "../dispatch/RejectionLog.ts"
import { type Driver, type Question, ServerProbe } from "./ServerProbe.ts"
import type { Spool } from "./Spool.ts"
import { type Options as UploadOptions, type Owner, Upload } from "./Upload.ts"
import * as UploadPolicy from "./UploadPolicy.ts"

export interface Options extends Driver {
  readonly pool: (manifest: Link.Version) => Pool
  readonly begin: (call: Call) => void
  readonly spool: Spool
  readonly closingUntil: number
  readonly rejections: Pick<RejectionLog, "tooLarge">
}

/** The least time between two probes of a version's server. */
const probeMs = 5000

export class Uploads implements Owner {
  readonly spool: Spool
  readonly #options: Options
  /** The bodies that are still arriving, oldest first. */
  readonly #unfinished = new Set<Upload>()
  /** Recounted on each sweep, by function name. */
  readonly #usage = new Map<string, UploadPolicy.Usage>()
  readonly #probedAt = { "ask-runtime": new WeakMap<Pool, number>(), "ask-server": new WeakMap<Pool, number>() }

  constructor(options: Options) {
    this.#options = options
    this.spool = options.spool
  }

  get size(): number {
    return this.#unfinished.size
  }

  list(): ReadonlyArray<UploadOptions> {
    return Array.from(this.#unfinished, ({ options }) => options)
  }

  begin(options: UploadOptions): void {
    const upload = new Upload(options, this)
    this.#unfinished.add(upload)
    // A resumable upload may break off before the next sweep.
    if (options.manifest.options?.buffering === "off" || UploadPolicy.isResumable(upload.headers)) this.#decide(upload)
  }

  onEnd(upload: Upload): void {
    this.#unfinished.delete(upload)
    if (!upload.isHeld) return
    upload.options.exchange.request.headers["content-length"] ??= String(upload.received)
    upload.release()
  }

  onClose(upload: Upload): void {
    this.#unfinished.delete(upload)
    upload.close()
  }

  fail(upload: Upload, reason: CallError.Reason, message?: string): void {
    const { exchange, manifest } = upload.options
    const { call, driver } = exchange.response
    this.onClose(upload)
    if (call !== undefined) return driver?.fail(call, reason, { message, begun: true })
    if (reason === "body-too-large") this.#options.rejections.tooLarge(manifest, exchange.callId)
    exchange.error(reason, { message })
  }

  sweep(elapsedMs: number): void {
    if (this.#usage.size > 0) this.#usage.clear()
    for (const upload of this.#unfinished) if (!upload.isHeld) this.#count(upload)
    for (const upload of this.#unfinished) {
      if (!upload.isHeld) continue
      const isNew = upload.pace.waitedMs === 0
      const isClosing = upload.options.arrivedAt <= this.#options.closingUntil
      upload.pace.wait(elapsedMs, upload.received, isClosing)
      if (upload.pace.lagMs <= Pace.patienceMs(upload.options.manifest.limits.timeoutMs)) {
        if (!isNew) this.#decide(upload)
      } else if (isClosing) this.fail(upload, "draining")
      else this.fail(upload, "request-timeout", Pace.tooSlow)
    }
  }

  #usageOf({ name }: Link.Version): UploadPolicy.Usage {
    const usage = this.#usage.get(name) ?? { streamed: 0, unanswered: 0, bytes: 0 }
    this.#usage.set(name, usage)
    return usage
  }

  #count(upload: Upload): void {
    const { exchange, manifest } = upload.options
    UploadPolicy.add(this.#usageOf(manifest), upload, exchange.response.headersSent)
  }

  #decide(upload: Upload): void {
    const { manifest } = upload.options
    const pool = this.#options.pool(manifest)
    pool.heads.hasEventLoop ??= pool.slots[0]?.hasEventLoop
    const decision = UploadPolicy.decide(upload, manifest, pool.heads, this.#usageOf(manifest))
    switch (decision) {
      case "hold":
        return
      case "start":
        this.#count(upload)
        return upload.release()
      case "reject":
        return this.fail(
          upload,
          "no-capacity",
          "the node has no room to buffer the request body; send a Content-Length"
        )
      default:
        return this.#probe(upload, pool, decision)
    }
  }

  #probe({ options: { exchange } }: Upload, pool: Pool, question: Question): void {
    const now = this.#options.now()
    if (now < (this.#probedAt[question].get(pool) ?? -Infinity) + probeMs) return
    this.#probedAt[question].set(pool, now)
    this.#options.begin(new ServerProbe(exchange, pool, this.#options, question))
  }
}
