/** One call in its worker: what was asked, the stream that takes the answer, and what its function is told of it.
 *
 * Boundary: knows no shape of functions; `Handler` gives it to the one that was found. A function sees its `context`,
 * which has only what `Context` names.
 * Invariants: F1 (`end` and `fail` both end the stream; the first of them counts). */
import type * as Executor from "../functions/protocol/Executor.ts"
import type * as Mux from "../functions/protocol/Mux.ts"
import * as LogCapture from "./LogCapture.ts"
import { RequestBody } from "./RequestBody.ts"
import * as StackTraces from "./StackTraces.ts"

/** Handed to a handler as its third argument. */
export interface Context {
  readonly callId: string
  /** Milliseconds since the epoch when the gateway gives the call up. */
  readonly deadline: number
  /** Aborted when the caller is gone or the call was given up. */
  readonly signal: AbortSignal
  /** The caller's path to the function, such as `/function/hello`: relative links need it in front. */
  readonly base: string
  /** IP address of the caller, where it is known. */
  readonly client: string | undefined
  /** Keeps an eye on work that continues after the answer: its failure becomes a log line, and the instance stays for it, as
   * long as a call may take. */
  waitUntil(work: Promise<unknown>): void
}

/** A call that is given up so long before its time is over, milliseconds, was given up for another reason: clocks differ. */
const earlyMs = 50

/** Stands for scheme and host of a caller who is not known. */
const unknownOrigin = "http://function"

export class Call {
  readonly head: Executor.CallHead
  readonly stream: Mux.MuxStream
  /** Undefined when the request has none. */
  readonly body: RequestBody | undefined
  readonly context: Context
  /** Made when it prints. */
  printing: LogCapture.Printing | undefined
  /** What it waits for, for the log when its time is over. */
  awaits = "the promise of the handler"
  /** Called with an error of this call that nothing caught; for shapes whose answer does not come by a promise. */
  onLost: ((error: unknown) => void) | undefined
  readonly #started = performance.now()
  readonly #listeners: Array<(error: DOMException) => void> = []
  #controller: AbortController | undefined
  #gone: DOMException | undefined

  constructor(stream: Mux.MuxStream, head: Executor.CallHead) {
    this.stream = stream
    this.head = head
    this.context = new CallContext(this)
    this.body = hasBody(head) ? new RequestBody(stream) : undefined
    stream.onCancel = () => this.#abort("the call was given up")
    stream.onError = (_, message) => this.#abort(message)
  }

  get origin(): string {
    return this.head.origin ?? unknownOrigin
  }

  /** Where the caller asked, without the way to the function. */
  get url(): string {
    return this.origin + this.head.url
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) this.follow(new AbortController())
    return this.#controller?.signal ?? AbortSignal.abort()
  }

  /** Has the controller aborted with the call. The first one is that of `signal`. */
  follow(controller: AbortController): void {
    if (this.#controller !== undefined) return this.onAbort((error) => controller.abort(error))
    this.#controller = controller
    if (this.#gone !== undefined) controller.abort(this.#gone)
  }

  /** Told once when the call is given up. */
  onAbort(listener: (error: DOMException) => void): void {
    if (this.#gone !== undefined) listener(this.#gone)
    else this.#listeners.push(listener)
  }

  /** The answer is complete. */
  end(): void {
    working.delete(this)
    if (!this.stream.finished) this.stream.end(Buffer.from(this.#trailer()))
  }

  /** The whole answer. */
  answer(head: string, data: string): void {
    this.stream.answer({ head, data, trailer: this.#trailer() })
  }

  #trailer(): string {
    const micros = Math.round((performance.now() - this.#started) * 1000)
    const rest = micros % 1000
    return `{"execMs":${(micros - rest) / 1000}.${rest < 10 ? "00" : rest < 100 ? "0" : ""}${rest}}`
  }

  fail(error: unknown): void {
    working.delete(this)
    this.stream.error("handler-error", StackTraces.describe(error))
  }

  #abort(reason: string): void {
    if (this.#gone !== undefined) return
    working.set(this, this.#started + this.head.timeoutMs)
    this.#gone = new DOMException(reason, "AbortError")
    this.body?.fail(this.#gone)
    if (performance.now() >= this.#started + this.head.timeoutMs - earlyMs) {
      const text = `the call was given up after ${this.head.timeoutMs} ms: it still waits for ${this.awaits}`
      LogCapture.currentCall.run(this, () => console.error(text))
    }
    this.#controller?.abort(this.#gone)
    for (const listener of this.#listeners) listener(this.#gone)
  }
}

/** What no caller waits for: calls that were given up, with the end of their time, and what was given to `waitUntil`, which
 * has as much time as a further call. */
const working = new Map<object, number>()

/** Something is under way that no caller waits for. */
export const isWorking = (): boolean => {
  const now = performance.now()
  for (const [key, until] of working) {
    if (until > now) return true
    working.delete(key)
  }
  return false
}

class CallContext implements Context {
  readonly callId: string
  readonly deadline: number
  readonly base: string
  readonly client: string | undefined
  readonly depth: number
  readonly #call: Call

  constructor(call: Call) {
    const { base, callId, client, depth, timeoutMs } = call.head
    this.callId = callId
    this.deadline = Date.now() + timeoutMs
    this.base = base ?? ""
    this.client = client
    this.depth = depth
    this.#call = call
  }

  get signal(): AbortSignal {
    return this.#call.signal
  }

  /** An own property, so that handlers can destructure or spread the context. */
  readonly waitUntil = (work: Promise<unknown>): void => {
    const until = performance.now() + this.#call.head.timeoutMs
    const key = {}
    working.set(key, until)
    Promise.resolve(work)
      .catch((error: unknown) => console.error("waitUntil:", error))
      .finally(() => working.delete(key))
  }
}

/** A GET has one only if it says so. */
const hasBody = (head: Executor.CallHead): boolean =>
  (head.method !== "GET" && head.method !== "HEAD")
  || head.hasBody !== false && head.headers.some(([name, value]) => name === "content-length" && value !== "0")
