/** Builds the service of a map. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Background from "../actor/Background.ts"
import { ClusterManager } from "../cluster/ClusterManager.ts"
import { Codec } from "./Codec.ts"
import { Forwarder } from "./Forwarder.ts"
import { mapSuffix, type Settings } from "./Holder.ts"
import { MapCodec } from "./MapCodec.ts"
import { MapReads } from "./MapReads.ts"
import { MapWrites, type WriteOptions } from "./MapWrites.ts"
import * as StatePart from "./StatePart.ts"

/** The forwarder outlives the layer, because it may still have writes to restore. */
const startForwarder = Effect.fnUntraced(function*(part: StatePart.StatePart) {
  const forwarder = part.forwarder = new Forwarder(part, yield* ClusterManager)
  yield* Effect.forkIn(
    Background.supervise(`write recovery of ${part.holder.label}`, forwarder.run),
    part.holder.actor.scope
  )
  return forwarder
}, Effect.uninterruptible)

export const make = Effect.fnUntraced(function*<A, I>(label: string, schema: Schema.Codec<A, I>, settings: Settings) {
  const part = yield* StatePart.open(label + mapSuffix, label)
  const { holder, reader } = part
  yield* holder.provide(settings)
  const codec = new Codec(schema)
  const forwarder = part.forwarder ?? (yield* startForwarder(part))
  const reads = new MapReads(part, codec)
  const writes = new MapWrites(part, new MapCodec(holder, codec), forwarder)
  return {
    get: (key: string) => reads.get(key),
    set: (key: string, value: A, options?: WriteOptions) => writes.put(key, Option.some(value), options),
    remove: (key: string) => writes.put(key, Option.none()),
    update: writes.update.bind(writes),
    transact: writes.transact.bind(writes),
    modify: writes.modify.bind(writes),
    copy: reads.copy,
    changes: reads.changes,
    entries: reads.entries,
    losses: Stream.fromPubSub(holder.resources.losses),
    ready: holder.until(() => reader.isReady),
    isReady: Effect.sync(() => reader.isReady)
  }
})
