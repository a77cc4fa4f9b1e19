/** The parts of a dry run that ask a cluster. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as SqlSchemas from "../../platform/api/SqlSchemas.ts"
import * as Plans from "../../sdk/sql/Plans.ts"
import * as AdminClient from "../client/AdminClient.ts"
import { Session } from "../Session.ts"
import type { Bundle } from "./DeployBundle.ts"
import * as DeployReport from "./DeployReport.ts"

interface Pending {
  readonly database: string
  readonly migration: string
}

/** A dry run needs no cluster, unless the user has chosen one. */
export const findCluster = Effect.fnUntraced(function*(server: URL, flags: { readonly server?: string | undefined }) {
  if (flags.server !== undefined || (yield* Session).env["SHOAL_SERVER"]) return server
  const result = yield* Effect.result(AdminClient.perform(server, "GET /system/projects", {}))
  return Result.isFailure(result) && result.failure.reason === "unreachable" ? undefined : server
})

/** Lists the migrations that a deploy would apply. Fails if it would stop before it ran them, as at an edited file. */
export const listMigrations = Effect.fnUntraced(function*(server: URL | undefined, bundle: Bundle, isQuiet: boolean) {
  const all: Array<Pending> = []
  for (const { name, namespace: database, plan } of Plans.sourcesOf(bundle, bundle.plans ?? {})) {
    const unchecked = (cause: string) =>
      Effect.as(DeployReport.warn(`the migrations of ${database} were not checked: ${cause}`), { pending: [] })
    const { pending } = server === undefined
      ? yield* unchecked("no cluster is chosen, and no local node runs")
      : yield* AdminClient.call(server, "POST /system/sql/plan", {
        query: { namespace: database },
        payload: { name, plan },
        reads: SqlSchemas.Changed,
        timeout: "2 minutes"
      }).pipe(
        // A token for a project may deploy its databases, but not open them.
        Effect.catchIf(({ answer }) => answer?.["reason"] === "out-of-scope", ({ message }) => unchecked(message))
      )
    all.push(...pending.map((migration) => ({ database, migration })))
  }

  const lines = all.map(({ database, migration }) => `would apply the migration ${migration} to ${database}\n`)
  if (!isQuiet) yield* (yield* Session).print(lines.join(""))
  return all
})
