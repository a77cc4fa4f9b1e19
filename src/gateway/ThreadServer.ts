/** The inside of the gateway's thread: gateway and executor, and what the agent says to them.
 *
 * Boundary: takes orders from one port and passes on what the gateway says to the agent; `GatewayThread` is the other end.
 * The thread lets the control plane go first: it lowers its own priority a little, and loads nothing of Effect's runtime
 * unless traces or metrics are exported, so that it is there early. */
import * as Os from "node:os"
import process from "node:process"
import type { MessagePort } from "node:worker_threads"
import * as ExecutorPool from "../executor/ExecutorPool.ts"
import { NoSocketFolder } from "../executor/SocketDirectory.ts"
import type * as Executor from "../functions/protocol/Executor.ts"
import * as Link from "../functions/protocol/Link.ts"
import * as IdleHeap from "../os/IdleHeap.ts"
import * as OpenFiles from "../os/OpenFiles.ts"
import * as Tcp from "../os/Tcp.ts"
import type * as Otel from "../telemetry/otel/OtelSettings.ts"
import * as Gateway from "./Gateway.ts"
import * as ConnectionLimit from "./http/ConnectionLimit.ts"
import { type Listener, ListenError } from "./http/Listeners.ts"
import { type KeyCopy, KeyringMirror } from "./KeyringMirror.ts"
import type { Telemetry } from "./metrics/Telemetry.ts"

export interface Settings extends Pick<Gateway.Options, "http" | "data" | "self" | "clients"> {
  /** Function workers kept warm; default: that of `ExecutorPool`. */
  readonly spares: number | undefined
  /** The ring, the key that is used first; undefined in a cluster without keys. Secret. */
  readonly keys: ReadonlyArray<KeyCopy> | undefined
  /** Undefined: nothing is exported. */
  readonly telemetry?: Otel.Settings | undefined
}

export type ToGatewayThread =
  /** May come before all others: the executor can start. */
  | { readonly _tag: "Prepare" }
  /** Comes once, before everything else but `Prepare` and `Close`. Answered by `Opened` or `Failed`. */
  | { readonly _tag: "Open"; readonly settings: Settings }
  /** The ring has changed. */
  | { readonly _tag: "Keys"; readonly keys: ReadonlyArray<KeyCopy> }
  | { readonly _tag: "Link"; readonly message: Link.ToGateway }
  /** Answered by `Drained`. */
  | { readonly _tag: "Drain"; readonly lingerMs: number }
  /** Answered by `Served`. */
  | { readonly _tag: "TakeAddress"; readonly descriptor: number }
  | { readonly _tag: "YieldAddress" }
  /** End everything, then the thread. */
  | { readonly _tag: "Close" }

export type FromGatewayThread =
  | { readonly _tag: "Opened"; readonly addresses: Gateway.Gateway["addresses"]; readonly served: Listener }
  /** In the order of the questions; `failed` says why the address could not be taken. */
  | { readonly _tag: "Served"; readonly served: Listener; readonly failed: string | undefined }
  | { readonly _tag: "Failed"; readonly message: string }
  | { readonly _tag: "Link"; readonly message: Link.ToControl }
  | { readonly _tag: "Said"; readonly line: Parameters<Gateway.Log>[0] }
  | { readonly _tag: "Written"; readonly line: Executor.Log }
  | { readonly _tag: "Refused"; readonly refused: Tcp.Refused }
  | { readonly _tag: "Drained" }

/** How far it goes below the control plane; functions are at 10. */
const niceness = 3

export const serve = (port: MessagePort): void => {
  // Elsewhere the priority is that of the whole process.
  if (process.platform === "linux") Os.setPriority(0, Math.min(19, Os.getPriority(0) + niceness))
  IdleHeap.shrink()
  const room = new Room((message) => port.postMessage(message))
  port.on("message", (message: ToGatewayThread) => room.receive(message))
}

class Room {
  readonly #say: (message: FromGatewayThread) => void
  readonly #inbox = Link.makeInbox<Link.ToGateway>()
  #keys: KeyringMirror | undefined
  #executor: ExecutorPool.ExecutorPool | undefined
  #gateway: Gateway.Gateway | undefined
  #telemetry: Telemetry | undefined

  constructor(say: (message: FromGatewayThread) => void) {
    this.#say = say
  }

  receive(message: ToGatewayThread): void {
    switch (message._tag) {
      case "Prepare":
        return this.#prepare()
      case "Open":
        return void this.#open(message.settings)
      case "Keys":
        return this.#keys?.become(message.keys)
      case "Link":
        return this.#inbox.post(message.message)
      case "Drain":
        return void this.#drain(message.lingerMs)
      case "TakeAddress":
        return void this.#takeAddress(message.descriptor)
      case "YieldAddress":
        return this.#gateway?.yieldAddress()
      case "Close":
        return void this.#close()
    }
  }

  #execute(spares: number | undefined): ExecutorPool.ExecutorPool {
    const maxInstances = ConnectionLimit.instances(OpenFiles.limit())
    return ExecutorPool.make({ spares, maxInstances, onLog: (line) => this.#say({ _tag: "Written", line }) })
  }

  #prepare(): void {
    try {
      this.#executor = this.#execute(undefined)
    } catch (error) {
      if (!(error instanceof NoSocketFolder)) throw error // to open it says so
    }
  }

  async #open({ clients, data, http, keys, self, spares, telemetry }: Settings): Promise<void> {
    const ring = keys === undefined ? undefined : new KeyringMirror(keys)
    this.#keys = ring
    try {
      this.#executor ??= this.#execute(spares)
      if (telemetry !== undefined) this.#telemetry = await this.#export(telemetry)
      this.#gateway = await Gateway.makeGateway({
        http,
        data,
        self,
        clients,
        executor: this.#executor,
        link: { post: (message) => this.#say({ _tag: "Link", message }), onMessage: this.#inbox.onMessage },
        log: (line) => this.#say({ _tag: "Said", line }),
        telemetry: this.#telemetry,
        keyTokens: ring === undefined ? undefined : () => ring.tokens(),
        tcp: ring === undefined
          ? Tcp.plain
          : Tcp.secured({ ring, onRefused: (refused) => this.#say({ _tag: "Refused", refused }) })
      })
      this.#say({ _tag: "Opened", addresses: this.#gateway.addresses, served: this.#gateway.served() })
    } catch (error) {
      // Anything else ends the thread, which the agent reports.
      if (!(error instanceof ListenError || error instanceof NoSocketFolder)) throw error
      this.#say({ _tag: "Failed", message: error.message })
    }
  }

  /** This loads Effect's runtime into the thread, which nothing else here needs. */
  async #export(settings: Otel.Settings): Promise<Telemetry | undefined> {
    const { open } = await import("./metrics/GatewayTelemetry.ts")
    return open(settings, (message, fields) => this.#say({ _tag: "Said", line: { level: "warn", message, fields } }))
  }

  async #takeAddress(descriptor: number): Promise<void> {
    const gateway = this.#gateway
    if (gateway === undefined) return
    const failed = await gateway.takeAddress(descriptor).then(() => undefined, (error: Error) => error.message)
    this.#say({ _tag: "Served", served: gateway.served(), failed })
  }

  async #drain(lingerMs: number): Promise<void> {
    await this.#gateway?.drain(lingerMs)
    this.#say({ _tag: "Drained" })
  }

  async #close(): Promise<void> {
    await this.#gateway?.close()
    await this.#executor?.close()
    await this.#telemetry?.close()
    process.exit(0) // in a worker: of this thread
  }
}
