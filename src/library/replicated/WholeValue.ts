/** Copies a `layerState` from a member on 0.4.0, which sends only whole values. */
import * as Effect from "effect/Effect"
import type { PartUnavailable } from "../cluster/ClusterError.ts"
import * as FeatureLevel from "../cluster/state/FeatureLevel.ts"
import * as Version from "../cluster/state/Version.ts"
import type { Run } from "../swim/Member.ts"
import * as Entries from "./Entries.ts"
import { type Holder, wholeKey } from "./Holder.ts"

const timeout = "10 seconds"
const decoder = new TextDecoder()

/** Returns null if the member has no value, or has the one that `mark` names. */
export const fetch = (
  holder: Holder,
  from: Run,
  mark: string
): Effect.Effect<{ readonly mark: string; readonly bytes: Uint8Array } | null, PartUnavailable> => {
  const meta = holder.actor.peek(({ topology }) => topology.nodes.get(from.id)?.meta)
  return FeatureLevel.supports(meta, FeatureLevel.v2)
    ? holder.call(from, timeout, (client) => client.ClusterPart({ name: holder.name, mark }))
    : Effect.succeed(null)
}

/** Copies the value, unless this member's copy is newer. */
export const copy = Effect.fnUntraced(function*(holder: Holder, from: Run, epoch: number) {
  const { table } = holder
  const confirmedAt = holder.now()
  const found = yield* fetch(holder, from, Version.mark(table.held ?? Version.initial))
  const { held } = table
  const version = Version.fromMark(found?.mark ?? "", held, epoch)
  if (held !== undefined && Version.contains(held, version)) {
    table.apply({ version: held, confirmedAt, entries: [] })
    return holder.notify()
  }
  const entries = new Entries.Entries()
  const [writer, sequence] = version.writers[0] ?? ["", 0]
  if (found !== null) entries.put(Entries.make(wholeKey, decoder.decode(found.bytes), { writer, sequence }))
  holder.draft?.discard()
  holder.replace({ version: Version.merge(version, held ?? Version.initial), confirmedAt }, entries)
})
