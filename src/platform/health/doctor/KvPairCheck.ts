/** Names the node that a key-value store with two holders cannot do without. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { Catalog } from "../../catalog/Catalog.ts"
import * as Advice from "../../kv/Advice.ts"
import * as EngineRecord from "../../kv/engine/EngineRecord.ts"
import * as Layout from "../../kv/Layout.ts"
import * as Check from "./Check.ts"

export const examine: Effect.Effect<Check.Results, never, Catalog> = Effect.gen(function*() {
  const catalog = yield* Catalog
  const record = yield* catalog.value(EngineRecord.kind, EngineRecord.recordName)
  if (Option.exists(record, ({ engine }) => engine !== "embedded")) return []

  const node = Layout.indispensable(Option.getOrUndefined(yield* catalog.value(Layout.kind, Layout.recordName)))
  return node === undefined ? [] : [Check.pass("kv", Advice.ofPair(node))]
})
