/** Counts each namespace's keys and bytes in PostgreSQL. A batch adds to a row of its session, which is named like a
 * path, and the sweep folds those rows into the namespace's own. */
import * as Effect from "effect/Effect"
import { Tally } from "../database/Tally.ts"
import type { Row, Usage } from "../KvSchemas.ts"
import * as Paths from "../Paths.ts"
import type { DatabaseError, Query } from "./Connections.ts"

export const sumOf = (
  from: string
): string => `SELECT split_part(namespace, ' ', 1) AS namespace, sum(keys)::float8 AS keys, sum(bytes)::float8 AS bytes
  ${from} GROUP BY 1`

export const add = (select: string): string => `INSERT INTO shoal_kv_usage AS had ${select}
  ON CONFLICT (namespace) DO UPDATE SET keys = had.keys + excluded.keys, bytes = had.bytes + excluded.bytes`

export const fold = `WITH folded AS (DELETE FROM shoal_kv_usage WHERE namespace LIKE '% %' RETURNING *)
  ${add(sumOf("FROM folded"))};
  DELETE FROM shoal_kv_usage WHERE keys = 0 AND bytes = 0`

/** Reads the usage that a `Draft` needs to enforce the limits among its rows. */
export const forLimits = Effect.fnUntraced(
  function*(query: Query, rows: ReadonlyMap<string, Row>): Effect.fn.Return<Tally, DatabaseError> {
    const tally = new Tally()
    const limits = [...rows.values()].filter(({ path }) => Paths.namespaceOf(path) === Paths.limits)
    if (limits.length === 0) return tally

    const select = sumOf("FROM shoal_kv_usage WHERE split_part(namespace, ' ', 1) = ANY($1)")
    for (const usage of yield* query<Usage>(select, limits.map(({ path }) => Paths.keyOf(path)))) tally.add(usage)
    for (const limit of limits) tally.count(limit, 1)
    return tally
  }
)
