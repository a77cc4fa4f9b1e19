/** The steps of a deploy that concern SQL databases, and the admin API's way to reach them. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Manifest from "../../contract/Manifest.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as SqlLink from "../../contract/protocol/SqlLink.ts"
import * as WorkerdLink from "../../contract/protocol/WorkerdLink.ts"
import * as Plans from "../../sdk/sql/Plans.ts"
import * as AdminError from "../api/AdminError.ts"
import * as ProgressStream from "../api/ProgressStream.ts"
import * as SqlSchemas from "../api/SqlSchemas.ts"
import { Catalog, type Deployment } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import { Kv } from "../kv/Kv.ts"
import { LocalGateway } from "../placement/LocalGateway.ts"
import * as VolumePeers from "../volumes/VolumePeers.ts"
import * as DeployEnvironment from "./DeployEnvironment.ts"

const decodePlans = Schema.decodeEffect(Schema.fromJsonString(Schema.Record(Schema.String, SqlSchemas.Plan)))

const toError = ({ message, reason }: SqlLink.Failure): AdminError.AdminError => {
  if (reason === "full") return AdminError.of("full", message)
  return AdminError.of(reason === "overloaded" ? "unavailable" : "sql-failed", message)
}

/** Returns the result of a request, which the caller declares. */
export const send = Effect.fnUntraced(function*<A>(request: SqlLink.Request) {
  const reply = yield* (yield* LocalGateway).sql(request)
  if (reply._tag === "Failure") return yield* toError(reply)

  const outcome: SqlLink.Outcome<A> = JSON.parse(new TextDecoder().decode(reply.value))
  if ("result" in outcome) return outcome.result
  return yield* AdminError.of(outcome.error.endsWith(SqlLink.notEmpty) ? "not-empty" : "sql-failed", outcome.error)
})

export const toBody = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value))

/** Returns the migrations of a version, by binding. */
export const readPlans = Effect.fnUntraced(function*(
  manifest: Manifest.Manifest
): Effect.fn.Return<Plans.Plans, AdminError.AdminError, Catalog> {
  if (KvNames.databasesOf(manifest).length === 0) return {}
  const subject = `cannot read the migrations of ${manifest.name}`
  const text = yield* Effect.mapError(
    (yield* Catalog).readFile(manifest, SqlLink.plansFile),
    ({ detail }) => AdminError.unavailable(`${subject}: ${detail}`)
  )
  return yield* Effect.mapError(decodePlans(text ?? "{}"), () => AdminError.badRequest(`${subject}: they are invalid`))
})

/** Returns the migrations that the other functions' live versions have for a database. */
const listSources = Effect.fnUntraced(function*(namespace: string, except: string) {
  const versions = (yield* (yield* Catalog).list).flatMap((record) => CatalogState.liveOf(record) ?? [])
  const sources: Array<Plans.Source> = []
  for (const live of versions) {
    if (live.name === except || !KvNames.namespacesOf(live).includes(namespace)) continue
    sources.push(...Plans.sourcesOf(live, yield* readPlans(live)).filter((each) => each.namespace === namespace))
  }
  return sources
})

/** Sends one function's migrations to their database. */
export const sendPlan = Effect.fnUntraced(function*(source: Plans.Source) {
  const { name, namespace } = source
  // The other functions only improve an error, so one whose code is lost must not stop the deploy.
  const others = yield* Effect.orElseSucceed(listSources(namespace, name), () => [])
  return yield* Effect.mapError(
    send<SqlLink.Changed>({ namespace, kind: "migrate", body: toBody(Plans.markClashes(source, others)) }),
    ({ component, detail, reason, retryable, status }) =>
      new AdminError.AdminError({
        component,
        reason,
        retryable,
        status,
        detail: `cannot migrate ${namespace}: ${detail}`
      })
  )
})

/** Applies the migrations that a version's databases lack. */
export const migrate = Effect.fnUntraced(function*(manifest: Manifest.Manifest) {
  for (const source of Plans.sourcesOf(manifest, yield* readPlans(manifest))) {
    const { namespace } = source
    const { hasCopy, migrations } = yield* sendPlan(source)
    for (const name of migrations) yield* ProgressStream.step(`applied the migration ${name} to ${namespace}`)
    if (hasCopy) {
      yield* ProgressStream.step(`\`shoal sql export ${namespace} FILE --previous\` has the data from before`)
    }
  }
})

/** workerd keeps D1 in the volume, so it would serve without the rows of the live version's databases. */
const checkMoveToWorkerd = Effect.fnUntraced(function*(name: string) {
  const live = yield* DeployEnvironment.findPrevious({ name })
  const [[binding, namespace] = []] = live === undefined ? [] : KvNames.databasesOf(live)
  if (namespace === undefined) return
  return yield* AdminError.of(
    "data-left-behind",
    `on workerd, ${name} cannot use ${namespace}, and would leave its data behind. To move it, run ` +
      `\`shoal stop ${name}\` and \`shoal sql export ${namespace} data.sql\`, deploy with --start-empty, and run ` +
      `\`shoal start ${name}\` and \`shoal sql import ${name} data.sql --database ${binding} --overwrite\`. ` +
      "The import replaces any rows that are written before it"
  )
})

/** Returns the namespaces that have data. */
export const listFilled: Effect.Effect<ReadonlySet<string>, AdminError.AdminError, Kv> = Kv.use(({ namespaces }) =>
  Effect.mapBoth(namespaces, {
    onFailure: ({ message }) => AdminError.unavailable(message),
    onSuccess: (all) => new Set(all.filter(({ keys }) => keys > 0).map(({ namespace }) => namespace))
  })
)

const describeVolume = (name: string, [binding, namespace]: readonly [string, string]): string =>
  `${namespace} would start empty, and leave the D1 data in the volume of ${name} behind. To move it, run ` +
  `\`shoal stop ${name}\`, \`shoal sql export ${name} data.sql --database ${binding}\` and ` +
  `\`shoal sql import ${namespace} data.sql\`, deploy with --detach-volume ${WorkerdLink.dataPath}, and run ` +
  `\`shoal start ${name}\``

/** Rejects a database that workerd could not use, or that would start empty in the place of its D1 data. */
export const validate = Effect.fnUntraced(function*(request: Omit<Deployment, "bundle">) {
  const { name, options, startEmpty = false } = request
  const databases = KvNames.databasesOf(request)
  if (options?.workerd !== undefined && !startEmpty) yield* checkMoveToWorkerd(name)
  if (databases.length > 0 && options?.workerd !== undefined) {
    return yield* AdminError.badRequest(
      `a Worker on workerd declares its databases to Wrangler: remove "sql" or "workerd"`
    )
  }
  if (databases.length === 0 || startEmpty) return

  const live = yield* DeployEnvironment.findPrevious({ name })
  const before = live === undefined ? [] : KvNames.databasesOf(live).map(([, namespace]) => namespace)
  const added = databases.filter(([, namespace]) => !before.includes(namespace))
  const hasVolume = added.length > 0 && (yield* VolumePeers.find(name))?.paths.includes(WorkerdLink.dataPath) === true
  if (!hasVolume) return

  const filled = yield* listFilled
  const empty = added.find(([, namespace]) => !filled.has(namespace))
  if (empty === undefined) return
  const problem = describeVolume(name, empty)
  return yield* AdminError.of("data-left-behind", `${problem}. To go on without the data, add --start-empty`)
})
