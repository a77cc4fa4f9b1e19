/** Lets the placement code communicate with this node's gateway. `LinkServer` sets up the connection and relays the
 * gateway's messages. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import type { ClusterView } from "../../library/cluster/state/ClusterView.ts"
import { isActive } from "../../library/swim/Member.ts"
import type { GatewayLink } from "../functions/LinkApi.ts"
import * as Manifest from "../functions/Manifest.ts"
import type { CallSample } from "../functions/protocol/CallSample.ts"
import type * as Link from "../functions/protocol/Link.ts"
import * as Volume from "../functions/protocol/Volume.ts"
import type * as Warm from "../functions/protocol/Warm.ts"
import { type StartupChecks, unavailable } from "../functions/StartupCheck.ts"
import { LocalTasks } from "./LocalTasks.ts"

const maxEvicted = 64
const warmSetMs = 2000

export class Connection {
  /** Undefined before the gateway connects and after the node starts leaving the cluster. */
  link: { readonly channel: GatewayLink; readonly checks: StartupChecks } | undefined
  readonly hasConnected = Latch.makeUnsafe()
  /** The live versions that set `minInstances`, by function name. */
  readonly minimums = new Map<string, Link.Version>()
  readonly hasMinimums = Latch.makeUnsafe()
  /** The versions that this node has evicted, and that may be restarted on another node. */
  readonly evicted = new Map<string, Warm.Version>()
  readonly hasEvicted = Latch.makeUnsafe()
  readonly tasks = new LocalTasks()
  /** The live versions that have background processes, by function name. */
  readonly withProcesses = new Map<string, Link.Version>()
  /** Opens when `withProcesses` changes, but not before the node has synced its catalog. */
  readonly processesChanged = Latch.makeUnsafe()
  /** The location of each function's volume. */
  readonly volumes = new Map<string, Volume.Location>()
  /** The functions that `shoal stop` has taken offline. */
  readonly stopped = new Set<string>()
  /** Opens when a version gains its first instance on this node or loses its last, and when a function changes. */
  readonly warmSetChanged = Latch.makeUnsafe()
  /** Set while an upgrade divides the nodes. */
  canaries: Link.Canaries | undefined
  readonly hasNoUpgrade = Latch.makeUnsafe(true)
  /** Opens once the gateway has the whole catalog. */
  readonly isSynced = Latch.makeUnsafe()
  hasFunctions = false
  /** Outlives `link`, so that a node that is leaving can still move its functions. */
  #channel: GatewayLink | undefined
  #isClosed = false

  /** The node's current load, or null if the node is not accepting new instances. Callers must apply a timeout. */
  readonly load: Effect.Effect<Link.NodeLoad | null> = Effect.callback((resume) => {
    if (this.link === undefined || this.#isClosed) return resume(Effect.succeed(null))
    const call = this.link.channel.request("measure", undefined, {}, (load) => resume(Effect.succeed(load ?? null)))
    return Effect.sync(() => call.cancel())
  })

  /** The versions that are warm on this node, or undefined if the gateway does not respond. */
  readonly warmSet: Effect.Effect<ReadonlyArray<Warm.Version> | undefined> = Effect.callback<
    ReadonlyArray<Warm.Version> | undefined
  >((resume) => {
    if (this.#channel === undefined) return resume(Effect.undefined)
    const call = this.#channel.request("warmSet", { isLeaving: this.#isClosed }, {}, (_) => resume(Effect.succeed(_)))
    return Effect.sync(() => call.cancel())
  }).pipe(Effect.timeoutOrElse({ duration: warmSetMs, orElse: () => Effect.undefined }))

  /** Takes the calls since the previous request from the gateway. They are lost if this effect is interrupted. */
  readonly samples: Effect.Effect<ReadonlyArray<CallSample>> = Effect.callback((resume) => {
    if (this.#channel === undefined) return resume(Effect.succeed([]))
    const call = this.#channel.request("samples", undefined, {}, (samples) => resume(Effect.succeed(samples ?? [])))
    return Effect.sync(() => call.cancel())
  })

  connect(channel: GatewayLink, checks: StartupChecks): void {
    this.#channel = channel
    this.link = { channel, checks }
    this.hasConnected.openUnsafe()
  }

  /** Stops new instances from being placed on this node. */
  close(): void {
    this.#isClosed = true
  }

  /** The gateway limits how long a move takes. */
  move(move: Warm.Move): Effect.Effect<Warm.Outcome> {
    return Effect.callback((resume) => {
      if (this.#channel === undefined) return resume(Effect.succeed("refused"))
      const call = this.#channel.request("move", move, {}, (outcome) => resume(Effect.succeed(outcome ?? "refused")))
      return Effect.sync(() => call.cancel())
    })
  }

  onEvicted(warm: Warm.Version): void {
    if (this.evicted.size < maxEvicted) this.evicted.set(warm.version, warm)
    this.hasEvicted.openUnsafe()
  }

  /** Returns the running node that has a function's volume. */
  holderOf({ members }: ClusterView, name: string): string | undefined {
    const { node } = this.volumes.get(name) ?? {}
    return node === undefined ? undefined : Volume.findOwner(members.filter(({ status }) => isActive(status)), node)?.id
  }

  onCatalog({ canaries, functions, removed, values = [], whole }: Link.Functions): void {
    for (const { kind, name, value } of values) {
      if (kind === "stopped") this.stopped[value === undefined ? "delete" : "add"](name)
      else if (kind === "volume" && value === undefined) this.volumes.delete(name)
      else if (kind === "volume") this.volumes.set(name, value as Volume.Location)
    }
    this.canaries = canaries
    if (canaries === undefined) this.hasNoUpgrade.openUnsafe()
    else this.hasNoUpgrade.closeUnsafe()
    this.hasFunctions ||= functions.length > 0
    if (functions.length > 0) this.warmSetChanged.openUnsafe()
    const hadProcesses = this.withProcesses.size > 0
    for (const name of removed) {
      this.minimums.delete(name)
      this.withProcesses.delete(name)
    }
    for (const { aliases, manifests, name } of functions) {
      const live = manifests.find(({ version }) => version === aliases[Manifest.live])
      if (live?.limits.minInstances === undefined) this.minimums.delete(name)
      else this.minimums.set(name, live)
      if (live?.options?.processes === undefined) this.withProcesses.delete(name)
      else this.withProcesses.set(name, live)
    }
    if (whole) this.isSynced.openUnsafe()
    if (this.isSynced.isOpen() && (hadProcesses || this.withProcesses.size > 0)) this.processesChanged.openUnsafe()
    if (this.minimums.size > 0) this.hasMinimums.openUnsafe()
    else this.hasMinimums.closeUnsafe()
  }

  start(request: Link.StartupRequest): Effect.Effect<Link.StartupResult> {
    return this.link?.checks.warm(request) ??
      Effect.succeed(unavailable("the node is not serving calls"))
  }

  reserve(reserved: Link.NodeLoad["reserved"]): Effect.Effect<void> {
    return Effect.sync(() => this.link?.channel.notify("reserve", reserved))
  }
}

export class LocalGateway extends Context.Service<LocalGateway, Connection>()("shoal/placement/LocalGateway") {}

/** Starts out unconnected. */
export const layer: Layer.Layer<LocalGateway> = Layer.sync(LocalGateway, () => new Connection())
