/** Runs the gateway and executor inside the gateway thread, as directed by `GatewayThread`.
 *
 * The thread runs at a lower priority than the control plane. To start quickly, it loads the Effect runtime only if
 * telemetry is exported. */
import * as Os from "node:os"
import process from "node:process"
import type { MessagePort } from "node:worker_threads"
import type { ControlLink } from "../../contract/LinkApi.ts"
import type * as Executor from "../../contract/protocol/Executor.ts"
import type { Isolation } from "../../contract/protocol/Isolation.ts"
import type * as Link from "../../contract/protocol/Link.ts"
import { Channel, type Handlers, type Message, type Notification, type Request } from "../../os/Channel.ts"
import * as Tcp from "../../os/net/Tcp.ts"
import * as IdleHeap from "../../os/v8/IdleHeap.ts"
import * as TickShape from "../../os/v8/TickShape.ts"
import type * as Line from "../../platform/telemetry/logs/Line.ts"
import type * as Otel from "../../platform/telemetry/otel/OtelSettings.ts"
import * as ExecutorPool from "../executor/pool/ExecutorPool.ts"
import { SocketDirectoryError } from "../executor/pool/SocketDirectory.ts"
import type { Sandboxes } from "../executor/sandbox/Sandboxes.ts"
import type * as Drain from "./Drain.ts"
import * as Gateway from "./Gateway.ts"
import { type Listener, ListenError, type Public } from "./http/Listeners.ts"
import { type KeyCopy, KeyringMirror } from "./KeyringMirror.ts"
import type { Log } from "./Log.ts"
import type { Telemetry } from "./metrics/Telemetry.ts"
import type * as Router from "./Router.ts"
import { LogMasks } from "./secrets/LogMasks.ts"

export interface Settings extends Pick<Gateway.Options, "http" | "public" | "hasOpenPorts" | "data" | "self"> {
  readonly clients?: Router.Settings | undefined
  /** Number of pre-warmed workers. `ExecutorPool` supplies the default. */
  readonly spares: number | undefined
  /** The directory for the compiled code of large bundles. */
  readonly compileCache?: string | undefined
  /** The directory for the data that apps leave outside their volumes. */
  readonly unsavedDirectory?: string | undefined
  readonly scratchDirectory?: string | undefined
  /** Secret cluster keys, primary first. Undefined in an unencrypted cluster. */
  readonly keys: ReadonlyArray<KeyCopy> | undefined
  /** The keys that decrypt secrets in `shoal dev`, where there are no cluster keys. */
  readonly developmentKeys?: ReadonlyArray<KeyCopy> | undefined
  readonly telemetry?: Otel.Settings | undefined
}

interface Sockets {
  readonly addresses: Gateway.Gateway["addresses"]
  readonly publicListeners: Public
  readonly served: Listener
}

const socketsOf = ({ addresses, publicListeners, served }: Gateway.Gateway): Sockets => ({
  addresses,
  publicListeners: publicListeners(),
  served: served()
})

/** The methods that manage the thread. `link` carries the messages of `LinkApi`, which keeps the two in order. */
export interface ThreadApi {
  /** Starts the executor early. Optional. */
  readonly prepare: Notification
  /** Makes the executor run every function in a sandbox. It must precede `open`. */
  readonly isolate: Request<Isolation, true | Link.Failure>
  readonly open: Request<Settings, Sockets | Link.Failure>
  readonly keys: Notification<ReadonlyArray<KeyCopy>>
  readonly link: Notification<Message>
  readonly windDown: Request<Drain.Plan, Drain.Departure>
  readonly drain: Request<{ readonly lingerMs: number }, true>
  readonly takeAddress: Request<{ readonly descriptor: number }, Sockets | Link.Failure>
  readonly yieldAddress: Notification
  readonly close: Notification
}

/** The methods of the main thread. */
export interface ParentApi {
  readonly link: Notification<Message>
  readonly log: Notification<Parameters<Log>[0]>
  readonly functionLog: Notification<Executor.Log>
  readonly requests: Notification<ReadonlyArray<Line.Draft>>
  readonly refused: Notification<Tcp.Refused>
}

/** Added to the control plane's `nice` level to get this thread's level. For comparison, functions run at level 10. */
const niceness = 3

export const serve = (port: MessagePort): void => {
  // Only Linux supports per-thread priorities.
  if (process.platform === "linux") Os.setPriority(0, Math.min(19, Os.getPriority(0) + niceness))
  IdleHeap.shrink()
  TickShape.retain()
  const parent = new Channel<ParentApi, ThreadApi>((message, transfer) => port.postMessage(message, transfer ?? []))
  parent.handle(new ThreadServer(parent).handlers)
  port.on("message", parent.receive)
}

