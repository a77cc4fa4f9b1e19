/** Lets a transaction that keeps losing reserve its keys for one more attempt. PURE.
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
  /** The checksums of the keys. A collision only delays a commit. */
  readonly keys: ReadonlyArray<number>
}

export const pathOf = (namespace: string): string => Paths.of(Paths.receipts, `claim ${namespace}`)

export const read = (row: Row | undefined, now: number): Claim | undefined =>
  row !== undefined && Rows.isLive(row, now) ? JSON.parse(new TextDecoder().decode(row.value)) as Claim : undefined

export const make = ({ checks }: Commit, { id, ms }: NonNullable<Commit["claim"]>, now: number): Rows.Content => {
  const claim: Claim = { id, keys: checks.map(({ key }) => crc32(key)) }
  return { value: new TextEncoder().encode(JSON.stringify(claim)), expiresAt: now + Math.ceil(ms) }
}

export const blocks = ({ id, keys }: Claim, { claim, writes }: Commit): boolean => {
  const claimed = new Set(keys)
  return id !== claim?.id && writes.some(({ key }) => claimed.has(crc32(key)))
}
