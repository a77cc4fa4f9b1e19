/** The state of one call inside a worker thread. Invariants: F1 (the stream is closed by `end` or `fail`, whichever
 * is called first). */
import type * as Executor from "../../../contract/protocol/Executor.ts"
import { young } from "../../../os/v8/Closures.ts"
import * as Enqueue from "../../../sdk/Enqueue.ts"
import type { Context } from "../../../sdk/Handler.ts"
import type * as Mux from "../../mux/Mux.ts"
import * as HttpText from "../adapters/HttpText.ts"
import * as StackTraces from "../StackTraces.ts"
import * as FunctionScope from "./FunctionScope.ts"
import * as LogCapture from "./LogCapture.ts"
import { RequestBody } from "./RequestBody.ts"
import * as WorkReporter from "./WorkReporter.ts"

/** Each function in a group has its own warnings. */
const enqueue = FunctionScope.local(() => Enqueue.make(Enqueue.own))
const cancel = Enqueue.makeCancel(Enqueue.own)

/** The gateway's timer starts slightly before the worker's, so an abort this close to the deadline counts as a
 * timeout. */
const timeoutSlackMs = 50

/** A handler that responds this soon after an abort has given up its work. */
const reactionMs = 50

const unknownOrigin = "http://function"

export class Call {
  readonly head: Executor.CallHead
  readonly stream: Mux.MuxStream
  readonly body: RequestBody | undefined
  readonly context: Context
  /** The call's log capture state, created when the call first writes output. */
  printing: LogCapture.OutputState | undefined
  /** Describes what the call is waiting for. The timeout message includes this text. */
  awaits = "the handler's promise"
  /** Receives the call's unhandled rejections, for adapters that respond through a callback. */
  onLost: ((error: unknown) => void) | undefined
  readonly #started = performance.now()
  readonly #listeners: Array<(error: DOMException) => void> = []
  #controller: AbortController | undefined
  #abortReason: DOMException | undefined
  #abortedAt: number | undefined
  /** Counts the response and the `waitUntil` tasks, until each is complete. */
  #holds = 1
  #hasResponded = false
  #lifetime: AbortController | undefined

