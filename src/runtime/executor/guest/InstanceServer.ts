/** Serves one function to the gateway, from a worker thread or a process of its own.
 *
 * A `Load` request loads the function, and later streams carry its calls. See `Requests`.
 *
 * Invariants: F1 (every call ends exactly once, so one that arrives before the function has loaded is failed). */
import type * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Mux from "../../mux/Mux.ts"
import * as CallText from "../channel/CallText.ts"
import type * as Control from "../channel/Control.ts"
import * as Requests from "../channel/Requests.ts"
import * as StackTraces from "../StackTraces.ts"
import { Call, countTasks } from "./Call.ts"
import * as Handler from "./Handler.ts"
import * as HandlerDetection from "./HandlerDetection.ts"
import { NodeConnection, type Options as ConnectionOptions } from "./NodeConnection.ts"
import * as Queries from "./Queries.ts"

export interface Options extends Pick<ConnectionOptions, "onClose" | "turnMs"> {
  /** `stream` carries the compiled code, if `head.isCached` is set. */
  readonly load: (head: Control.StartHead, stream: Mux.MuxStream) => Promise<Handler.Handler>
  readonly hasBackgroundWork: () => boolean
  /** Whether nothing but a call can wake the function. Default: false. */
  readonly isDormant?: () => boolean
}

/** Returns a hint for code that uses the `Deno` or `Bun` global. Shoal does not shim these globals, because libraries
 * use them to detect the runtime. */
const hintFor = (error: unknown): string =>
  error instanceof ReferenceError && /^(?:Deno|Bun) is not defined/.test(error.message)
    ? "\nFunctions run on Node.js. Replace the call to serve() with `export default { fetch: handler }`, " +
      "or set \"command\" in function.json to run Deno or Bun."
    : ""

const notReady = "the instance has not started yet"

/** Fails the stream that was loading a function. */
export const failLoad = (stream: Mux.MuxStream, error: unknown): void => {
  const reason = error instanceof HandlerDetection.NoHandler ? "no-handler" : "import-failed"
  const code = error instanceof HandlerDetection.Finished ? "finished" : reason
  stream.error(code, StackTraces.describe(error) + hintFor(error))
}

export class InstanceServer implements Queries.Subject {
  readonly #options: Options
  readonly #connection: NodeConnection
  #handler: Handler.Handler | undefined
  /** The stream of the `Load` request, once it has arrived. */
  #starting: Mux.MuxStream | undefined

  constructor(options: Options) {
    this.#options = options
    this.#connection = new NodeConnection({
      ...options,
      onCall: (stream, head) => this.#onCall(stream, head),
      onRequest: (stream, head) => this.#onRequest(stream, Requests.decode(head))
    })
  }

  get isIdle(): boolean {
    return !this.#options.hasBackgroundWork()
  }

  get tasks(): Executor.Tasks {
    return countTasks()
  }

  get isDormant(): boolean {
    return this.isIdle && this.#options.isDormant?.() === true
  }

  /** Accepts a single connection on a Unix socket. */
  listen(path: string): Promise<void> {
    return this.#connection.listen(path)
  }

  /** Stops the connection from keeping the event loop alive. */
  unref(): void {
    this.#connection.socket?.unref()
  }

  ref(): void {
    this.#connection.socket?.ref()
  }

  /** Reports a startup failure. Returns false if the function has already loaded. */
  readonly failStart = (error: unknown): boolean => {
    if (this.#starting !== undefined) failLoad(this.#starting, error)
    return this.#handler === undefined
  }

  #onCall(stream: Mux.MuxStream, head: string): void {
    const handler = this.#handler
    if (handler === undefined) return stream.error("not-ready", notReady)

    // The call is created before its turn, because it must buffer the request body from now on.
    const call = new Call(stream, CallText.decode(head))
    this.#connection.enqueue(() => Handler.start(handler, call))
  }

  #onRequest(stream: Mux.MuxStream, request: Requests.ToInstance): void {
    if (request._tag !== "Load") return stream.end(Queries.answer(request, this))

    // An instance runs one function in its life.
    if (this.#starting !== undefined) return stream.error("not-ready", notReady)
    void this.#load(stream, request.start)
  }

  async #load(stream: Mux.MuxStream, head: Control.StartHead): Promise<void> {
    this.#starting = stream

    try {
      const handler = await this.#options.load(head, stream)

      // Wait one event loop turn, so that an unhandled rejection during loading is reported as a startup failure.
      await new Promise((resolve) => setImmediate(resolve))
      if (stream.finished) return

      this.#handler = handler
      stream.end(Requests.encodeLoaded(Handler.traits()))
      this.#connection.mux?.flush()
    } catch (error) {
      this.failStart(error)
    }
  }
}
