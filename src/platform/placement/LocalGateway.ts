/** Lets the placement code communicate with this node's gateway. `LinkServer` sets up the connection and relays the
 * gateway's messages. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import type { GatewayApi, GatewayLink } from "../../contract/LinkApi.ts"
import type { CallHistogram } from "../../contract/protocol/CallHistogram.ts"
import type { CallSample } from "../../contract/protocol/CallSample.ts"
import type * as Link from "../../contract/protocol/Link.ts"
import * as SqlLink from "../../contract/protocol/SqlLink.ts"
import type * as Warm from "../../contract/protocol/Warm.ts"
import { type Starter, type StartupChecks, unavailable } from "../../contract/StartupCheck.ts"
import type * as UnsavedData from "../../contract/UnsavedData.ts"
import type * as Channel from "../../os/Channel.ts"
import { CatalogIndex } from "./CatalogIndex.ts"
import { LocalTasks } from "./LocalTasks.ts"

const maxEvicted = 64
const warmSetMs = 2000

/** An `evacuating` node still serves calls, but takes no new instances. A `leaving` node only moves its functions away.
 * A connection never returns to an earlier state. */
type State = "connecting" | "serving" | "evacuating" | "leaving"

interface Endpoint {
  readonly channel: GatewayLink
  readonly checks: StartupChecks
}

export class Connection {
  /** The catalog as the gateway knows it. */
  readonly index = new CatalogIndex()
  readonly hasConnected = Latch.makeUnsafe()
  /** The versions that this node has evicted, and that may be restarted on another node. */
  readonly evicted = new Map<string, Warm.Version>()
  readonly hasEvicted = Latch.makeUnsafe()
  readonly tasks = new LocalTasks()
  /** Opens when a version gains its first instance on this node or loses its last, and when a function changes. */
  readonly warmSetChanged = Latch.makeUnsafe()
  #state: State = "connecting"
  #endpoint: Endpoint | undefined

  /** The node's current load, or null if the node is not accepting new instances. Callers must apply a timeout. */
  readonly load: Effect.Effect<Link.NodeLoad | null> = Effect.suspend(() =>
    this.#state === "serving" ? this.#request("measure", undefined, null) : Effect.succeed(null)
  )

  /** Like `load`. */
  readonly troubles: Effect.Effect<Link.Troubles | null> = Effect.suspend(() =>
    this.#state === "serving" ? this.#request("troubles", undefined, null) : Effect.succeed(null)
  )

  /** The versions that are warm on this node, or undefined if the gateway does not respond. */
  readonly warmSet: Effect.Effect<ReadonlyArray<Warm.Version> | undefined> = Effect.timeoutOrElse(
    Effect.suspend(() => this.#request("warmSet", { isLeaving: this.#state !== "serving" }, undefined)),
    { duration: warmSetMs, orElse: () => Effect.undefined }
  )

  /** Takes the calls since the previous request from the gateway. They are lost if this effect is interrupted. */
  readonly samples: Effect.Effect<ReadonlyArray<CallSample>> = this.#request("samples", undefined, [])

  /** Whether the gateway has connected, and the node has not started leaving. */
  get isServing(): boolean {
    return this.#serving !== undefined
  }

  /** Runs a deploy's startup check on this node. Undefined unless the node `isServing`. */
  get starter(): Starter | undefined {
    return this.#serving?.checks.starter(Effect.never)
  }

  get #serving(): Endpoint | undefined {
    return this.#state === "leaving" ? undefined : this.#endpoint
  }

  connect(channel: GatewayLink, checks: StartupChecks): void {
    this.#endpoint = { channel, checks }
    if (this.#state === "connecting") this.#state = "serving"
    this.hasConnected.openUnsafe()
  }

  /** Stops new instances from being placed on this node. */
  evacuate(): void {
    if (this.#state !== "leaving") this.#state = "evacuating"
  }

  leave(): void {
    this.#state = "leaving"
  }

  /** Reads the statistics of the calls that entered the cluster through this node. Callers must apply a timeout. */
  totals(names: ReadonlyArray<string>): Effect.Effect<ReadonlyArray<CallHistogram>> {
    return this.#request("totals", names, [])
  }

  /** Callers must apply a timeout. */
  findUnsaved(search: UnsavedData.Search): Effect.Effect<ReadonlyArray<string>> {
    return this.#request("unsaved", search, [])
  }

  /** The gateway limits how long a request takes. */
  sql(request: SqlLink.Request): Effect.Effect<SqlLink.Done | SqlLink.Failure> {
    return this.#request("sql", request, SqlLink.failure("unavailable", "the node is not serving calls"))
  }

  /** The gateway limits how long a move takes. */
  move(move: Warm.Move): Effect.Effect<Warm.Outcome> {
    return this.#request("move", move, "refused")
  }

  onEvicted(warm: Warm.Version): void {
    if (this.evicted.size < maxEvicted) this.evicted.set(warm.version, warm)
    this.hasEvicted.openUnsafe()
  }

  onCatalog(change: Link.Functions): void {
    this.index.apply(change)
    if (change.functions.length > 0) this.warmSetChanged.openUnsafe()
  }

  start(request: Link.StartupRequest): Effect.Effect<Link.StartupResult> {
    return this.#serving?.checks.warm(request) ??
      Effect.succeed(unavailable("the node is not serving calls"))
  }

  reserve(reserved: Link.NodeLoad["reserved"]): Effect.Effect<void> {
    return Effect.sync(() => this.#serving?.channel.notify("reserve", reserved))
  }

  prewarm(manifest: Link.Version): void {
    this.#serving?.channel.notify("prewarm", manifest)
  }

  /** Returns `fallback` if the gateway has not connected or the channel has closed. */
  #request<Name extends Channel.RequestName<GatewayApi>, const Fallback>(
    method: Name,
    input: Channel.Field<GatewayApi[Name], "input">,
    fallback: Fallback
  ): Effect.Effect<Channel.Field<GatewayApi[Name], "result"> | Fallback> {
    return Effect.callback((resume) => {
      if (this.#endpoint === undefined) return resume(Effect.succeed(fallback))
      const call = this.#endpoint.channel.request(
        method,
        input,
        {},
        (result) => resume(Effect.succeed(result ?? fallback))
      )
      return Effect.sync(() => call.cancel())
    })
  }
}

export class LocalGateway extends Context.Service<LocalGateway, Connection>()("shoal/placement/LocalGateway") {}

/** Starts out unconnected. */
export const layer: Layer.Layer<LocalGateway> = Layer.sync(LocalGateway, () => new Connection())
