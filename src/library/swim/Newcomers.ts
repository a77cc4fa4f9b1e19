/** Speeds up concurrent joins in small clusters. The seed announces new members to the whole cluster in batches, and
 * tells each new member about those that joined later. Disabled if `tellAll` is off or `settleInterval` is 0. PURE.
 *
 * Invariants: M5 (packets per interval are bounded). */
import * as Core from "./Core.ts"
import * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Outgoing from "./Outgoing.ts"
import type { NewcomersState } from "./state/NewcomersState.ts"

const limit = Outgoing.smallCluster
/** Milliseconds between batches. Each batch costs one packet per member. */
const batchInterval = 30

const isEnabled = ({ params, table }: Core.Core, most: number): boolean =>
  params.tellAll && params.settleInterval > 0 && table.active <= most

/** Whether seeds announce new members to the whole cluster. If they do, other members can skip eager forwarding of
 * joins. */
export const areIntroduced = (core: Core.Core): boolean => isEnabled(core, limit)

/** Whether this member announces the joins that it handles as a seed. A seed sees the cluster grow before its peers do.
 * With the same size limit as theirs, it would stop announcing while they still relied on it, so its limit is
 * higher. */
const introduces = (core: Core.Core): boolean => isEnabled(core, 2 * limit)

/** Queues the announcement of a new member. `before` is how many had been admitted when we sent that member our table. */
export const admit = (core: Core.Core, member: Message.State, before: number): void => {
  if (!introduces(core) || member.status !== "alive") return

  const { newcomers } = core
  const { address, bootId, id, incarnation, meta, startedAt } = member
  if (newcomers.recent.length >= limit) newcomers.recent.shift()
  newcomers.recent.push({ alive: { _tag: "Alive", id, bootId, startedAt, address, incarnation, meta }, before })
  newcomers.admitted++
  schedule(core)
}

const schedule = (core: Core.Core): void => {
  const { newcomers } = core
  if (newcomers.isScheduled) return

  newcomers.isScheduled = true
  Core.timer(core, Math.max(0, newcomers.sentAt + batchInterval - core.now), Core.Kind.newcomers)
}

/** The recent newcomers, except for the first `count` that were ever admitted. */
const admittedAfter = ({ admitted, recent }: NewcomersState, count: number): NewcomersState["recent"] =>
  recent.slice(Math.max(0, recent.length - (admitted - count)))

/** Announces the latest joins to all members, repeating the previous batch in case it was lost. */
export const introduce = (core: Core.Core): void => {
  const { newcomers, table } = core
  const batch = admittedAfter(newcomers, newcomers.repeated)

  newcomers.isScheduled = false
  newcomers.repeated = newcomers.announced
  newcomers.announced = newcomers.admitted
  newcomers.sentAt = core.now
  if (newcomers.repeated < newcomers.admitted) schedule(core)

  if (!introduces(core)) return
  Members.forEach(table, (row) => {
    if (!Members.isActive(table, row)) return

    // A member that is itself in the batch needs every join that its copy of our table lacks.
    const { address } = Members.identity(table, row)
    const own = batch.find(({ alive }) => Member.sameAddress(alive.address, address))
    const news = own === undefined ? batch : admittedAfter(newcomers, own.before).filter((other) => other !== own)
    Outgoing.sendOnly(core, address, news.map(({ alive }) => alive))
  })
}
