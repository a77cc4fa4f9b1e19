/** Notices nodes that stopped gracefully and have stayed away. A node that joins under a new name at about the same time
 * is taken for a replacement. PURE.
 *
 * Invariants: M5 (only the members of the view are tracked). */
import { machineOf } from "../../../contract/protocol/Twins.ts"
import type { MemberView } from "../../../library/cluster/state/ClusterView.ts"
import { isActive } from "../../../library/swim/Member.ts"
import * as Check from "./Check.ts"

const graceMs = 60_000
/** A replacement may start this long before the node that it replaces stops. */
const overlapMs = 10 * 60_000

export interface Absence {
  readonly id: string
  readonly bootId: number
  readonly since: number
}

export interface State {
  /** Each running machine's node. */
  readonly running: ReadonlyMap<string, MemberView> | undefined
  /** When the machines that have not replaced another yet joined. */
  readonly newcomers: ReadonlyArray<number>
  readonly absent: ReadonlyArray<Absence>
}

export const initial: State = { running: undefined, newcomers: [], absent: [] }

export const observe = (self: State, members: ReadonlyArray<MemberView>, now: number): State => {
  const nodes = members.filter(({ meta }) => meta !== undefined)
  // A node that has failed has a check of its own.
  const running = new Map(
    nodes.filter(({ status }) => status !== "left").sort((a, b) =>
      Number(isActive(a.status)) - Number(isActive(b.status))
    )
      .map((node) => [machineOf(node.id), node])
  )
  const { running: before = running } = self
  const known = new Set<string>(nodes.map(({ id }) => id))
  const stopped = before.values().filter(({ status }) => isActive(status)).map(({ bootId, id }) => ({
    id,
    bootId,
    since: now
  }))
  const absent = [...self.absent, ...stopped].filter(({ id }) => known.has(id) && !running.has(machineOf(id)))
  const returned = new Set(self.absent.map(({ id }) => machineOf(id)))
  const joined = [...running.keys()].filter((machine) => !before.has(machine) && !returned.has(machine))
  const newcomers = [...self.newcomers.filter((at) => now - at < overlapMs), ...joined.map(() => now)]
  const replaced = Math.min(absent.length, newcomers.length)
  return { running, newcomers: newcomers.slice(replaced), absent: absent.slice(replaced) }
}

/** `isExcused` accepts the nodes that were removed on purpose, or that another check covers. */
export const examine = (
  self: State,
  now: number,
  isExcused: (absence: Absence) => boolean
): ReadonlyArray<Check.Problem> =>
  self.absent.filter((each) => now - each.since >= graceMs && !isExcused(each)).map(({ id, since }) =>
    Check.warning(
      "members",
      id,
      `${id} stopped ${Math.round((now - since) / 60_000)} min ago, and has not returned`,
      `Start it again, or run \`shoal forget ${id}\` if that node is permanently gone.`
    )
  )
