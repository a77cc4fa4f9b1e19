/** Lets the placement code communicate with this node's gateway. `LinkServer` sets up the connection and relays the
 * gateway's messages. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { ClusterView } from "../../library/cluster/state/ClusterView.ts"
import { isActive } from "../../library/swim/Member.ts"
import type { GatewayLink } from "../functions/LinkApi.ts"
import * as Manifest from "../functions/Manifest.ts"
import type * as Link from "../functions/protocol/Link.ts"
import * as Volume from "../functions/protocol/Volume.ts"
import { type StartupChecks, unavailable } from "../functions/StartupCheck.ts"
import { LocalTasks } from "./LocalTasks.ts"

const maxEvicted = 64

export class Connection {
  /** Undefined before the gateway connects and after the node starts leaving the cluster. */
  link: { readonly channel: GatewayLink; readonly checks: StartupChecks } | undefined
  /** The live versions that set `minInstances`, by function name. */
  readonly minimums = new Map<string, Link.Version>()
  readonly hasMinimums = Latch.makeUnsafe()
  /** Versions that this node has evicted and that may be restarted on another node. Maps each version to its function's
   * name. */
  readonly evicted = new Map<string, string>()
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
  isUpgrading = false
  #isSynced = false

  /** The node's current load, or null if the node is not accepting new instances. Callers must apply a timeout. */
  readonly load: Effect.Effect<Link.NodeLoad | null> = Effect.callback((resume) => {
    if (this.link === undefined) return resume(Effect.succeed(null))
    const call = this.link.channel.request("measure", undefined, {}, (load) => resume(Effect.succeed(load ?? null)))
    return Effect.sync(() => call.cancel())
  })

  onEvicted({ name, version }: { readonly name: string; readonly version: string }): void {
    if (this.evicted.size < maxEvicted) this.evicted.set(version, name)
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
    this.isUpgrading = canaries !== undefined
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
    this.#isSynced ||= whole
    if (this.#isSynced && (hadProcesses || this.withProcesses.size > 0)) this.processesChanged.openUnsafe()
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

/** Returns the node's gateway connection, or an unconnected placeholder if the node was built without the placement
 * layer. */
export const current: Effect.Effect<Connection> = Effect.map(
  Effect.serviceOption(LocalGateway),
  (found) => found._tag === "Some" ? found.value : new Connection()
)
