/** Parses one HTTP response from an app (RFC 9112, section 6.3). The input is untrusted. PURE.
 *
 * Invariants: M5 (heads and trailers total at most `maxHead` bytes, and bodies are never buffered). */
import type * as Executor from "../../../contract/protocol/Executor.ts"

export interface Head extends Executor.ReplyHead {
  /** The size of the body in bytes, or what marks its end. NaN if `Content-Length` is invalid. */
  readonly framing: number | "chunked" | "close"
  /** Whether the server keeps the connection open, and leaves no doubt about where the response ends. */
  readonly keepsAlive: boolean
}

export interface Sink {
  /** Identical heads may be passed as the same object. */
  readonly onHead: (head: Head) => void
  /** Called for `103 Early Hints`. Other interim responses are skipped. */
  readonly onHint?: (head: Head) => void
  /** Receives a view of the input. */
  readonly onData: (chunk: Buffer) => void
  /** Called for status 101. If it returns true, all further bytes are passed to `onData`. */
  readonly onUpgrade: () => boolean
}

const maxHead = 120 * 1024
const maxLine = 1024
const newline = 0x0a
const carriageReturn = 0x0d
const invalidChunk = "the response body has invalid chunked encoding"
export const http2Only = "the app's server speaks only HTTP/2, as most gRPC servers do, but Shoal calls apps over " +
  "HTTP/1.1. Enable HTTP/1.1 in the server; for gRPC, use gRPC-Web or Connect"
const tooLarge = "the response headers are too large"

/** In the `length` state, the parser reads a body of known size. In the `close` state, it reads until the connection
 * closes. */
type State = "head" | "length" | "chunk-size" | "chunk" | "chunk-end" | "trailer" | "close" | "done"

/** `String.trim` would also remove the byte 0xA0, which can be part of a UTF-8 character. */
const trim = (text: string, from: number, to: number): string => {
  while (from < to && isBlank(text.charCodeAt(from))) from++
  while (to > from && isBlank(text.charCodeAt(to - 1))) to--
  return text.slice(from, to)
}

const isBlank = (code: number): boolean => code === 0x20 || (code >= 0x09 && code <= carriageReturn)

const parseHead = (text: string): Head | undefined => {
  if (!/^HTTP\/1\.[01] \d{3}\b/.test(text)) return undefined
  const status = Number(text.slice(9, 12))
  const headers: Array<readonly [string, string]> = []
  // After an unhandled exception, some servers, such as uvicorn, close the connection without announcing it.
  let keepsAlive = text[7] === "1" && status < 500
  let length: number | undefined
  let encoding: string | undefined
  for (const line of text.slice(text.indexOf("\n") + 1).split("\n")) {
    const colon = line.indexOf(":")
    if (colon <= 0) continue
    const name = line.slice(0, colon)
    const value = trim(line, colon + 1, line.length)
    const lower = name.toLowerCase()
    if (lower === "content-length") {
      length = length === undefined || length === Number(value) ? Number(value) : NaN
      keepsAlive &&= /^\d+$/.test(value)
    } else if (lower === "connection") keepsAlive &&= !/\bclose\b/i.test(value)
    if (lower === "transfer-encoding") encoding = value
    else headers.push([name, value])
  }
  if (length !== undefined && !(Number.isSafeInteger(length) && length >= 0)) length = NaN
  const framing = encoding !== undefined && /(?:^|,)[ \t]*chunked$/i.test(encoding) ? "chunked" : length ?? "close"
  // Some servers wrongly send the body that they declare in a response that cannot have one.
  const isAmbiguous = status === 204 || status === 304
    ? framing !== 0 && framing !== "close"
    : framing === "close" || (encoding !== undefined && length !== undefined)
  return { status, headers, framing, keepsAlive: keepsAlive && !isAmbiguous && status !== 101 }
}

/** Whether a server's first bytes are the SETTINGS frame with which it opens an HTTP/2 connection. */
export const isHttp2 = (bytes: Buffer): boolean =>
  bytes.length >= 9 && bytes[0] === 0 && bytes[3] === 4 && bytes.readUInt32BE(5) === 0

/** Caches the last head, since an app often repeats it. */
let last: { readonly text: string; readonly head: Head | undefined } = { text: "", head: undefined }

export class ResponseParser {
  /** The fields that followed a chunked body, if there were any. */
  trailers: Array<readonly [string, string]> | undefined
  readonly #sink: Sink
  readonly #bodiless: boolean
  #state: State = "head"
  /** The incomplete head or line. */
  #pending = ""
  /** How much of a blank line the head ends with: 1 for LF, and 2 for LF CR. */
  #blank = 0
  #headBytes = 0
  /** The bytes remaining in the body or the current chunk. */
  #left = 0
  /** True once the connection can carry another request. Bytes after the response rule that out. */
  #keepsAlive = false

