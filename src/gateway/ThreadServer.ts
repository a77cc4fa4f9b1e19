/** Runs the gateway and executor inside the gateway thread, as directed by `GatewayThread`.
 *
 * The thread runs at a lower priority than the control plane. To start quickly, it loads the Effect runtime only if
 * telemetry is exported. */
import * as Os from "node:os"
import process from "node:process"
import type { MessagePort } from "node:worker_threads"
import * as ExecutorPool from "../executor/ExecutorPool.ts"
import { SocketDirectoryError } from "../executor/SocketDirectory.ts"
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
import type { Log } from "./Log.ts"
import type { Telemetry } from "./metrics/Telemetry.ts"
import { LogMasks } from "./secrets/LogMasks.ts"

export interface Settings extends Pick<Gateway.Options, "http" | "public" | "data" | "self" | "clients"> {
  /** Number of pre-warmed workers. `ExecutorPool` supplies the default. */
  readonly spares: number | undefined
  /** Secret cluster keys, primary first. Undefined in an unencrypted cluster. */
  readonly keys: ReadonlyArray<KeyCopy> | undefined
  /** The keys that decrypt secrets in `shoal dev`, where there are no cluster keys. */
  readonly developmentKeys?: ReadonlyArray<KeyCopy> | undefined
  readonly telemetry?: Otel.Settings | undefined
}

export type ToGatewayThread =
  /** Starts the executor early. Optional. */
  | { readonly _tag: "Prepare" }
  /** Sent once. The response is `Opened` or `Failed`. */
  | { readonly _tag: "Open"; readonly settings: Settings }
  | { readonly _tag: "Keys"; readonly keys: ReadonlyArray<KeyCopy> }
  | { readonly _tag: "Link"; readonly message: Link.ToGateway }
  /** The response is `Drained`. */
  | { readonly _tag: "Drain"; readonly lingerMs: number }
  /** The response is `Served`. */
  | { readonly _tag: "TakeAddress"; readonly descriptor: number }
  | { readonly _tag: "YieldAddress" }
  | { readonly _tag: "Close" }

export type FromGatewayThread =
  | { readonly _tag: "Opened"; readonly served: Listener } & Pick<Gateway.Gateway, "addresses" | "publicListeners">
  /** Responses to `TakeAddress` are sent in request order. `failed` holds the error message, if any. */
  | { readonly _tag: "Served"; readonly served: Listener; readonly failed: string | undefined }
  | { readonly _tag: "Failed"; readonly message: string }
  | { readonly _tag: "Link"; readonly message: Link.ToControl }
  | { readonly _tag: "Said"; readonly line: Parameters<Log>[0] }
  | { readonly _tag: "Written"; readonly line: Executor.Log }
  | { readonly _tag: "Refused"; readonly refused: Tcp.Refused }
  | { readonly _tag: "Drained" }

/** Added to the control plane's `nice` level to get this thread's level. For comparison, functions run at level 10. */
const niceness = 3

export const serve = (port: MessagePort): void => {
  // Only Linux supports per-thread priorities.
  if (process.platform === "linux") Os.setPriority(0, Math.min(19, Os.getPriority(0) + niceness))
  IdleHeap.shrink()
  const server = new ThreadServer((message) => port.postMessage(message))
  port.on("message", (message: ToGatewayThread) => server.receive(message))
}

class ThreadServer {
  readonly #post: (message: FromGatewayThread) => void
  readonly #inbox = Link.makeInbox<Link.ToGateway>()
  readonly #masks = new LogMasks()
  #keys: KeyringMirror | undefined
  #executor: ExecutorPool.ExecutorPool | undefined
  #gateway: Gateway.Gateway | undefined
  #telemetry: Telemetry | undefined

  constructor(post: (message: FromGatewayThread) => void) {
    this.#post = post
  }

  receive(message: ToGatewayThread): void {
    switch (message._tag) {
      case "Prepare":
        return this.#prepare()
      case "Open":
        return void this.#open(message.settings)
      case "Keys":
        return this.#keys?.update(message.keys)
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

  #makeExecutor(spares: number | undefined): ExecutorPool.ExecutorPool {
    const maxInstances = ConnectionLimit.instances(OpenFiles.limit())
    return ExecutorPool.make({
      spares,
      maxInstances,
      onLog: (line) => this.#post({ _tag: "Written", line: this.#masks.output(line) })
    })
  }

  #prepare(): void {
    try {
      this.#executor = this.#makeExecutor(undefined)
    } catch (error) {
      if (!(error instanceof SocketDirectoryError)) throw error // `#open` will report this error.
    }
  }

  async #open(
    { clients, data, developmentKeys, http, keys, self, spares, telemetry, ...rest }: Settings
  ): Promise<void> {
    const ring = keys === undefined ? undefined : new KeyringMirror(keys)
    this.#keys = ring
    try {
      this.#executor ??= this.#makeExecutor(spares)
      if (telemetry !== undefined) this.#telemetry = await this.#export(telemetry)
      this.#gateway = await Gateway.makeGateway({
        http,
        public: rest.public,
        data,
        self,
        clients,
        executor: this.#executor,
        link: {
          post: (message) => this.#post({ _tag: "Link", message: this.#masks.message(message) }),
          onMessage: this.#inbox.onMessage
        },
        log: (line) => this.#post({ _tag: "Said", line: this.#masks.entry(line) }),
        masks: this.#masks,
        telemetry: this.#telemetry,
        sealingKeys: ring ?? (developmentKeys && new KeyringMirror(developmentKeys)),
        keyTokens: ring === undefined ? undefined : () => ring.tokens(),
        tcp: ring === undefined
          ? Tcp.plain
          : Tcp.secured({ ring, onRefused: (refused) => this.#post({ _tag: "Refused", refused }) })
      })
      const { addresses, publicListeners } = this.#gateway
      this.#post({ _tag: "Opened", addresses, publicListeners, served: this.#gateway.served() })
    } catch (error) {
      // Unexpected errors crash the thread, and the main thread reports them.
      if (!(error instanceof ListenError || error instanceof SocketDirectoryError)) throw error
      this.#post({ _tag: "Failed", message: error.message })
    }
  }

  /** The exporters are imported lazily because they pull in the Effect runtime. */
  async #export(settings: Otel.Settings): Promise<Telemetry | undefined> {
    const { open } = await import("./metrics/GatewayTelemetry.ts")
    return open(settings, (message, fields) => this.#post({ _tag: "Said", line: { level: "warn", message, fields } }))
  }

  async #takeAddress(descriptor: number): Promise<void> {
    const gateway = this.#gateway
    if (gateway === undefined) return
    const failed = await gateway.takeAddress(descriptor).then(() => undefined, (error: Error) => error.message)
    this.#post({ _tag: "Served", served: gateway.served(), failed })
  }

  async #drain(lingerMs: number): Promise<void> {
    await this.#gateway?.drain(lingerMs)
    this.#post({ _tag: "Drained" })
  }

  async #close(): Promise<void> {
    await this.#gateway?.close()
    await this.#executor?.close()
    await this.#telemetry?.close()
    process.exit(0) // In a worker, this exits only the thread.
  }
}
