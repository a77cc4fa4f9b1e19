/** The body of a lazy response. Its stream is created on demand, and an unread stream can be sent as text.
 *
 * Middleware copies a response with `new Response(response.body, response)`, so several responses may share a body. */
import { Readable } from "node:stream"
import * as FetchClasses from "./FetchClasses.ts"

const encoder = new TextEncoder()
const bodies = new WeakMap<object, TextBody>()

/** The properties through which the native `Response` tells that a stream is in use. */
const usageKeys = ["locked", Symbol.for("nodejs.stream.disturbed")]

const makeStream = (text: string): ReadableStream =>
  new ReadableStream({
    type: "bytes",
    pull: (controller) => {
      if (text !== "") controller.enqueue(encoder.encode(text))
      controller.close()
      controller.byobRequest?.respond(0)
    }
  })

/** Leaves a stream locked and disturbed, as sending it would. */
const consume = (stream: ReadableStream): void => void stream.getReader().cancel()

export class TextBody {
  readonly #text: string
  #stream: ReadableStream | undefined
  #isSent = false

  constructor(text: string) {
    this.#text = text
  }

  /** Returns the body that a stream belongs to, unless the stream is in use. */
  static ofUnread(stream: object): TextBody | undefined {
    const body = bodies.get(stream)
    return body !== undefined && body.#isUnread ? body : undefined
  }

  get stream(): ReadableStream {
    if (this.#stream !== undefined) return this.#stream
    this.#stream = makeStream(this.#text)
    bodies.set(this.#stream, this)
    if (this.#isSent) consume(this.#stream)
    return this.#stream
  }

  get isUsed(): boolean {
    return this.#stream === undefined ? this.#isSent : Readable.isDisturbed(this.#stream)
  }

  get #isUnread(): boolean {
    return !this.isUsed && this.#stream?.locked !== true
  }

  /** Consumes the body and returns its text. Returns undefined if it is already in use. */
  take(): string | undefined {
    if (!this.#isUnread) return undefined
    this.#isSent = true
    if (this.#stream !== undefined) consume(this.#stream)
    return this.#text
  }

  /** Creates a native response with this body. Its constructor refuses a stream that is in use, so that is hidden. */
  toResponse(init: ResponseInit): Response {
    const { stream } = this
    const RealResponse = FetchClasses.load().Response
    if (this.#isUnread) return new RealResponse(stream, init)
    for (const key of usageKeys) Object.defineProperty(stream, key, { value: false, configurable: true })
    try {
      return new RealResponse(stream, init)
    } finally {
      for (const key of usageKeys) Reflect.deleteProperty(stream, key)
    }
  }
}
