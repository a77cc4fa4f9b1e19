/** Controls the gateway thread from the main thread. `ThreadServer` is the other end.
 *
 * When the thread exits, the IPC channels to function processes close, so those processes exit too. Secrets reach the
 * thread only through messages.
 *
 * Invariants: F2 (gateway load never blocks the event loop that runs gossip). */
import type { Worker } from "node:worker_threads"
import type { GatewayLink } from "../../contract/LinkApi.ts"
import type * as Executor from "../../contract/protocol/Executor.ts"
import type { Isolation } from "../../contract/protocol/Isolation.ts"
import type { Ring } from "../../library/membership/Keyring.ts"
import { Channel } from "../../os/Channel.ts"
import type * as Tcp from "../../os/net/Tcp.ts"
import type * as Line from "../../platform/telemetry/logs/Line.ts"
import type * as Gateway from "./Gateway.ts"
import * as GatewayWorker from "./GatewayWorker.ts"
import * as KeyringMirror from "./KeyringMirror.ts"
import type { Log } from "./Log.ts"
import type { ParentApi, Settings, ThreadApi } from "./ThreadServer.ts"

export interface Options extends Omit<Settings, "keys"> {
  readonly ring: Ring | undefined
  readonly onSaid: Log
  /** Receives log lines from functions. */
  readonly onWritten: (line: Executor.Log) => void
  readonly onRequests?: (lines: ReadonlyArray<Line.Draft>) => void
  readonly onRefused: (refused: Tcp.Refused) => void
}

export class GatewayThread {
  /** Messages that are posted after the thread has exited are dropped. */
  readonly #thread = new Channel<ThreadApi, ParentApi>((message) => this.#worker.postMessage(message))
  /** The control plane's end of the link. It closes when the thread exits. */
  readonly link: GatewayLink = new Channel((message) => this.#thread.notify("link", message))
  readonly #worker: Worker
  readonly #ended = Promise.withResolvers<string>()
  readonly #exited = Promise.withResolvers<void>()
  /** Whether the thread may hold resources and so needs a clean shutdown. */
  #opened = false
  #closing = false
  #cause = "no error was reported"

  constructor(worker: Worker = GatewayWorker.start()) {
    this.#worker = worker
    this.#thread.handle({ link: this.link.receive })
    this.#worker.on("message", this.#thread.receive)
    this.#worker.on("error", (error) => {
      this.#cause = error instanceof Error ? error.stack ?? error.message : String(error)
    })
    this.#worker.on("exit", () => {
      this.#exited.resolve()
      if (!this.#closing) this.#ended.resolve(this.#cause)
      this.#thread.close()
      this.link.close()
    })
  }

  /** Resolves with the cause if the thread exits unexpectedly. */
  get ended(): Promise<string> {
    return this.#ended.promise
  }

  /** Starts the executor early, before `open` is called, to speed up startup. */
  prepare(): void {
    this.#opened = true
    this.#thread.notify("prepare", undefined)
  }

  /** Lets the thread load its modules and exit, which saves them in the compile cache. */
  precompile(): Promise<void> {
    this.#opened = true
    return this.close()
  }

  /** Makes every function run in a sandbox, or rejects with the cause and the remedy. Call it before `open`. */
  async isolate(isolation: Isolation): Promise<void> {
    this.#opened = true
    const result = await this.#thread.ask("isolate", isolation)
    if (result !== true) throw new Error(result?.error ?? this.#cause)
  }

  /** Opens the gateway, or rejects with a descriptive error. Call it only once. */
  async open(
    { onRefused, onRequests = () => {}, onSaid, onWritten, ring, ...settings }: Options
  ): Promise<Gateway.Gateway> {
    const thread = this.#thread
    thread.handle({ log: onSaid, functionLog: onWritten, refused: onRefused, requests: onRequests })
    this.#opened = true
    const unfollow = ring?.onChanged(() => thread.notify("keys", KeyringMirror.of(ring)))
    void this.#exited.promise.then(unfollow)
    const opened = await thread.ask("open", { ...settings, keys: ring && KeyringMirror.of(ring) })
    if (opened === undefined || "error" in opened) throw new Error(opened?.error ?? this.#cause)
    const drained = Promise.withResolvers<void>()
    let sockets = opened
    return {
      addresses: opened.addresses,
      publicListeners: () => sockets.publicListeners,
      served: () => sockets.served,
      takeAddress: async (descriptor) => {
        const taken = await thread.ask("takeAddress", { descriptor }) ?? { error: "the gateway thread has exited" }
        if ("error" in taken) throw new Error(taken.error)
        sockets = taken
        return taken.served
      },
      yieldAddress: () => thread.notify("yieldAddress", undefined),
      windDown: async (plan) => await thread.ask("windDown", plan) ?? "before-drain",
      drain: (lingerMs = 0) => {
        thread.request("drain", { lingerMs }, {}, () => drained.resolve())
        return drained.promise
      },
      close: () => this.close()
    }
  }

  /** Stops the gateway, the executor and the thread. */
  close(): Promise<void> {
    this.#closing = true
    if (this.#opened) this.#thread.notify("close", undefined)
    else void this.#worker.terminate()
    return this.#exited.promise
  }
}
