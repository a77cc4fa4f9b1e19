/** Decides whether enough seeds have responded to rule out an earlier cluster behind a partition. Without a disk,
 * its seeds are all that a member knows of it. While half of its seeds are running, no others find a majority. PURE. */
import type * as Core from "./Core.ts"
import * as Majority from "./Majority.ts"
import * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type { Contact, Seed } from "./state/JoinState.ts"

/** A seed that is `stopped` belongs to no cluster, so it counts for neither side. */
type Standing = "present" | "silent" | "stopped"

const leadsToSelf = ({ contacts }: Seed): boolean => contacts.some(({ outcome }) => outcome === "self")

const standingOf = (core: Core.Core, seed: Seed, listed: ReadonlyArray<Member.Address>): Standing => {
  const judge = ({ address, outcome }: Contact): Standing => {
    // A listed member counts among a lease's elders, even if it has failed.
    const isListed = listed.some((other) => Member.sameAddress(other, address))
    if (outcome === "peer" || outcome === "self" || isListed) return "present"
    // A firewall can refuse connections too. Only `minorityTimeout` tells this member to expect such an outage.
    return outcome === "refused" && core.now >= seed.outageEnd ? "stopped" : "silent"
  }
  const standings = seed.contacts.map(judge)
  const present = standings.filter((standing) => standing === "present").length
  const missing = standings.filter((standing) => standing === "silent").length
  if (present + missing === 0) return "stopped"

  // One machine often has an address of each IP version, of which only one works.
  return Majority.holds({ present, missing, winsTie: true }) ? "present" : "silent"
}

/** The seeds other than this member. */
export const others = (core: Core.Core): ReadonlyArray<Member.Address> =>
  core.joining.seeds.filter((seed) => !leadsToSelf(seed)).map(({ address }) => address)

/** The silent seeds, unless they are outnumbered. */
export const awaited = (core: Core.Core): ReadonlyArray<Member.Address> => {
  const { seeds } = core.joining
  const listed: Array<Member.Address> = []
  Members.forEach(core.table, (row) => listed.push(Members.identity(core.table, row).address))
  const { present = [], silent = [] } = Object.groupBy(seeds, (seed) => standingOf(core, seed, listed))

  // The list omits this member's own address, but not a name that leads to it.
  const isNamed = seeds.some(leadsToSelf)
  const own = core.joining.isSeed && !isNamed ? 1 : 0
  const isEnough = Majority.holds({ present: present.length + own, missing: silent.length, winsTie: false })
  return isEnough ? [] : silent.map(({ address }) => address)
}
