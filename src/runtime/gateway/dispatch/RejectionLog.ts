/** Writes to a function's log when the gateway ends a call because of a limit, which the function cannot report itself. */
import * as Executor from "../../../platform/functions/protocol/Executor.ts"
import type * as Link from "../../../platform/functions/protocol/Link.ts"
import type { Call } from "./Call.ts"
import type * as CallError from "./CallError.ts"
import type { Options } from "./LocalDispatch.ts"

/** Clients can cause these lines at no cost to themselves, so their rate is limited. Metrics count every call. */
const maxLines = 50
const windowMs = 10_000

export class RejectionLog {
  readonly #options: Pick<Options, "log" | "now">
  #windowEndsAt = -Infinity
  #lines = 0

  constructor(options: Pick<Options, "log" | "now">) {
    this.#options = options
  }

  tooLarge(manifest: Link.Version, callId: string): void {
    const limit = manifest.limits.bodyBytes
    this.#write(manifest, callId, `responded with 413: the request body is larger than ${limit} bytes; raise --body`)
  }

  unread(manifest: Link.Version, callId: string): void {
    const remedy = "if its server needs a Content-Length, deploy with --buffering on"
    this.#write(manifest, callId, `the app responded without reading the rest of a chunked request body; ${remedy}`)
  }

  failed({ info, node, pool: { manifest }, replied, slot }: Call, reason: CallError.Reason): void {
    if (!info.entry || replied) return
    if (reason === "body-too-large") return this.tooLarge(manifest, info.callId)
    // An instance reports the other timeouts.
    if (reason !== "timeout" || slot !== undefined || node !== undefined) return
    const cause = `no instance was ready within ${manifest.limits.timeoutMs} ms`
    this.#write(manifest, info.callId, `responded with 504: ${cause}; raise --timeout`)
  }

  #write({ name, version }: Link.Version, callId: string, cause: string): void {
    const now = this.#options.now()
    if (now >= this.#windowEndsAt) [this.#windowEndsAt, this.#lines] = [now + windowMs, 0]
    if (++this.#lines > maxLines) return
    const more = this.#lines === maxLines ? " (further rejections are not logged for a few seconds)" : ""
    this.#options.log("warn", Executor.logged.failure, { function: name, version, callId, cause: cause + more })
  }
}