  constructor(stream: Mux.MuxStream, head: Executor.CallHead) {
    this.stream = stream
    this.head = head
    this.context = new CallContext(this)
    this.body = HttpText.hasBody(head) ? new RequestBody(stream) : undefined
    stream.onCancel = young(() => this.#abort("the call was aborted"))
    stream.onError = young((_, message) => this.#abort(message))
  }

  get hasTimedOut(): boolean {
    return performance.now() >= this.#started + this.head.timeoutMs - timeoutSlackMs
  }

  get origin(): string {
    return this.head.origin ?? unknownOrigin
  }

  /** The request URL without the function's path prefix. */
  get url(): string {
    return this.origin + this.head.url
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) this.follow(new AbortController())
    return this.#controller?.signal ?? AbortSignal.abort()
  }

  /** Aborts with `signal`, and also once the response and the `waitUntil` tasks are complete. */
  get lifetime(): AbortSignal {
    this.#lifetime ??= new AbortController()
    if (this.#holds === 0 || this.#abortReason !== undefined) this.#lifetime.abort()
    return this.#lifetime.signal
  }

  /** Extends the `lifetime` until `release`. */
  hold(): void {
    this.#holds++
  }

  release(): void {
    this.#holds--
    if (this.#holds === 0) this.#lifetime?.abort()
  }

  #finish(): void {
    if (!this.#hasResponded) this.release()
    this.#hasResponded = true
  }

  /** Aborts `controller` when the call is aborted. The signal of the first controller passed here becomes the call's
   * `signal`. */
  follow(controller: AbortController): void {
    if (this.#controller !== undefined) return this.onAbort((error) => controller.abort(error))
    this.#controller = controller
    if (this.#abortReason !== undefined) controller.abort(this.#abortReason)
  }

  onAbort(listener: (error: DOMException) => void): void {
    if (this.#abortReason !== undefined) listener(this.#abortReason)
    else this.#listeners.push(listener)
  }

  end(): void {
    if (this.#abortReason !== undefined) backgroundWork().delete(this)
    if (!this.stream.finished) this.stream.end(Buffer.from(this.#trailer()))
    this.#finish()
  }

  /** Records the response to an aborted call, which shows that the function was not hanging. */
  respondLate(response: unknown): void {
    if (this.#abortedAt === undefined || performance.now() - this.#abortedAt < reactionMs) return
    const status = typeof response === "object" && response !== null && "status" in response
      ? response.status
      : undefined
    if (typeof status === "number" && status < 500) WorkReporter.current().onLateResponse(this.head.callId)
  }

  /** Sends a complete response in one write. */
  answer(head: string, data: string): void {
    this.stream.answer({ head, data, trailer: this.#trailer() })
    this.#finish()
  }

  #trailer(): string {
    return HttpText.trailer(performance.now() - this.#started)
  }

  fail(error: unknown): void {
    if (this.#abortReason !== undefined) backgroundWork().delete(this)
    this.stream.error("handler-error", StackTraces.describe(error))
    this.#finish()
  }

  #abort(reason: string): void {
    if (this.#abortReason !== undefined) return
    backgroundWork().set(this, this.#started + this.head.timeoutMs)
    this.#abortedAt = performance.now()
    this.#abortReason = new DOMException(reason, "AbortError")
    this.body?.fail(this.#abortReason)
    // Once the response has started, only the gateway knows whether the deadline still applies.
    if (this.hasTimedOut && this.stream.headSent !== true) {
      const text = `the call timed out after ${this.head.timeoutMs} ms while waiting for ${this.awaits}`
      LogCapture.currentCall.run(this, () => console.error(text))
    }
    this.#controller?.abort(this.#abortReason)
    this.#lifetime?.abort()
    for (const listener of this.#listeners) listener(this.#abortReason)
  }
}

/** The deadlines of background work: aborted calls that are still running, and `waitUntil` promises. */
const backgroundWork = FunctionScope.local(() => new Map<object, number>())

export const hasBackgroundWork = (): boolean => {
  const now = performance.now()
  for (const [key, until] of backgroundWork()) {
    if (until > now) return true
    backgroundWork().delete(key)
  }
  return false
}

export const countTasks: () => { running: number; overdue: number } = FunctionScope.local(() => ({
  running: 0,
  overdue: 0
}))

const warnUnfinished = (timeoutMs: number): void =>
  console.warn(
    `a waitUntil task is still running after ${timeoutMs} ms and will be lost if the instance stops; ` +
      "raise --timeout to give it more time"
  )

class CallContext implements Context {
  readonly callId: string
  readonly deadline: number
  readonly base: string
  readonly client: string | undefined
  readonly depth: number
  readonly enqueue = enqueue()
  readonly cancel = cancel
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

  /** Defined as an own property, so that handlers can destructure or spread the context. */
  readonly waitUntil = (work: Promise<unknown>): void => {
    const { timeoutMs } = this.#call.head
    const key = {}
    backgroundWork().set(key, performance.now() + timeoutMs)
    const reporter = WorkReporter.current()
    reporter.onTaskStarted()
    const tasks = countTasks()
    tasks.running++
    this.#call.hold()
    let isOverdue = false
    const timer = setTimeout(() => {
      isOverdue = true
      tasks.running--
      tasks.overdue++
      warnUnfinished(timeoutMs)
      reporter.onTaskFailed(new StackTraces.UsageError(`the task was still running after ${timeoutMs} ms`))
    }, timeoutMs).unref()
    Promise.resolve(work)
      .then(() => isOverdue || reporter.onTaskSucceeded(), (error: unknown) => {
        console.error("waitUntil:", error)
        if (!isOverdue) reporter.onTaskFailed(error)
      })
      .finally(() => {
        clearTimeout(timer)
        tasks[isOverdue ? "overdue" : "running"]--
        backgroundWork().delete(key)
        this.#call.release()
      })
  }
}
