/** Caches parsed response heads, since most of a function's responses have the same status and headers. PURE.
 *
 * Invariants: M5 (at most `maxKnown` heads of `maxBytes` each). */
import * as JobHeaders from "../../../contract/protocol/JobHeaders.ts"
import type * as Lifetime from "../dispatch/Lifetime.ts"
import * as Hop from "../forward/Hop.ts"
import * as Headers from "./Headers.ts"
import type * as UploadPolicy from "./UploadPolicy.ts"

export const maxKnown = 4
export const maxBytes = 1024

export interface Head {
  readonly status: number
  /** Alternating header names and values, excluding those reserved for the gateway. */
  readonly fields: ReadonlyArray<string>
  /** The declared `Content-Length`. */
  readonly length: number | undefined
  /** See `Headers.Reply`. */
  readonly trailer?: string | undefined
  /** A `Service-Worker-Allowed` value whose scope extends beyond `/function/`. It is left out of `fields`, because it
   * is safe to send only on the function's own domain. */
  readonly wideScope?: string
  /** See `JobHeaders.failure`. */
  readonly failure?: string
}

/** Returns a response header. `name` must be lowercase. */
export const headerOf = ({ fields }: Head, name: string): string | undefined => {
  for (let at = 0; at < fields.length; at += 2) {
    if (fields[at]?.length === name.length && fields[at]?.toLowerCase() === name) return fields[at + 1]
  }
  return undefined
}

export const contentOf = (head: Head): Lifetime.Content =>
  /^text\/event-stream/i.test(headerOf(head, "content-type") ?? "")
    ? "events"
    : head.length === undefined
    ? "other"
    : "sized"

export const of = ({ headers, status }: Hop.ReplyHead): Head => {
  const fields: Array<string> = []
  const failure = headers.find(([name]) => name === JobHeaders.failure)
  const framing = { ...Headers.reply(headers, fields), ...failure && { failure: JobHeaders.toReason(failure[1]) } }
  const scope = headers.find(([name]) => /^service-worker-allowed$/i.test(name))
  return scope === undefined || fields.includes(scope[0])
    ? { status, fields, ...framing }
    : { status, fields, ...framing, wideScope: scope[1] }
}

const resumeHeaders = ["tus-resumable", "upload-offset", "x-goog-upload-status"]

interface Known {
  readonly bytes: Uint8Array
  readonly head: Head
}

const isSame = (a: Uint8Array, b: Uint8Array): boolean => {
  const { length } = a
  if (length !== b.length) return false
  for (let at = 0; at < length; at++) if (a[at] !== b[at]) return false
  return true
}

export class ResponseHeadCache implements UploadPolicy.Server {
  readonly #known: Array<Known> = []
  #next = 0
  #learned: Head | undefined
  hasEventLoop: boolean | undefined
  needsLength: boolean | undefined
  resumes = false

  /** Identifies the server from a response, which may come from any node. */
  learn(head: Head): void {
    if (head === this.#learned) return
    this.#learned = head
    this.needsLength ||= /gunicorn|wsgi|basehttp|cheroot|werkzeug/i.test(headerOf(head, "server") ?? "")
    if (this.needsLength) this.resumes ||= head.status === 308 || resumeHeaders.some((name) => headerOf(head, name))
  }

  /** Parses an instance's response head. Returns undefined if it is invalid. */
  read(bytes: Uint8Array, upgrade = false): Head | undefined {
    for (const known of this.#known) if (isSame(known.bytes, bytes)) return known.head
    const read = Hop.decodeReplyHead(bytes, upgrade)
    if (read === undefined) return undefined
    const head = of(read)
    if (upgrade || bytes.length > maxBytes) return head
    this.#known[this.#next] = { bytes: bytes.slice(), head }
    this.#next = (this.#next + 1) % maxKnown
    return head
  }
}
