/** Parses one HTTP response from the bytes that a `node:http` server writes, skipping 1xx responses (RFC 9112,
 * section 6.3). PURE.
 *
 * Invariants: M5 (at most `maxHead` bytes of headers are buffered, and bodies never are). */

export interface Sink {
  readonly onHead: (head: {
    readonly status: number
    readonly headers: ReadonlyArray<readonly [name: string, value: string]>
  }) => void
  readonly onData: (chunk: Uint8Array) => void
  readonly onEnd: () => void
  /** Called for status 101. If it returns true, all further bytes are passed to `onData`. */
  readonly onUpgrade?: () => boolean
}

const maxHead = 120 * 1024
const maxLine = 1024
const nothing = new Uint8Array(0)
const newline = 0x0a

/** In the `length` state, the parser reads a body of known size. In the `close` state, it reads until the connection
 * closes. */
type State = "head" | "length" | "chunk-size" | "chunk" | "chunk-end" | "trailer" | "close" | "done"

const latin1 = ({ buffer, byteLength, byteOffset }: Uint8Array): string =>
  Buffer.from(buffer, byteOffset, byteLength).toString("latin1")

const join = (first: Uint8Array, second: Uint8Array): Uint8Array =>
  first.length === 0 ? second : Buffer.concat([first, second])

/** Returns the offset after the blank line that ends the headers, or -1. */
const endOfHead = (bytes: Uint8Array): number => {
  for (let at = bytes.indexOf(newline); at !== -1; at = bytes.indexOf(newline, at + 1)) {
    const next = bytes[at + 1] === 0x0d ? at + 2 : at + 1
    if (bytes[next] === newline) return next + 1
  }
  return -1
}

export class ResponseParser {
  readonly #sink: Sink
  readonly #bodiless: boolean
  #state: State = "head"
  /** The incomplete header block or line. */
  #pending: Uint8Array = nothing
  /** The bytes remaining in the body or the current chunk. */
  #left = 0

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

  /** Returns an error message if the input is malformed. Bytes after the response are ignored. */
  push(chunk: Uint8Array): string | undefined {
    let rest: Uint8Array | string = chunk
    while (rest.length > 0 && this.#state !== "done") {
      rest = this.#take(rest)
      if (typeof rest === "string") return rest
    }
    return undefined
  }

  /** Signals the end of input. Returns false if the response is truncated. */
  end(): boolean {
    if (this.#state === "close") this.#end()
    return this.isDone
  }

  /** Returns the unconsumed bytes, or an error message. */
  #take(bytes: Uint8Array): Uint8Array | string {
    switch (this.#state) {
      case "head":
        return this.#head(bytes)
      case "length":
      case "chunk":
        return this.#body(bytes)
      case "close":
        this.#sink.onData(bytes)
        return nothing
      default:
        return this.#line(bytes)
    }
  }

  #head(bytes: Uint8Array): Uint8Array | string {
    const head = join(this.#pending, bytes)
    const end = endOfHead(head)
    if (end === -1) {
      this.#pending = head
      return head.length > maxHead ? "the response headers are too large" : nothing
    }
    this.#pending = nothing
    const [first = "", ...lines] = latin1(head.subarray(0, end)).split(/\r?\n/)
    const status = Number(/^HTTP\/1\.[01] (\d{3})\b/.exec(first)?.[1])
    if (Number.isNaN(status)) return "the app sent an invalid HTTP response"
    if (status === 101 && this.#sink.onUpgrade?.() !== true) {
      return "the app switched protocols, but the request was not a WebSocket handshake"
    }
    if (status >= 200 || status === 101) this.#begin(status, lines)
    return head.subarray(end)
  }

  #begin(status: number, lines: ReadonlyArray<string>): void {
    const headers: Array<readonly [string, string]> = []
    let length: string | undefined
    let chunked = false
    for (const line of lines) {
      const colon = line.indexOf(":")
      if (colon <= 0) continue
      const [name, value] = [line.slice(0, colon), line.slice(colon + 1).trim()]
      const lower = name.toLowerCase()
      if (lower === "content-length") length = value
      if (lower === "transfer-encoding") chunked = /\bchunked$/i.test(value)
      else headers.push([name, value])
    }
    this.#sink.onHead({ status, headers })
    this.#left = Number(length ?? 0)
    if (status === 101) this.#state = "close"
    else if (this.#bodiless || status === 204 || status === 304) this.#end()
    else if (chunked) this.#state = "chunk-size"
    else if (length === undefined) this.#state = "close"
    else if (this.#left > 0) this.#state = "length"
    else this.#end()
  }

  #body(bytes: Uint8Array): Uint8Array {
    const part = bytes.subarray(0, this.#left)
    this.#left -= part.length
    this.#sink.onData(part)
    if (this.#left === 0) {
      if (this.#state === "chunk") this.#state = "chunk-end"
      else this.#end()
    }
    return bytes.subarray(part.length)
  }

  /** Parses a chunk size, a chunk terminator or a trailer. */
  #line(bytes: Uint8Array): Uint8Array | string {
    const end = bytes.indexOf(newline)
    this.#pending = join(this.#pending, end === -1 ? bytes : bytes.subarray(0, end))
    if (this.#pending.length > maxLine) {
      if (this.#state !== "trailer") return "the response body has invalid chunked encoding"
      this.#pending = this.#pending.slice(0, maxLine)
    }
    if (end === -1) return nothing
    const line = latin1(this.#pending).trim()
    this.#pending = nothing
    if (this.#state === "chunk-end") {
      if (line !== "") return "the response body has invalid chunked encoding"
      this.#state = "chunk-size"
    } else if (this.#state === "chunk-size") {
      if (!/^[0-9a-f]{1,12}(?:\s*;.*)?$/i.test(line)) return "the response body has invalid chunked encoding"
      this.#left = Number.parseInt(line, 16)
      this.#state = this.#left === 0 ? "trailer" : "chunk"
    } else if (line === "") this.#end()
    return bytes.subarray(end + 1)
  }

  #end(): void {
    this.#state = "done"
    this.#sink.onEnd()
  }
}
