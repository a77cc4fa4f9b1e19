/** Indexes the parts of the catalog that placement depends on. It follows the same updates as the node's gateway. */
import * as Latch from "effect/Latch"
import * as Manifest from "../../contract/Manifest.ts"
import type * as Link from "../../contract/protocol/Link.ts"
import * as Twins from "../../contract/protocol/Twins.ts"
import type * as Volume from "../../contract/protocol/Volume.ts"
import type { ClusterView } from "../../library/cluster/state/ClusterView.ts"
import { isActive } from "../../library/swim/Member.ts"

export class CatalogIndex {
  /** The live versions that set `minInstances`, by function name. */
  readonly minimums = new Map<string, Link.Version>()
  readonly hasMinimums = Latch.makeUnsafe()
  /** The live versions that have background processes, by function name. */
  readonly withProcesses = new Map<string, Link.Version>()
  /** Opens when `withProcesses` changes, but not before the node has synced its catalog. */
  readonly processesChanged = Latch.makeUnsafe()
  /** The location of each function's volume. */
  readonly volumes = new Map<string, Volume.Location>()
  /** The functions that `shoal stop` has taken offline. */
  readonly stopped = new Set<string>()
  /** Set while an upgrade divides the nodes. */
  canaries: Link.Canaries | undefined
  readonly hasNoUpgrade = Latch.makeUnsafe(true)
  /** Opens once the gateway has the whole catalog. */
  readonly isSynced = Latch.makeUnsafe()
  hasFunctions = false

  /** Returns the running node that has a function's volume. */
  holderOf({ members }: ClusterView, name: string): string | undefined {
    const { node } = this.volumes.get(name) ?? {}
    return node === undefined ? undefined : Twins.findOwner(members.filter(({ status }) => isActive(status)), node)?.id
  }

  apply({ canaries, functions, removed, values = [], whole }: Link.Functions): void {
    for (const { kind, name, value } of values) {
      if (kind === "stopped") this.stopped[value === undefined ? "delete" : "add"](name)
      else if (kind === "volume" && value === undefined) this.volumes.delete(name)
      else if (kind === "volume") this.volumes.set(name, value as Volume.Location)
    }
    this.canaries = canaries
    if (canaries === undefined) this.hasNoUpgrade.openUnsafe()
    else this.hasNoUpgrade.closeUnsafe()
    this.hasFunctions ||= functions.length > 0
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
}
