/** Restores a SQL database from its keys in a backup. Writing them one by one would mix two histories, so the database
 * is assembled and verified here, and then replaces the cluster's in one commit. */
import * as Effect from "effect/Effect"
import { abridge } from "../../os/text/Phrase.ts"
import type { Entry } from "../../sdk/kv/BulkJson.ts"
import type * as KvUpload from "../client/KvUpload.ts"
import * as SqlFile from "../sql/SqlFile.ts"
import * as SqlTransfer from "../sql/SqlTransfer.ts"

interface Target extends KvUpload.Target {
  /** Newer code that is kept needs its migrations before the database serves, and code that is replaced does not. */
  readonly code: "kept" | "replaced" | "unknown"
  readonly dryRun: boolean
}

interface Report {
  readonly counts: KvUpload.Counts
  readonly warn: (message: string) => void
}

/** Has the shape of `KvUpload.make`. A database that has rows is kept whole, unless it is to be overwritten. */
export const make = Effect.fnUntraced(
  function*(server: URL, { code, dryRun, namespace, overwrite }: Target, { counts, warn }: Report) {
    const subject = `cannot restore ${namespace}`
    const directory = yield* SqlFile.makeScratch
    const assembly = yield* SqlFile.attempt(subject, () => new SqlFile.Assembly(directory))
    let keys = 0

    const flush = Effect.gen(function*() {
      const file = yield* SqlFile.attempt(subject, () => assembly.finish("latest"))
      yield* SqlFile.attempt(subject, () => SqlFile.normalize(file))
      const choices = { overwrite, dryRun, onPending: code === "kept" ? "run" : "skip" } as const
      const { migrations, pending } = yield* SqlTransfer.replace({ server, namespace }, file, choices)
      counts.written = keys
      if (migrations.length > 0) warn(`applied ${abridge(migrations, 5)} to the restored ${namespace}`)
      if (pending.length === 0 || code === "replaced") return
      warn(`${namespace} lacks ${abridge(pending, 5)}. If its code needs them, run \`shoal sql migrate ${namespace}\``)
    }).pipe(
      Effect.catchIf(({ answer }) => answer?.["reason"] === "not-empty", () => Effect.sync(() => counts.kept = keys)),
      Effect.asVoid
    )
    return {
      add: (entries: Iterable<Entry>) => SqlFile.attempt(subject, () => void (keys += assembly.add(entries))),
      flush
    }
  }
)
