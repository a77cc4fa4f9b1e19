/** Positions the fish in the cluster diagram: the master first, then replicas, then workers. Failed nodes sink to
 * the bottom. PURE. */
import type * as Schemas from "../api/Schemas.ts"

type Member = Pick<Schemas.Member, "id" | "role" | "status">

export interface Fish {
  readonly id: string
  /** Position as a fraction of the width and height, measured from the top left. */
  readonly x: number
  readonly y: number
  /** Size relative to a fish in a small cluster. */
  readonly scale: number
  /** Available space as a fraction of the diagram's width. */
  readonly room: number
}

/** Maximum number of fish per column. */
const maxPerColumn = 5
const ranks = { master: 0, replica: 1, worker: 2 }
const rankOf = ({ role }: Member): number => role === null ? 3 : ranks[role]

/** Derives a number between -0.5 and 0.5 from the node name. The number offsets the node's fish slightly. */
const jitter = (id: string, salt: number): number => {
  let hash = salt
  for (let at = 0; at < id.length; at++) hash = (hash * 31 + id.charCodeAt(at)) % 9973
  return hash / 9973 - 0.5
}

const ground = (failed: ReadonlyArray<Member>): ReadonlyArray<Fish> => {
  const room = Math.min(0.16, 0.9 / Math.max(1, failed.length))
  return failed.map(({ id }, at) => ({ id, room, scale: 0.7, x: room * (at + 0.6), y: 0.9 }))
}

/** Lays out all members except those that have left. */
export const of = (members: ReadonlyArray<Member>): ReadonlyArray<Fish> => {
  const failed = members.filter(({ status }) => status === "dead")
  const swimming = members.filter(({ status }) => status === "alive" || status === "suspect")
    .toSorted((a, b) => rankOf(a) - rankOf(b) || (a.id < b.id ? -1 : 1))
  const columns: Array<Array<Member>> = []
  for (const member of swimming) {
    const last = columns.at(-1)
    if (last === undefined || last.length >= Math.min(columns.length, maxPerColumn)) columns.push([member])
    else last.push(member)
  }
  const width = Math.min(0.24, 0.86 / Math.max(1, columns.length))
  const scale = Math.min(1, 0.35 + width * 3.2)
  const fish = columns.flatMap((column, behind) =>
    column.map(({ id }, at) => ({
      id,
      room: width,
      scale,
      x: 0.5 + width * ((columns.length - 1) / 2 - behind) + jitter(id, 7) * width * 0.22,
      y: 0.5 + (at - (column.length - 1) / 2) * (column.length < 3 ? 0.36 : 0.92 / column.length) + jitter(id, 3) * 0.05
    }))
  )
  return [...fish, ...ground(failed)]
}