class ThreadServer {
  readonly #parent: Channel<ParentApi, ThreadApi>
  readonly #link: ControlLink = new Channel((message, transfer) => this.#parent.notify("link", message, transfer))
  readonly #masks = new LogMasks()
  #keys: KeyringMirror | undefined
  #executor: ExecutorPool.ExecutorPool | undefined
  #sandboxes: Sandboxes | undefined
  #gateway: Gateway.Gateway | undefined
  #telemetry: Telemetry | undefined

  readonly handlers: Handlers<ThreadApi> = {
    prepare: () => this.#prepare(),
    isolate: (isolation, { end }) =>
      void this.#isolate(isolation).then(() => end(true), (error: Error) => end({ error: error.message })),
    open: (settings, reply) => void this.#open(settings).then(reply.end),
    keys: (keys) => this.#keys?.update(keys),
    link: this.#link.receive,
    windDown: (plan, { end }) => void this.#gateway?.windDown(plan).then(end),
    drain: ({ lingerMs }, reply) => void Promise.resolve(this.#gateway?.drain(lingerMs)).then(() => reply.end(true)),
    takeAddress: ({ descriptor }, { end }) => {
      const gateway = this.#gateway
      void gateway?.takeAddress(descriptor)
        .then(() => end(socketsOf(gateway)), (error: Error) => end({ error: error.message }))
    },
    yieldAddress: () => this.#gateway?.yieldAddress(),
    close: () => void this.#close()
  }

  constructor(parent: Channel<ParentApi, ThreadApi>) {
    this.#parent = parent
  }

  #makeExecutor(spares: number | undefined): ExecutorPool.ExecutorPool {
    return ExecutorPool.make({
      spares,
      sandboxes: this.#sandboxes,
      onLog: (line) => this.#parent.notify("functionLog", this.#masks.output(line))
    })
  }

  #prepare(): void {
    try {
      this.#executor = this.#makeExecutor(undefined)
    } catch (error) {
      if (!(error instanceof SocketDirectoryError)) throw error // `#open` will report this error.
    }
  }

  async #isolate(isolation: Isolation): Promise<void> {
    // The executor from `prepare` has run no function yet.
    await this.#executor?.close()
    this.#executor = undefined
    this.#sandboxes = await (await import("../executor/sandbox/Sandboxes.ts")).open(isolation)
  }

  async #open(
    { clients, data, developmentKeys, http, keys, self, spares, telemetry, ...rest }: Settings
  ): Promise<Sockets | Link.Failure> {
    const ring = keys === undefined ? undefined : new KeyringMirror(keys)
    this.#keys = ring
    try {
      this.#executor ??= this.#makeExecutor(spares)
      if (rest.compileCache !== undefined) this.#executor.useCompileCache(rest.compileCache)
      this.#executor.unsavedDirectory = rest.unsavedDirectory
      if (rest.scratchDirectory !== undefined) this.#executor.scratchDirectory = rest.scratchDirectory
      if (telemetry !== undefined) this.#telemetry = await this.#export(telemetry)
      this.#gateway = await Gateway.makeGateway({
        http,
        public: rest.public,
        hasOpenPorts: rest.hasOpenPorts,
        data,
        self,
        clients: { ...clients, onRequests: (lines) => this.#parent.notify("requests", lines) },
        executor: this.#executor,
        link: this.#link,
        log: (line) => this.#parent.notify("log", this.#masks.entry(line)),
        masks: this.#masks,
        telemetry: this.#telemetry,
        sealingKeys: ring ?? (developmentKeys && new KeyringMirror(developmentKeys)),
        keyTokens: ring === undefined ? undefined : () => ring.tokens(),
        tcp: ring === undefined
          ? Tcp.plain
          : Tcp.secured({ ring, onRefused: (refused) => this.#parent.notify("refused", refused) })
      })
      return socketsOf(this.#gateway)
    } catch (error) {
      // Unexpected errors crash the thread, and the main thread reports them.
      if (!(error instanceof ListenError || error instanceof SocketDirectoryError)) throw error
      return { error: error.message }
    }
  }

  /** The exporters are imported lazily because they pull in the Effect runtime. */
  async #export(settings: Otel.Settings): Promise<Telemetry | undefined> {
    const { open } = await import("./metrics/GatewayTelemetry.ts")
    return open(settings, (message, fields) => this.#parent.notify("log", { level: "warn", message, fields }))
  }

  async #close(): Promise<void> {
    await this.#gateway?.close()
    await this.#executor?.close()
    await this.#telemetry?.close()
    process.exit(0) // In a worker, this exits only the thread.
  }
}
