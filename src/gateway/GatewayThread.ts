/** The agent's side of its gateway: a thread of its own with HTTP listener, route cache, forwarding and executor.
 *
 * Job: starts the thread, which loads while the agent does; opens the gateway in it and offers it as if it were here;
 * carries the messages of the link, and every change of the ring.
 * Boundary: what the thread does is `GatewayRoom`'s business. A thread that ends by itself is told by `ended`; what it had
 * started ends with it, for the executor's processes end with their channel. Secrets go by message only.
 * Invariants: F2 (a busy gateway has no share in the event loop that gossips). */
import type { Worker } from "node:worker_threads"
import type * as Executor from "../functions/protocol/Executor.ts"
import * as Link from "../functions/protocol/Link.ts"
import type { Ring } from "../membership/Keyring.ts"
import type * as Tcp from "../os/Tcp.ts"
import type * as Gateway from "./Gateway.ts"
import * as GatewayWorker from "./GatewayWorker.ts"
import type { Listener } from "./http/Listeners.ts"
import * as KeyringMirror from "./KeyringMirror.ts"
import type { FromGatewayThread, Settings, ToGatewayThread } from "./ThreadServer.ts"

export interface Options extends Omit<Settings, "keys"> {
  readonly ring: Ring | undefined
  readonly link?: Link.GatewayPort
  readonly onSaid: Gateway.Log
  /** A line that a function wrote. */
  readonly onWritten: (line: Executor.Log) => void
  readonly onRefused: (refused: Tcp.Refused) => void
}

export class GatewayThread {
  readonly #inbox = Link.makeInbox<Link.ToControl>()
  /** The control plane's end of the link. It shares the worker's port, so link messages stay in order with all others. */
  readonly link: Link.ControlPort = {
    post: (message) => this.#post({ _tag: "Link", message }),
    onMessage: this.#inbox.onMessage
  }
  readonly #worker: Worker
  readonly #ended = Promise.withResolvers<string>()
  readonly #exited = Promise.withResolvers<void>()
  /** It has been asked for something. */
  #opened = false
  #closing = false

  /** Takes a thread that loads already, or begins to load one. */
  constructor(worker: Worker = GatewayWorker.start()) {
    this.#worker = worker
    let cause = "without a word"
    this.#worker.on("error", (error) => {
      cause = error instanceof Error ? error.stack ?? error.message : String(error)
    })
    this.#worker.on("exit", () => {
      this.#exited.resolve()
      if (!this.#closing) this.#ended.resolve(cause)
    })
  }

  /** Resolves with the cause when the thread ends and nobody has closed it. */
  get ended(): Promise<string> {
    return this.#ended.promise
  }

  /** Has it start the processes of functions before it is opened. */
  prepare(): void {
    this.#opened = true
    this.#post({ _tag: "Prepare" })
  }

  /** Opens the gateway; once. Rejects with an error whose message says what the matter is. */
  open({ link, onRefused, onSaid, onWritten, ring, ...settings }: Options): Promise<Gateway.Gateway> {
    const opened = Promise.withResolvers<Gateway.Gateway>()
    const drained = Promise.withResolvers<void>()
    const taking: Array<PromiseWithResolvers<Listener>> = []
    let served: Listener
    this.#worker.on("message", (message: FromGatewayThread) => {
      switch (message._tag) {
        case "Opened":
          served = message.served
          return opened.resolve({
            addresses: message.addresses,
            served: () => served,
            takeAddress: (descriptor) => {
              const taken = Promise.withResolvers<Listener>()
              taking.push(taken)
              void this.#exited.promise.then(() => taken.reject(new Error("the gateway has ended")))
              this.#post({ _tag: "TakeAddress", descriptor })
              return taken.promise
            },
            yieldAddress: () => this.#post({ _tag: "YieldAddress" }),
            drain: (lingerMs = 0) => {
              this.#post({ _tag: "Drain", lingerMs })
              return Promise.race([drained.promise, this.#exited.promise])
            },
            close: () => this.close()
          })
        case "Served":
          served = message.served
          return message.failed === undefined
            ? taking.shift()?.resolve(served)
            : taking.shift()?.reject(new Error(message.failed))
        case "Failed":
          return opened.reject(new Error(message.message))
        case "Link":
          return (link ?? this.#inbox).post(message.message)
        case "Said":
          return onSaid(message.line)
        case "Written":
          return onWritten(message.line)
        case "Refused":
          return onRefused(message.refused)
        case "Drained":
          return drained.resolve()
      }
    })
    void this.#ended.promise.then((cause) => opened.reject(new Error(cause)))
    const keys = ring === undefined ? undefined : KeyringMirror.of(ring)
    this.#opened = true
    this.#post({ _tag: "Open", settings: { ...settings, keys } })
    const unfollow = ring?.onChanged(() => this.#post({ _tag: "Keys", keys: KeyringMirror.of(ring) }))
    void this.#exited.promise.then(unfollow)
    link?.onMessage(this.link.post)
    return opened.promise
  }

  /** Ends the gateway with all it has started, then the thread. */
  close(): Promise<void> {
    this.#closing = true
    if (this.#opened) this.#post({ _tag: "Close" })
    else void this.#worker.terminate()
    return this.#exited.promise
  }

  /** To a thread that has ended: goes nowhere. */
  #post(message: ToGatewayThread): void {
    this.#worker.postMessage(message)
  }
}
