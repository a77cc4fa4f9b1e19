/** Lets the placement code communicate with this node's gateway. `LinkServer` sets up the connection and relays the
 * gateway's messages. */
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Manifest from "../functions/Manifest.ts"
import type * as Link from "../functions/protocol/Link.ts"
import { type StartupChecks, unavailable } from "../functions/StartupCheck.ts"
import { LocalTasks } from "./LocalTasks.ts"

const maxEvicted = 64

export class Connection {
  /** Undefined before the gateway connects and after the node starts leaving the cluster. */
  link: { readonly port: Link.ControlPort; readonly checks: StartupChecks } | undefined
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
  isUpgrading = false
  #isSynced = false
  #report = Deferred.makeUnsafe<Link.NodeLoad | null>()

  /** The node's current load, or null if the node is not accepting new instances. Callers must apply a timeout. */
  readonly load: Effect.Effect<Link.NodeLoad | null> = Effect.suspend(() => {
    if (this.link === undefined) return Effect.succeed(null)
    const report = this.#report
    this.link.port.post({ _tag: "Measure" })
    return Deferred.await(report)
  })

  onLoad(load: Link.NodeLoad): void {
    const report = this.#report
    this.#report = Deferred.makeUnsafe()
    Deferred.doneUnsafe(report, Exit.succeed(load))
  }

  onEvicted({ name, version }: { readonly name: string; readonly version: string }): void {
    if (this.evicted.size < maxEvicted) this.evicted.set(version, name)
    this.hasEvicted.openUnsafe()
  }

  onCatalog({ canaries, functions, removed, whole }: Link.Functions): void {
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

  start(manifest: Link.Version, instances: number, isPrewarm?: boolean): Effect.Effect<Link.StartupResult> {
    return this.link?.checks.warm(manifest, instances, isPrewarm) ??
      Effect.succeed(unavailable("the node is not serving calls"))
  }

  reserve(reserved: Link.NodeLoad["reserved"]): Effect.Effect<void> {
    return Effect.sync(() => this.link?.port.post({ _tag: "Reserve", reserved }))
  }
}

export class LocalGateway extends Context.Service<LocalGateway, Connection>()("shoal/placement/LocalGateway") {}

/** Returns the node's gateway connection, or an unconnected placeholder if the node was built without the placement
 * layer. */
export const current: Effect.Effect<Connection> = Effect.map(
  Effect.serviceOption(LocalGateway),
  (found) => found._tag === "Some" ? found.value : new Connection()
)
