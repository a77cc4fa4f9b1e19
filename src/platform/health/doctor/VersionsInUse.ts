/** Finds the versions whose problems matter. A node may remember a version after it has been replaced. */
import * as Effect from "effect/Effect"
import * as Manifest from "../../../contract/Manifest.ts"
import { Catalog } from "../../catalog/Catalog.ts"
import * as CatalogState from "../../catalog/CatalogState.ts"
import * as Maintenance from "../../placement/Maintenance.ts"
import * as RolloutRecord from "../../rollout/RolloutRecord.ts"
import * as RolloutState from "../../rollout/RolloutState.ts"
import type { FindInUse } from "./CallCheck.ts"

export interface Version {
  readonly name: string
  readonly version: string
}

export const read: Effect.Effect<FindInUse, never, Catalog> = Effect.gen(function*() {
  const catalog = yield* Catalog
  const records = new Map<string, CatalogState.FunctionRecord>((yield* catalog.list).map((_) => [_.name, _]))
  const rollouts = new Map<string, RolloutState.RolloutState>(yield* catalog.values(RolloutRecord.kind))
  for (const [name, { message }] of yield* catalog.values(Maintenance.kind)) if (message !== null) records.delete(name)
  return ({ name, version }) => {
    const record = records.get(name)
    if (record === undefined) return undefined
    const rollout = rollouts.get(name)
    // The `rollout` alias remains after a rollout ends.
    const hasCanary = rollout !== undefined && !RolloutState.isOver(rollout)
    const aliases = Object.entries(CatalogState.targets(record))
      .filter(([alias, target]) => target === version && (alias !== RolloutRecord.alias || hasCanary))
      .map(([alias]) => alias)
    const manifest = aliases.length === 0 ? undefined : CatalogState.manifestOf(record, version)
    if (manifest === undefined || aliases.includes(Manifest.live)) return manifest
    return { ...manifest, alias: aliases.includes(RolloutRecord.alias) ? RolloutRecord.alias : aliases[0] }
  }
})

export const filter = <V extends Version>(all: ReadonlyArray<V>): Effect.Effect<ReadonlyArray<V>, never, Catalog> =>
  all.length === 0 ? Effect.succeed(all) : Effect.map(read, (find) => all.filter((each) => find(each) !== undefined))
