/** Keeps a clone from deleting its original's backups before it can know that it is a clone. PURE.
 *
 * A clone looks like a restart until the original stores another backup. So whenever the process that took the last
 * backup is gone, the backups so far keep their retention until the original would have had its turn. Each hold ends
 * by itself, so frequent restarts cannot stop the pruning. */
import * as Schema from "effect/Schema"
import type { ClusterView } from "../../../library/cluster/state/ClusterView.ts"
import { Retention } from "../../api/OffsiteSchemas.ts"
import * as Kind from "../../catalog/Kind.ts"
import type { Lineage } from "../Lineage.ts"
import * as OffsiteRecord from "../OffsiteRecord.ts"

/** Until `endsAt`, `keep` applies to the backups up to the time `upTo`, as if only one had followed them. */
const Hold = Schema.Struct({ upTo: Schema.Finite, keep: Schema.Int, endsAt: Schema.Finite })
export type Hold = typeof Hold.Type

/** The process and the retention of the last backup, and the holds at that time. */
const State = Schema.Struct({
  ...Retention.fields,
  node: Schema.String,
  bootId: Schema.Finite,
  holds: Schema.Array(Hold)
})
export type State = typeof State.Type

export const kind = Kind.make({ name: "offsiteholds", schema: State })

/** A backup that starts this soon after a scheduled time shares that turn with the original. */
const sameTurnMs = 60_000
/** The time that the original has for its snapshots and its upload. */
const turnMs = 3 * 3_600_000
const maxWaitMs = 32 * 24 * 3_600_000
const maxHolds = 100

export interface Situation {
  readonly plan: Retention
  readonly lineage: Lineage
  readonly view: Pick<ClusterView, "members" | "self">
  readonly now: number
}

/** Returns a state without holds. */
export const released = ({ plan: { keep, schedule }, view }: Pick<Situation, "plan" | "view">): State => {
  const bootId = view.members.find(({ id }) => id === view.self)?.bootId ?? 0
  return { keep, schedule, node: view.self, bootId, holds: [] }
}

/** Returns the state for a backup that starts now. */
export const next = (last: State | undefined, { lineage, now, plan, view }: Situation): State => {
  // A later end was set by a wrong clock.
  const holds = last?.holds.filter(({ endsAt }) => now < endsAt && endsAt <= now + maxWaitMs + turnMs) ?? []
  const upTo = Math.max(lineage.inheritedUntil, ...Object.values(lineage.writers))
  if (upTo > 0 && (last === undefined || !OffsiteRecord.isAlive(last, view))) {
    const former = last ?? plan
    const turnAt = OffsiteRecord.nextAfter(former, Math.min(now, Math.max(upTo, now - sameTurnMs)))
    // Even with `--keep 1`, the original needs its backup until it has another.
    holds.push({ upTo, keep: Math.max(2, former.keep), endsAt: Math.min(turnAt + turnMs, now + maxWaitMs) })
  }
  return { ...released({ plan, view }), holds: holds.slice(0, maxHolds) }
}
