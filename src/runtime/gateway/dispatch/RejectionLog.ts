/** Writes to a function's log when the gateway ends a call because of a limit, which the function cannot report itself. */
import * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import type { Call } from "./Call.ts"
import type * as CallError from "./CallError.ts"
import type * as Lifetime from "./Lifetime.ts"
import type { Options } from "./LocalDispatch.ts"

/** Clients can cause these lines at no cost to themselves, so their rate is limited. Metrics count every call. */
const maxLines = 50
const windowMs = 10_000

export type Timeout = Exclude<Lifetime.Cause, "slow-client" | "drained">

/** Names the setting that would have let the call continue. Returns undefined if there is nothing to log. */
const explain = (
  { content, info, node, pool: { manifest, rules }, slot }: Call,
  timeout: Timeout
): string | undefined => {
  const { timeoutMs } = manifest.limits
  switch (timeout) {
    case "no-response": {
      if (!info.entry || info.isProbe === true) return undefined
      const status = "responded with 504"
      if (slot === undefined && node === undefined) {
        return `${status}: no instance was ready within ${timeoutMs} ms; raise --timeout`
      }
      // A handler reports what it was waiting for.
      if (manifest.options?.runtime !== "process") return undefined
      const orCold = node === undefined ? "" : `, or no instance was ready on ${node}`
      return `${status}: the app sent no response within ${timeoutMs} ms${orCold}; raise --timeout` +
        (rules.streams === "all" ? ", and add --long-streams so that it still does not cut off long responses" : "")
    }
    case "too-long":
      return `the call timed out after ${timeoutMs} ms while its response was still streaming; ` +
        (rules.streams === "all" || rules.streams === "at-once" || (rules.streams === "events" && content === "events")
          ? "it could not stay open because there are too many connections, so raise --max-connections"
          : "deploy with --long-streams, so that --timeout limits only the wait for the response to begin")
    case "idle":
      if (content === "websocket") return undefined
      return `closed a response that sent nothing for ${rules.idleMs} ms; raise --connection-idle, or send heartbeats`
  }
}

export class RejectionLog {
  readonly #options: Pick<Options, "log" | "metrics" | "now">
  #windowEndsAt = -Infinity
  #lines = 0

  constructor(options: Pick<Options, "log" | "metrics" | "now">) {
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

  failed({ info, pool: { manifest }, replied }: Call, reason: CallError.Reason): void {
    if (info.entry && !replied && reason === "body-too-large") this.tooLarge(manifest, info.callId)
    if (!replied || reason !== "draining") return

    this.#options.metrics.cutOff.stream++
    const remedy = "its client should reconnect, and --connection-drain sets how long it may stay open"
    this.#write(manifest, info.callId, `cut off a stream because its instance or node is stopping; ${remedy}`)
  }

  timedOut(call: Call, timeout: Timeout): void {
    const cause = explain(call, timeout)
    if (cause === undefined) return
    this.#write(call.pool.manifest, call.info.callId, cause, timeout === "too-long" ? "error" : "warn")
  }

  #write({ name, version }: Link.Version, callId: string, cause: string, level: "warn" | "error" = "warn"): void {
    const now = this.#options.now()
    if (now >= this.#windowEndsAt) [this.#windowEndsAt, this.#lines] = [now + windowMs, 0]
    if (++this.#lines > maxLines) return
    const more = this.#lines === maxLines ? " (further rejections are not logged for a few seconds)" : ""
    this.#options.log(level, Executor.logged.failure, { function: name, version, callId, cause: cause + more })
  }
}
