/** Reads keys, listings and snapshots from PostgreSQL. */
import * as Effect from "effect/Effect"
import * as KvLink from "../../../contract/protocol/KvLink.ts"
import * as Listing from "../database/Listing.ts"
import * as Rows from "../database/Rows.ts"
import { closed } from "../engine/Engine.ts"
import * as Gate from "../engine/Gate.ts"
import type { Payload } from "../KvRpc.ts"
import type { Result, ScanPage, Usage } from "../KvSchemas.ts"
import * as Paths from "../Paths.ts"
import type { DatabaseError, Query } from "./Connections.ts"
import * as Tables from "./Tables.ts"
import { sumOf } from "./Usage.ts"

export type Outcome<A> = Effect.Effect<A, DatabaseError | typeof closed>

interface Range {
  readonly prefix: string
  readonly after: string
  readonly now: number
}

const scanRows = 1000
const inRange = `FROM shoal_kv WHERE path >= $1 AND path < $2 AND path > $3 AND (expires_at IS NULL OR expires_at > $4)
  ORDER BY path LIMIT $5`

const valuesOf = ({ after, now, prefix }: Range): ReadonlyArray<unknown> => {
  const first = Buffer.from(prefix)
  return [first, Buffer.concat([first, Uint8Array.of(0xff)]), Buffer.from(after), now]
}

export const admit = (query: Query, pass: string, paths: ReadonlyArray<string> = []): Outcome<Tables.Selection> =>
  Effect.flatMap(
    Tables.select(query, paths),
    ({ gate, now, rows }) =>
      Gate.admits(gate, pass, "read") ? Effect.succeed({ gate, rows, now: Gate.clock(gate, now) }) : Effect.fail(closed)
  )

/** Values are loaded only for the rows that fit in the page. The first row that does not shows that there are more. */
const selectListing = ({ isReversed, withValues }: KvLink.List): string => {
  const order = isReversed === true ? "ORDER BY path DESC" : "ORDER BY path"
  const start = isReversed === true ? "(path < $3 OR $3 = '')" : "path > $3"
  const rows = `FROM shoal_kv WHERE path >= $1 AND path < $2 AND ${start} AND (expires_at IS NULL OR expires_at > $4)
    ${order} LIMIT $5`
  if (withValues !== true) return `SELECT ${Tables.header} ${rows}`

  const fits = `sum(size) OVER (${order}) - size <= ${KvLink.pageValueBytes}`
  return `SELECT ${Tables.header}, CASE WHEN ${fits} THEN value ELSE '' END AS value FROM (SELECT * ${rows}) AS a ${order}`
}

const list = (query: Query, listing: KvLink.List, now: number): Outcome<Result> => {
  const { after, limit, namespace, prefix } = listing
  const range = {
    now,
    prefix: Paths.of(namespace, prefix),
    after: after === undefined ? "" : Paths.of(namespace, after)
  }
  return Effect.map(query<Tables.Stored>(selectListing(listing), ...valuesOf(range), limit + 1), (found) => {
    const rows = Listing.fit(listing, found.map(Tables.toRow))
    const values = new Map(rows.map(({ path, value }) => [path, value]))
    const next = found.length > rows.length ? rows.at(-1)?.path : undefined
    return Listing.toPage(listing, rows, { next, valueOf: (path) => values.get(path) })
  })
}

export const read = (query: Query, { pass, reads }: Payload<"KvRead">): Outcome<ReadonlyArray<Result>> =>
  Effect.flatMap(
    admit(query, pass, reads.flatMap((each) => each._tag === "Get" ? Paths.of(each.namespace, each.key) : [])),
    ({ now, rows }) =>
      Effect.forEach(reads, (each) =>
        each._tag === "List"
          ? list(query, each, now)
          : Effect.succeed(Rows.toResult(rows.get(Paths.of(each.namespace, each.key)), now)))
  )

export const part = (query: Query, blob: string, index: number): Effect.Effect<Uint8Array | null, DatabaseError> =>
  Effect.map(
    query<{ readonly data: Buffer }>("SELECT data FROM shoal_kv_parts WHERE blob = $1 AND part = $2", blob, index),
    ([found]) => found?.data ?? null
  )

/** Skips from one namespace to the next in the data itself, so that wrong counts cannot hide one from a backup. It adds
 * those that have only receipts. */
const selectUsage = `WITH RECURSIVE found (name) AS (
    SELECT ''::bytea
    UNION ALL
    SELECT (
      SELECT substring(path FOR position(' ' IN path) - 1) FROM shoal_kv WHERE path >= name || '!'::bytea
      ORDER BY path LIMIT 1
    ) FROM found WHERE name IS NOT NULL
  )
  SELECT namespace, greatest(keys, fewest, 0)::float8 AS keys, greatest(bytes, 0)::float8 AS bytes
  FROM (SELECT encode(name, 'escape') AS namespace, 1 AS fewest FROM found WHERE name <> '') AS names
  FULL JOIN (${sumOf("FROM shoal_kv_usage")}) AS sums USING (namespace) WHERE fewest = 1 OR (keys = 0 AND bytes > 0)`

export const usage = (query: Query, pass: string): Outcome<ReadonlyArray<Usage>> =>
  Effect.andThen(
    admit(query, pass),
    query<Usage>(selectUsage)
  )

export const page = (query: Query, range: Range): Effect.Effect<ScanPage, DatabaseError> =>
  query<Tables.Stored>(
    `SELECT * FROM (SELECT *, sum(size) OVER (ORDER BY path) - size AS earlier FROM (SELECT * ${inRange}) AS a) AS b
      WHERE earlier <= ${Paths.pageBytes} ORDER BY path`,
    ...valuesOf(range),
    scanRows
  ).pipe(
    Effect.map((found) => ({ items: found.map(Tables.toRow).map(Rows.toItem), next: found.at(-1)?.path.toString() }))
  )
