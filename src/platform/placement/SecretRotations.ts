/** Reports the progress of secret rotations, so that an operator knows when to revoke the old credential.
 *
 * A rotation is finished only if every node has received the current value and has replaced each instance with one that
 * started with it. A failed
 * node counts until it is forgotten, because it may still be serving behind a partition. */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Lifecycle from "../../contract/Lifecycle.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as SecretRecord from "../secrets/SecretRecord.ts"
import type { Outdated, Rotation } from "../secrets/SecretSchemas.ts"
import type * as Placement from "./Placement.ts"

export type Survey = Effect.Effect<ReadonlyArray<Placement.Node>>

const maxConcurrentFollows = 16

/** Returns nodes that did not confirm one of the records. Stops at the first timeout, so that a silent node delays the
 * response only once. */
const confirm = Effect.fnUntraced(function*(ids: ReadonlyArray<string>) {
  const catalog = yield* Catalog
  for (const batch of Arr.chunksOf(ids, maxConcurrentFollows)) {
    const pending = (yield* Effect.forEach(batch, catalog.followActive, { concurrency: maxConcurrentFollows })).flat()
    if (pending.length > 0) return pending
  }
  return []
})

interface OutdatedPool {
  readonly outdated: Outdated
  /** Undefined if this node does not know the version, which may then use any secret. */
  readonly secrets: ReadonlyArray<string> | undefined
}

const findOutdated = Effect.fnUntraced(function*(nodes: ReadonlyArray<Placement.Node>) {
  const catalog = yield* Catalog
  const found: Array<OutdatedPool> = []
  for (const { cpuShortage, id, pools, unstarted = [] } of nodes) {
    const unfinished = [
      ...pools.filter((pool) => (pool.outdated ?? 0) > 0),
      ...unstarted.map((_) => ({ ..._, outdated: 0 }))
    ]
    for (const { name, outdated = 0, version } of unfinished) {
      const record = Option.getOrUndefined(yield* catalog.describe(name))
      const manifest = record && CatalogState.manifestOf(record, version)
      const startupMs = Lifecycle.startupMs(manifest?.options) +
        (cpuShortage === undefined ? 0 : Lifecycle.maxCpuWaitMs)
      found.push({
        outdated: { function: name, version, node: id, instances: outdated, startupMs },
        secrets: manifest && Object.values(manifest.options?.secrets ?? {})
      })
    }
  }
  return found
})

/** Surveys the cluster once, for the rotations of these records. */
const inspect = Effect.fnUntraced(function*(survey: Survey, ids: ReadonlyArray<string>) {
  // A node that lacks the new value has no outdated instances yet, so its report counts only after it has confirmed.
  const pending = new Set(yield* confirm(ids))
  const nodes = yield* survey
  const answered = new Set(nodes.map(({ id }) => id)).difference(pending)
  const unconfirmed = (yield* (yield* ClusterManager).view).members
    .filter(({ id, meta, status }) => status !== "left" && meta !== undefined && !answered.has(id))
    .map(({ id }) => id)
  const pools = yield* findOutdated(nodes)
  const started = nodes.filter(({ id }) => answered.has(id)).flatMap(({ pools, rotated = [] }) => [
    ...pools.filter(({ instances, outdated = 0 }) => instances > outdated).map(({ name }) => name),
    ...rotated
  ])
  const rotationOf = (name: string): Rotation => {
    const outdated = pools.filter(({ secrets }) => secrets?.includes(name) ?? true).map((pool) => pool.outdated)
    return { isFinished: outdated.length === 0 && unconfirmed.length === 0, outdated, unconfirmed }
  }
  return { rotationOf, started: new Set(started) }
})

const readRecords = Catalog.use((catalog) => Effect.andThen(catalog.refresh, catalog.values(SecretRecord.kind)))

export const get = Effect.fn("SecretRotations.get")(
  function*(
    survey: Survey,
    name: string,
    users: ReadonlyArray<string>
  ): Effect.fn.Return<Rotation, never, Catalog | ClusterManager> {
    const records = (yield* readRecords).filter(([, record]) => record.name === name)
    const { rotationOf, started } = yield* inspect(survey, records.map(([id]) => id))
    const updatedAt = records[0]?.[1].updatedAt
    return {
      ...rotationOf(name),
      started: users.filter((user) => started.has(user)),
      ...updatedAt !== undefined && { updatedAt }
    }
  }
)

/** Returns the unfinished gradual rotations by secret name. Surveys the cluster only if a secret was last set
 * gradually. */
export const unfinished = Effect.fn("SecretRotations.unfinished")(
  function*(survey: Survey): Effect.fn.Return<ReadonlyMap<string, Rotation>, never, Catalog | ClusterManager> {
    // Like the listing that it is part of, this does not wait for the master.
    const records = yield* (yield* Catalog).values(SecretRecord.kind)
    const gradual = records.filter(([, { immediateAt }]) => immediateAt !== undefined)
    if (gradual.length === 0) return new Map()
    const { rotationOf } = yield* inspect(survey, gradual.map(([id]) => id))
    const rotations = gradual.map(([, { name }]) => [name, rotationOf(name)] as const)
    return new Map(rotations.filter(([, { isFinished }]) => !isFinished))
  }
)
