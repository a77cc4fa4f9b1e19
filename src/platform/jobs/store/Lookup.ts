/** Finds and changes a job, whichever nodes hold it. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { DiskHealth } from "./DiskHealth.ts"
import type { JobDisk } from "./JobDisk.ts"
import type { Handlers, JobPeers } from "./JobPeers.ts"
import * as JobRecord from "./JobRecord.ts"
import { JobStoreError } from "./JobStore.ts"
import type { Repair } from "./Repair.ts"
import type { Replicator } from "./Replicator.ts"
import { copies, type Roster } from "./Roster.ts"
import { unavailable } from "./StoreRules.ts"

type Record = JobRecord.JobRecord

export interface Options {
  readonly disk: JobDisk
  readonly peers: JobPeers
  readonly roster: Roster
  readonly replicator: Replicator
  readonly repair: Repair
  readonly health: DiskHealth
  /** See `Trust`. */
  readonly unheard: ReadonlySet<string>
  readonly onWaiting: (queue: string) => void
}

/** A held copy counts only if there is no other. */
export const newest = (records: ReadonlyArray<Record | undefined>): Record | undefined =>
  records.filter((record) => record !== undefined)
    .sort((a, b) => Number(JobRecord.isHeld(b)) - Number(JobRecord.isHeld(a)) || JobRecord.compare(a, b)).at(-1)

export const make = ({ disk, health, onWaiting, peers, repair, replicator, roster, unheard }: Options) => {
  const { self } = roster

  /** Queries all other nodes. Fails if too many nodes do not respond, because all copies of a job could then be on
   * those nodes. */
  const askAll = Effect.fnUntraced(function*<A>(use: <E>(handlers: Handlers<E>) => Effect.Effect<A, E>) {
    const others = roster.others()
    const silent = others.filter((id) => roster.troubleOf(id) === "silent")
    const asked = silent.length < copies ? others.filter((id) => !silent.includes(id)) : others
    const answers: Array<A> = []
    const ask = (id: string) => Effect.ignore(Effect.map(replicator.call(id, use), (answer) => answers.push(answer)))
    yield* Effect.forEach(asked, ask, { concurrency: 64, discard: true })
    const isBroken = roster.condition === "broken"
    if (isBroken && answers.length === 0) return yield* health.error()
    if (roster.others().length - answers.length + Number(isBroken) < copies) return answers
    return yield* unavailable("not enough nodes are responding; run `shoal doctor` and try again")
  })

  /** Returns the newest version of a job on any node. */
  const find = Effect.fnUntraced(function*(id: string, withElement: boolean) {
    const answers = yield* askAll((_) => _.JobFind({ ids: [id], withElement }))
    const own = roster.condition === "broken" ? undefined : yield* disk.run("find", { id, withElement })
    return newest([own, ...answers.map(([found]) => found?.record)])
  })

  /** Like `find`, but fails if the job may exist out of reach, because a caller takes its absence to mean that it will not
   * run. The last node of a cluster to stop has every job, and so may the other side of a partition. */
  const findOrRuleOut = Effect.fnUntraced(function*(id: string, withElement: boolean) {
    const record = yield* find(id, withElement)
    if (record !== undefined) return record

    const mayBeHidden = unheard.size > 0 || ((yield* peers.hasAbsent) && !(yield* peers.hasLease))
    if (!mayBeHidden) return undefined

    const names = unheard.size > 0 ? ` (${[...unheard].slice(0, 5).join(", ")})` : ""
    const message = `the job may be stored on nodes that are out of reach${names}; try again once they are back`
    return yield* new JobStoreError({ reason: "Unavailable", message, isOutOfReach: true })
  })

  /** A failed request reveals an unreachable node sooner than gossip does. */
  const isPartial = Effect.map(
    peers.hasAbsent,
    (hasAbsent) => hasAbsent || roster.all().some((id) => roster.mayBeCutOff(id))
  )

  const serveChange: Handlers["JobChange"] = Effect.fnUntraced(function*({ action, id }) {
    const result = yield* disk.run("change", { id, action, now: yield* Clock.currentTimeMillis })
    if (result === undefined) return null
    if (result.record.state === "waiting") onWaiting(result.record.queue)
    const { changed, record } = result
    const copies = yield* repair.secure(id)
    const isUnconfirmed = !record.holders.every((holder) => roster.isReached(holder))
    return { job: JobRecord.toJob(record), changed, copies, isUnconfirmed }
  })

  /** Asks a job's steward to apply an action to the job. */
  const change = ({ holders, id }: Record, action: "retry" | "cancel" | "none") => {
    const steward = roster.stewardOf(holders) ?? self
    return steward === self ? serveChange({ id, action }) : Effect.mapError(
      replicator.call(steward, (_) => _.JobChange({ id, action })),
      () => unavailable(`the job is stored on node ${steward}, which is not responding; try again`)
    )
  }

  const cancel = Effect.fnUntraced(function*(record: Record) {
    const result = yield* change(record, "cancel")
    if (result === null) return null

    // A holder that has missed the change does not run a dead or held job. But any unreachable node may have a live
    // copy, as a former holder or because it has accepted the same idempotency key.
    const isMissed = result.isUnconfirmed === true && record.state !== "dead" && !JobRecord.isHeld(record)
    return { ...result, isUnconfirmed: result.job.state === "cancelled" && (isMissed || (yield* isPartial)) }
  })

  /** Waits until the existing job is fully replicated before acknowledging a duplicate, because the original request
   * may have failed partway through replication. Returns undefined if the job's steward does not have it. */
  const acknowledge = (record: Record | undefined) =>
    record !== undefined && JobRecord.isPending(record)
      ? Effect.map(change(record, "none"), (secured) => secured === null ? undefined : { duplicate: true })
      : Effect.succeed({ duplicate: true })

  return { acknowledge, askAll, cancel, change, find, findOrRuleOut, isPartial, serveChange }
}

export type Lookup = ReturnType<typeof make>
