/** Watches keys in PostgreSQL, with one query for all of a node's keys. `LISTEN` would fail behind a transaction pooler. */
import * as Effect from "effect/Effect"
import * as Rows from "../database/Rows.ts"
import type { Refusal, Subscription } from "../engine/Engine.ts"
import * as Gate from "../engine/Gate.ts"
import * as Paths from "../Paths.ts"
import type { Query } from "./Connections.ts"
import * as Reads from "./Reads.ts"

/** Runs a job on a connection, and retries it. */
export type Use = <A>(job: (query: Query) => Reads.Outcome<A>) => Effect.Effect<A, Refusal>

const minRestMs = 100
/** Many keys must not keep the database busy for more than a tenth of the time. */
const restFactor = 9

export const make = (use: Use, pass: string, now: () => number): Subscription => {
  /** The sequence number that each path had when it was read. It is undefined if there was no row. */
  const seen = new Map<string, number | undefined>()
  let dueAt = 0

  const poll = Effect.fnUntraced(function*(query: Query) {
    const began = now()
    const found = yield* query<{ readonly path: Buffer; readonly sequence: string }>(
      "SELECT path, sequence FROM shoal_kv WHERE path = ANY($1)",
      [...seen.keys()].map((path) => Buffer.from(path))
    )
    dueAt = now() + Math.max(minRestMs, restFactor * (now() - began))

    const current = new Map(found.map(({ path, sequence }) => [path.toString(), Number(sequence)]))
    return [...seen.keys()].filter((path) => current.get(path) !== seen.get(path))
  })

  return {
    read: (reads, forgotten) => {
      const isNew = seen.size === 0
      const paths = reads.map(({ key, namespace }) => Paths.of(namespace, key))
      return use(Effect.fnUntraced(function*(query) {
        const { now: at, rows } = yield* Reads.admit(query, pass, paths)
        for (const path of forgotten) seen.delete(path)
        for (const path of [Gate.path, ...paths]) seen.set(path, rows.get(path)?.sequence)

        const changed = now() < dueAt ? [] : yield* poll(query)
        return { isNew, changed, now: at, results: paths.map((path) => Rows.toResult(rows.get(path), at)) }
      }))
    },
    // Before the first read, the gate stands for all keys.
    changes: Effect.suspend(() =>
      seen.size === 0 ? Effect.succeed([Gate.path]) : Effect.delay(use(poll), Math.max(0, dueAt - now()))
    )
  }
}
