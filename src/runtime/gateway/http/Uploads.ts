/** Holds back calls until their request bodies have arrived, so that a slow client occupies no instance.
 *
 * A client that streams in both directions waits for the response before it finishes its request, and nothing in HTTP
 * announces that. So a call whose client may be waiting starts early, unless too many such calls are still unanswered.
 * Some servers read a body without a length as empty, so an app's call starts early only once its server is known.
 *
 * Invariants: M5 (`Pace` limits how long a body is awaited). */
import type * as Link from "../../../platform/functions/protocol/Link.ts"
import type { Call, Pool } from "../dispatch/Call.ts"
import type * as CallError from "../dispatch/CallError.ts"
import * as Pace from "../dispatch/Pace.ts"
import type { RejectionLog } from "../dispatch/RejectionLog.ts"
import { type Driver, ServerProbe } from "./ServerProbe.ts"
import type { Spool } from "./Spool.ts"
import { type Options as UploadOptions, type Owner, Upload } from "./Upload.ts"

export interface Options extends Driver {
  readonly pool: (manifest: Link.Version) => Pool
  readonly begin: (call: Call) => void
  readonly spool: Spool
  readonly draining: boolean
  readonly rejections: Pick<RejectionLog, "tooLarge">
}

/** How long the sender of a document must be silent before it is assumed to be waiting for the response. */
const silenceMs = 2000
/** How long an app's call waits for the end of a stream. Handlers need no length, so their calls do not wait. */
const streamMs = 500
/** The share of an instance's concurrency that unanswered calls with unfinished bodies may occupy. */
const earlyShare = 1 / 4
/** The least time between two probes of a version's server. */
const probeMs = 5000

const form = /^\s*(?:application\/x-www-form-urlencoded|multipart\/form-data)/i
const json = /^\s*application\/json\s*(?:;|$)/i

const mayBeWaiting = ({ options: { exchange, manifest: { options } }, pace }: Upload): boolean => {
  const type = exchange.request.headers["content-type"] ?? ""
  if (form.test(type)) return false
  if (exchange.bodyLength !== undefined || json.test(type)) return pace.silentMs >= silenceMs
  return options?.runtime !== "process" || pace.waitedMs >= streamMs
}

export class Uploads implements Owner {
  readonly spool: Spool
  readonly #options: Options
  /** The bodies that are still arriving, oldest first. */
  readonly #unfinished = new Set<Upload>()
  readonly #probedAt = new WeakMap<Pool, number>()

  constructor(options: Options) {
    this.#options = options
    this.spool = options.spool
  }

  get size(): number {
    return this.#unfinished.size
  }

  begin(options: UploadOptions): void {
    const upload = new Upload(options, this)
    this.#unfinished.add(upload)
    if (options.manifest.options?.buffering === "off") upload.release()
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
    if (this.size === 0) return
    const { draining } = this.#options
    const early = new Map<string, number>()
    const count = ({ name }: Link.Version) => early.set(name, (early.get(name) ?? 0) + 1)
    for (const { isHeld, options: { exchange, manifest } } of this.#unfinished) {
      if (!isHeld && !exchange.response.headersSent) count(manifest)
    }
    for (const upload of this.#unfinished) {
      if (!upload.isHeld) continue
      const { exchange, manifest } = upload.options
      const { concurrency, timeoutMs } = manifest.limits
      upload.pace.wait(elapsedMs, upload.received, draining)
      const isFull = upload.isPaused && !upload.pipe.isSpilling
      if (isFull && exchange.bodyLength !== undefined) upload.release()
      else if (upload.pace.lagMs > Pace.patienceMs(timeoutMs)) {
        if (draining) this.fail(upload, "draining")
        else this.fail(upload, "request-timeout", Pace.tooSlow)
      } else if (isFull || ((early.get(manifest.name) ?? 0) < concurrency * earlyShare && mayBeWaiting(upload))) {
        const needsLength = this.#needsLength(upload.options)
        if (needsLength === false) {
          count(manifest)
          upload.release()
        } else if (needsLength === true && isFull) {
          this.fail(upload, "no-capacity", "the node has no room to buffer the request body; send a Content-Length")
        }
      }
    }
  }

  /** Returns undefined, and asks the app's server, if that is not known yet. */
  #needsLength({ exchange, manifest }: UploadOptions): boolean | undefined {
    if (manifest.options?.buffering === "on") return true
    if (manifest.options?.runtime !== "process") return false
    const [pool, now] = [this.#options.pool(manifest), this.#options.now()]
    if (pool.heads.needsLength === undefined && now >= (this.#probedAt.get(pool) ?? -Infinity) + probeMs) {
      this.#probedAt.set(pool, now)
      this.#options.begin(new ServerProbe(exchange, pool, this.#options))
    }
    return pool.heads.needsLength
  }
}
