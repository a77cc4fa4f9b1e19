/** Speeds up concurrent joins in small clusters. The seed announces new members to the whole cluster in batches, and
 * tells each new member about those that joined later. Disabled if `tellAll` is off or `settleInterval` is 0. PURE.
 *
 * Invariants: M5 (packets per interval are bounded). */
import * as Core from "./Core.ts"
import * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Outgoing from "./Outgoing.ts"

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

/** Queues the announcement of a new member. `before` is the value of `core.letIn` at the time we sent that member our
 * table. */
export const admit = (core: Core.Core, member: Message.State, before: number): void => {
  if (!introduces(core) || member.status !== "alive") return
  const { address, bootId, id, incarnation, meta, startedAt } = member
  if (core.newcomers.length >= limit) core.newcomers.shift()
  core.newcomers.push({ alive: { _tag: "Alive", id, bootId, startedAt, address, incarnation, meta }, before })
  core.letIn++
  schedule(core)
}

const schedule = (core: Core.Core): void => {
  if (core.introducing) return
  core.introducing = true
  Core.timer(core, Math.max(0, core.introducedAt + batchInterval - core.now), Core.Kind.newcomers)
}

/** Announces the latest joins to all members, repeating the previous batch in case it was lost. */
export const introduce = (core: Core.Core): void => {
  const { newcomers } = core
  const since = (count: number) => newcomers.slice(Math.max(0, newcomers.length - core.letIn + count))
  const last = since(core.introducedTwice)
  core.introducing = false
  core.introducedTwice = core.introduced
  core.introduced = core.letIn
  core.introducedAt = core.now
  if (core.introducedTwice < core.letIn) schedule(core)
  if (!introduces(core)) return
  Members.forEach(core.table, (row) => {
    if (!Members.isActive(core.table, row)) return
    const { address } = Members.identity(core.table, row)
    const own = last.find(({ alive }) => Member.sameAddress(alive.address, address))
    const news = own === undefined ? last : since(own.before).filter((one) => one !== own)
    Outgoing.sendOnly(core, address, news.map(({ alive }) => alive))
  })
}
