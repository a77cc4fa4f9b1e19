/** The steps of a deploy that concern SQL databases, and the admin API's way to reach them. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Manifest from "../../contract/Manifest.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as SqlLink from "../../contract/protocol/SqlLink.ts"
import * as WorkerdLink from "../../contract/protocol/WorkerdLink.ts"
import type * as Plans from "../../sdk/sql/Plans.ts"
import * as AdminError from "../api/AdminError.ts"
import * as ProgressStream from "../api/ProgressStream.ts"
import { Catalog, type Deployment } from "../catalog/Catalog.ts"
import { Kv } from "../kv/Kv.ts"
import { LocalGateway } from "../placement/LocalGateway.ts"
import * as VolumePeers from "../volumes/VolumePeers.ts"
import * as DeployEnvironment from "./DeployEnvironment.ts"

const Plan = Schema.Struct({
  table: Schema.String,
  migrations: Schema.Array(Schema.Struct({ name: Schema.String, statements: Schema.Array(Schema.String) })),
  marked: Schema.optionalKey(Schema.Int),
  isForced: Schema.optionalKey(Schema.Boolean)
})
const decodePlans = Schema.decodeEffect(Schema.fromJsonString(Schema.Record(Schema.String, Plan)))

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

/** Applies the migrations that a version's databases lack. */
export const migrate = Effect.fnUntraced(function*(manifest: Manifest.Manifest) {
  const plans = new Map(Object.entries(yield* readPlans(manifest)))
  for (const [binding, namespace] of KvNames.databasesOf(manifest)) {
    const plan = plans.get(binding)
    if (plan === undefined) continue

    const { hasCopy, migrations } = yield* Effect.mapError(
      send<SqlLink.Changed>({ namespace, kind: "migrate", body: toBody(plan) }),
      ({ component, detail, reason, retryable, status }) =>
        new AdminError.AdminError({
          component,
          reason,
          retryable,
          status,
          detail: `cannot migrate ${namespace}: ${detail}`
        })
    )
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

const describeRename = (name: string, from: string, [binding, to]: readonly [string, string]): string => {
  const value = from.includes("/") ? KvNames.toFormer(from) : from
  return `the empty database ${to} would take the place of ${from}. To keep using that, set ` +
    `"sql": { "${binding}": "${value.replace("sql.", "")}" }. To move its data, run \`shoal stop ${name}\`, ` +
    `\`shoal sql export ${from} data.db\` and \`shoal sql import ${to} data.db\`, deploy, and run \`shoal start ${name}\``
}

const describeVolume = (name: string, [binding, namespace]: readonly [string, string]): string =>
  `${namespace} would start empty, and leave the D1 data in the volume of ${name} behind. To move it, run ` +
  `\`shoal stop ${name}\`, \`shoal sql export ${name} data.sql --database ${binding}\` and ` +
  `\`shoal sql import ${namespace} data.sql\`, deploy with --detach-volume ${WorkerdLink.dataPath}, and run ` +
  `\`shoal start ${name}\``

/** Rejects a database that workerd could not use, or that would start empty in the place of one that has data. */
export const validate = Effect.fnUntraced(function*(
  request: Omit<Deployment, "bundle"> & { readonly startEmpty?: boolean; readonly owner?: object | undefined }
) {
  const { name, options, owner, startEmpty = false } = request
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
  // A project's deploy checks the renames of all its functions together.
  const dropped = owner === undefined ? before.filter((each) => !databases.some(([, kept]) => kept === each)) : []
  const hasVolume = added.length > 0 && (yield* VolumePeers.find(name))?.paths.includes(WorkerdLink.dataPath) === true
  if (!hasVolume && (added.length === 0 || dropped.length === 0)) return

  const filled = yield* listFilled
  const empty = added.find(([, namespace]) => !filled.has(namespace))
  const former = dropped.find((namespace) => filled.has(namespace))
  if (empty === undefined || (former === undefined && !hasVolume)) return
  const problem = former === undefined ? describeVolume(name, empty) : describeRename(name, former, empty)
  return yield* AdminError.of("data-left-behind", `${problem}. To go on without the data, add --start-empty`)
})
