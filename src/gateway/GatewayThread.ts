/** Controls the gateway thread from the main thread. `ThreadServer` is the other end.
 *
 * When the thread exits, the IPC channels to function processes close, so those processes exit too. Secrets reach the
 * thread only through messages.
 *
 * Invariants: F2 (gateway load never blocks the event loop that runs gossip). */
import type { Worker } from "node:worker_threads"
import type * as Executor from "../functions/protocol/Executor.ts"
import * as Link from "../functions/protocol/Link.ts"
import type { Ring } from "../membership/Keyring.ts"
import type * as Tcp from "../os/Tcp.ts"
import type * as Gateway from "./Gateway.ts"
import * as GatewayWorker from "./GatewayWorker.ts"
import type { Listener } from "./http/Listeners.ts"
import * as KeyringMirror from "./KeyringMirror.ts"
import type { Log } from "./Log.ts"
import type { FromGatewayThread, Settings, ToGatewayThread } from "./ThreadServer.ts"

export interface Options extends Omit<Settings, "keys"> {
  readonly ring: Ring | undefined
  readonly onSaid: Log
  /** Receives log lines from functions. */
  readonly onWritten: (line: Executor.Log) => void
  readonly onRefused: (refused: Tcp.Refused) => void
}

export class GatewayThread {
  readonly #inbox = Link.makeInbox<Link.ToControl>()
  /** The control plane's end of the link. It uses the worker's message port, so link messages and thread commands
   * arrive in order. */
  readonly link: Link.ControlPort = {
    post: (message) => this.#post({ _tag: "Link", message }),
    onMessage: this.#inbox.onMessage
  }
  readonly #worker: Worker
  readonly #ended = Promise.withResolvers<string>()
  readonly #exited = Promise.withResolvers<void>()
  /** Whether the thread may hold resources and so needs a clean shutdown. */
  #opened = false
  #closing = false

  constructor(worker: Worker = GatewayWorker.start()) {
    this.#worker = worker
    let cause = "no error was reported"
    this.#worker.on("error", (error) => {
      cause = error instanceof Error ? error.stack ?? error.message : String(error)
    })
    this.#worker.on("exit", () => {
      this.#exited.resolve()
      if (!this.#closing) this.#ended.resolve(cause)
    })
  }

  /** Resolves with the cause if the thread exits unexpectedly. */
  get ended(): Promise<string> {
    return this.#ended.promise
  }

  /** Starts the executor early, before `open` is called, to speed up startup. */
  prepare(): void {
    this.#opened = true
    this.#post({ _tag: "Prepare" })
  }

  /** Opens the gateway, or rejects with a descriptive error. Call it only once. */
  open({ onRefused, onSaid, onWritten, ring, ...settings }: Options): Promise<Gateway.Gateway> {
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
            publicListeners: message.publicListeners,
            served: () => served,
            takeAddress: (descriptor) => {
              const taken = Promise.withResolvers<Listener>()
              taking.push(taken)
              void this.#exited.promise.then(() => taken.reject(new Error("the gateway thread has exited")))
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
          return this.#inbox.post(message.message)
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
    return opened.promise
  }

  /** Stops the gateway, the executor and the thread. */
  close(): Promise<void> {
    this.#closing = true
    if (this.#opened) this.#post({ _tag: "Close" })
    else void this.#worker.terminate()
    return this.#exited.promise
  }

  /** Posts a message to the thread, or does nothing if the thread has exited. */
  #post(message: ToGatewayThread): void {
    this.#worker.postMessage(message)
  }
}
