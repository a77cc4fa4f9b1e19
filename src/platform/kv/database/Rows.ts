/** Creates and verifies rows. A row keeps its checksums from the primary to every disk, so damage never spreads. */
import { crc32 } from "node:zlib"
import type * as KvLink from "../../../contract/protocol/KvLink.ts"
import type { Dot } from "../../../library/cluster/state/Version.ts"
import type { Blob, Item, Part, Result, Row } from "../KvSchemas.ts"
import * as Paths from "../Paths.ts"

export type Header = Omit<Row, "value">
export type Sized = Pick<Row, "path" | "size" | "metadata">

/** The file cannot be trusted, and must be set aside. */
export class Damage extends Error {}

export interface Content {
  readonly value: Uint8Array
  readonly blob?: Blob | undefined
  readonly metadata?: string | null | undefined
  readonly expiresAt?: number | null | undefined
}

const empty = new Uint8Array()
/** The approximate size of a row's other fields, and of its index entry. */
const overheadBytes = 64

const checksumOf = (row: Header): number =>
  crc32(
    `${row.path} ${row.writer} ${row.sequence} ${row.expiresAt} ${row.size} ${row.blob} ${row.metadata}`,
    row.digest
  )

/** Without content, the row is a tombstone. */
export const make = (path: string, { sequence, writer }: Dot, content?: Content): Row => {
  const value = content?.value ?? empty
  const row = {
    path,
    writer,
    sequence,
    expiresAt: content?.expiresAt ?? null,
    size: content === undefined ? null : content.blob?.size ?? value.length,
    blob: content?.blob?.id ?? null,
    digest: crc32(value),
    checksum: 0,
    metadata: content?.metadata ?? null,
    value
  }
  row.checksum = checksumOf(row)
  return row
}

export const isIntact = (row: Header | Row): boolean =>
  row.digest === row.digest >>> 0 && checksumOf(row) === row.checksum &&
  (!("value" in row) || (row.value instanceof Uint8Array && crc32(row.value) === row.digest))

export const verify = <A extends Header | Row>(row: A): A => {
  if (!isIntact(row)) throw new Damage("a row does not match its checksum")
  return row
}

/** Covers the part's identity, so that a damaged index cannot substitute another part. */
export const checksumOfPart = ({ blob, data, index }: Part): number => crc32(data, crc32(`${blob} ${index}`))

export const isLive = ({ expiresAt, size }: Header, now: number): boolean =>
  size !== null && (expiresAt === null || expiresAt > now)

export const versionOf = ({ sequence, writer }: Dot): string => `${writer}.${sequence}`

export const blobOf = ({ blob, size }: Header): Blob | undefined =>
  blob === null ? undefined : { id: blob, size: size ?? 0 }

/** The size that counts toward the store's limit. */
export const bytesOf = (row: Sized | undefined): number =>
  row === undefined || row.size === null
    ? 0
    : overheadBytes + row.size + Buffer.byteLength(row.path) + Buffer.byteLength(row.metadata ?? "")

const attributesOf = ({ expiresAt, metadata }: Header): KvLink.Attributes => ({
  metadata: metadata ?? undefined,
  expiresAt: expiresAt ?? undefined
})

export const toKey = (row: Header): KvLink.Page["keys"][number] => ({
  key: Paths.keyOf(row.path),
  ...attributesOf(row)
})

export const toItem = (row: Row): Item => ({ ...toKey(row), value: row.value, blob: blobOf(row) })

/** The result of reading a key. */
export const toResult = (row: Row | undefined, now: number): Result =>
  row === undefined || !isLive(row, now)
    ? { _tag: "Missing" }
    : { _tag: "Found", value: row.value, blob: blobOf(row), version: versionOf(row), ...attributesOf(row) }
