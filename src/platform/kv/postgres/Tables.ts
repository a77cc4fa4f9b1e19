/** The key-value store's tables in PostgreSQL. Paths are bytes, so they depend on no encoding or collation. */
import * as Effect from "effect/Effect"
import * as Gate from "../engine/Gate.ts"
import type { Row } from "../KvSchemas.ts"
import type { DatabaseError, Query } from "./Connections.ts"

export const format = 1
/** Stamps the versions of keys. */
export const writer = "pg"

export const schema = `
  CREATE TABLE IF NOT EXISTS shoal_kv (
    path bytea PRIMARY KEY, sequence bigint NOT NULL, expires_at float8, size integer NOT NULL, blob text,
    metadata bytea, value bytea NOT NULL
  );
  CREATE INDEX IF NOT EXISTS shoal_kv_expiring ON shoal_kv (expires_at) WHERE expires_at IS NOT NULL;
  CREATE TABLE IF NOT EXISTS shoal_kv_parts (
    blob text, part integer, unused_since timestamptz, data bytea NOT NULL, PRIMARY KEY (blob, part)
  );
  CREATE INDEX IF NOT EXISTS shoal_kv_unused ON shoal_kv_parts (unused_since) WHERE unused_since IS NOT NULL;
  CREATE TABLE IF NOT EXISTS shoal_kv_usage (namespace text PRIMARY KEY, keys bigint NOT NULL, bytes bigint NOT NULL);
  CREATE TABLE IF NOT EXISTS shoal_kv_state (format integer PRIMARY KEY, sequence bigint NOT NULL);
  INSERT INTO shoal_kv_state SELECT ${format}, 0 WHERE NOT EXISTS (SELECT FROM shoal_kv_state)`

/** A standby has the same IDs, but a restored dump does not. */
export const selectIdentity = `SELECT concat_ws('.', d.oid, t.oid, t.xmin) AS identity FROM pg_database d, pg_type t
  WHERE datname = current_database() AND typrelid = 'shoal_kv'::regclass`

export const header = "path, sequence, expires_at, size, blob, metadata"

export interface Stored {
  readonly path: Buffer
  readonly sequence: string
  readonly expires_at: number | null
  readonly size: number
  readonly blob: string | null
  readonly metadata: Buffer | null
  readonly value?: Buffer
}

/** PostgreSQL has checksums of its own. */
export const toRow = ({ blob, expires_at, metadata, path, sequence, size, value }: Stored): Row => ({
  path: path.toString(),
  writer,
  sequence: Number(sequence),
  expiresAt: expires_at,
  size,
  blob,
  digest: 0,
  checksum: 0,
  metadata: metadata?.toString() ?? null,
  // The driver's buffers share their memory with other rows.
  value: new Uint8Array(value ?? [])
})

export interface Selection {
  readonly rows: ReadonlyMap<string, Row>
  readonly gate: Gate.Gate
  /** The database's time, in Unix milliseconds. */
  readonly now: number
}

/** Reads some rows and the gate, as they were at one moment. */
export const select = Effect.fnUntraced(
  function*(query: Query, paths: ReadonlyArray<string>): Effect.fn.Return<Selection, DatabaseError> {
    const found = yield* query<Stored & { readonly now: number }>(
      `SELECT *, floor(date_part('epoch', statement_timestamp()) * 1000) AS now FROM shoal_kv WHERE path = ANY($1)`,
      [Gate.path, ...paths].map((path) => Buffer.from(path))
    )
    const rows = new Map(found.map(toRow).map((row) => [row.path, row]))
    return { rows, gate: Gate.decode(rows.get(Gate.path)), now: found[0]?.now ?? 0 }
  }
)
