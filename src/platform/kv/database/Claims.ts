/** Lets a transaction that keeps losing reserve its keys for one more attempt.
 *
 * An attempt from a distant node takes longer than one from beside the primary, so on a busy key it would never win. A
 * claim turns away the other commits that write its keys, until its owner has tried again or it has expired. It affects
 * no result, so losing one is harmless. Each namespace has at most one, stored like a receipt, which both engines keep. */
import { crc32 } from "node:zlib"
import type { Commit, Row } from "../KvSchemas.ts"
import * as Paths from "../Paths.ts"
import * as Rows from "./Rows.ts"

export interface Claim {
  readonly id: string
  /** When its transaction began, in the store's time. */
  readonly since: number
  /** The checksums of the keys. A collision only delays a commit. */
  readonly keys: ReadonlyArray<number>
}

export const pathOf = (namespace: string): string => Paths.of(Paths.receipts, `claim ${namespace}`)

export const read = (row: Row | undefined, now: number): Claim | undefined =>
  row !== undefined && Rows.isLive(row, now) ? JSON.parse(new TextDecoder().decode(row.value)) as Claim : undefined

export const make = (
  { checks }: Commit,
  { ageMs, id, ms }: NonNullable<Commit["claim"]>,
  now: number
): Rows.Content => {
  const claim: Claim = { id, since: now - ageMs, keys: checks.map(({ key }) => crc32(key)) }
  return { value: new TextEncoder().encode(JSON.stringify(claim)), expiresAt: now + Math.ceil(ms) }
}

/** The oldest transaction goes first. If claims went to whichever asked first, some would lose that race indefinitely. */
export const yields = ({ id, since }: Claim, { claim }: Commit, now: number): boolean =>
  claim !== undefined && claim.id !== id && now - claim.ageMs < since

export const blocks = ({ id, keys }: Claim, { claim, writes }: Commit): boolean => {
  const claimed = new Set(keys)
  return id !== claim?.id && writes.some(({ key }) => claimed.has(crc32(key)))
}