  constructor(method: string, sink: Sink) {
    this.#bodiless = method === "HEAD"
    this.#sink = sink
  }

  get hasBegun(): boolean {
    return this.#state !== "head"
  }

  get isDone(): boolean {
    return this.#state === "done"
  }

  /** Whether the response is complete, and the connection can carry another request. */
  get keepsAlive(): boolean {
    return this.#keepsAlive && this.isDone
  }

  /** Returns an error message if the input is malformed. Bytes after the response are ignored. */
  push(bytes: Buffer): string | undefined {
    for (let at: number | string = 0; at < bytes.length;) {
      at = this.#take(bytes, at)
      if (typeof at === "string") return at
    }
    return undefined
  }

  /** Signals the end of input. Returns false if the response is truncated. */
  end(): boolean {
    if (this.#state === "close") this.#state = "done"
    return this.isDone
  }

  /** Returns the offset of the unconsumed bytes, or an error message. */
  #take(bytes: Buffer, at: number): number | string {
    switch (this.#state) {
      case "head":
        return this.#head(bytes, at)
      case "length":
      case "chunk":
      case "close":
        return this.#body(bytes, at)
      case "done":
        this.#keepsAlive = false
        return bytes.length
      default:
        return this.#line(bytes, at)
    }
  }

  #head(bytes: Buffer, start: number): number | string {
    if (this.#headBytes === 0 && isHttp2(bytes)) return http2Only
    let end = start
    let blank = this.#blank
    while (end < bytes.length && blank !== 3) {
      const byte = bytes[end++]
      blank = byte === newline ? (blank === 0 ? 1 : 3) : byte === carriageReturn && blank === 1 ? 2 : 0
    }
    if ((this.#headBytes += end - start) > maxHead) return tooLarge
    const text = this.#pending + bytes.toString("latin1", start, end)
    this.#blank = blank % 3
    this.#pending = blank === 3 ? "" : text
    if (blank !== 3) return end
    if (text !== last.text) last = { text, head: parseHead(text) }
    return last.head === undefined ? "the app sent an invalid HTTP response" : this.#begin(last.head) ?? end
  }

  #begin(head: Head): string | undefined {
    const { keepsAlive, status } = head
    if (status === 101 && !this.#sink.onUpgrade()) {
      return "the app switched protocols, but the request was not a WebSocket handshake"
    }
    if (status === 103) this.#sink.onHint?.(head)
    if (status < 200 && status !== 101) return undefined
    const framing = status === 101 ? "close" : this.#bodiless || status === 204 || status === 304 ? 0 : head.framing
    if (Number.isNaN(framing)) return "the response has an invalid Content-Length"
    // Some servers wrongly send a body after a HEAD response. The next call would read it as its own response.
    this.#keepsAlive = keepsAlive && !this.#bodiless
    this.#left = typeof framing === "number" ? framing : Infinity
    this.#state = framing === "chunked" ? "chunk-size" : framing === "close" ? "close" : framing > 0 ? "length" : "done"
    this.#sink.onHead(head)
    return undefined
  }

  #body(bytes: Buffer, start: number): number {
    const end = Math.min(bytes.length, start + this.#left)
    this.#left -= end - start
    if (this.#left === 0) this.#state = this.#state === "chunk" ? "chunk-end" : "done"
    this.#sink.onData(end - start === bytes.length ? bytes : bytes.subarray(start, end))
    return end
  }

  /** Parses a chunk size, a chunk terminator or a trailer. */
  #line(bytes: Buffer, start: number): number | string {
    const found = bytes.indexOf(newline, start)
    const end = found === -1 ? bytes.length : found + 1
    if (this.#state !== "trailer" && this.#pending.length + end - start > maxLine) return invalidChunk
    if (this.#state === "trailer" && (this.#headBytes += end - start) > maxHead) return tooLarge
    this.#pending += bytes.toString("latin1", start, end)
    if (found === -1) return end
    const line = trim(this.#pending, 0, this.#pending.length)
    this.#pending = ""
    if (this.#state === "chunk-end") {
      if (line !== "") return invalidChunk
      this.#state = "chunk-size"
    } else if (this.#state === "chunk-size") {
      if (!/^[0-9a-f]{1,12}(?:\s*;.*)?$/i.test(line)) return invalidChunk
      this.#left = Number.parseInt(line, 16)
      this.#state = this.#left === 0 ? "trailer" : "chunk"
    } else if (line === "") this.#state = "done"
    else {
      const colon = line.indexOf(":")
      if (colon > 0) (this.trailers ??= []).push([line.slice(0, colon), trim(line, colon + 1, line.length)])
    }
    return end
  }
}
