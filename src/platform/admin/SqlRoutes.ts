/** The admin routes for SQL databases, loaded on first use. */
import * as Effect from "effect/Effect"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as SqlLink from "../../contract/protocol/SqlLink.ts"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import * as Plans from "../../sdk/sql/Plans.ts"
import * as AdminError from "../api/AdminError.ts"
import type { Query, RouteRequest } from "../api/AdminRouter.ts"
import type * as SqlSchemas from "../api/SqlSchemas.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as FeatureCheck from "../catalog/FeatureCheck.ts"
import { listFilled, readPlans, send, sendPlan, toBody } from "../deploy/SqlDeploy.ts"

const namespaceOf = Effect.fnUntraced(function*(query: Query<"namespace">) {
  const name = query.get("namespace") ?? ""
  if (!KvNames.isStore(name) || !KvNames.isDatabase(name)) {
    return yield* AdminError.badRequest("the database must be FUNCTION/sql.BINDING, or sql.NAME for a shared one")
  }
  yield* FeatureCheck.ensure(FeatureLevel.v10, "SQL")
  return name
})

const checkSize = (body: Uint8Array): Effect.Effect<Uint8Array, AdminError.AdminError> =>
  body.length <= SqlLink.maxRequestBytes
    ? Effect.succeed(body)
    : Effect.fail(AdminError.of("too-large", `the request exceeds ${SqlLink.maxRequestBytes / 2 ** 20} MiB: split it`))

/** Returns the migrations that the live versions have for a database. */
const findPlans = Effect.fnUntraced(function*(namespace: string, choices: Plans.Choices) {
  const catalog = yield* Catalog
  yield* catalog.refresh
  const found: Array<Plans.Plans> = []
  for (const live of (yield* catalog.list).flatMap((record) => CatalogState.liveOf(record) ?? [])) {
    const bindings = KvNames.databasesOf(live).filter(([, each]) => each === namespace).map(([binding]) => binding)
    const plans = Object.entries(bindings.length === 0 ? {} : yield* readPlans(live))
    found.push(Object.fromEntries(plans.filter(([binding]) => bindings.includes(binding))))
  }

  const unknown = choices.markApplied?.find((mark) =>
    found.every((plans) => Plans.findUnknown(plans, { markApplied: [mark] }) !== undefined)
  )
  if (unknown !== undefined) return yield* AdminError.badRequest(`no live version has the migration ${unknown}`)
  return found.flatMap((plans) => Object.values(Plans.choose(plans, choices)))
})

/** A mistyped name must not create a database. */
const checkExists = Effect.fnUntraced(function*(namespace: string) {
  const catalog = yield* Catalog
  yield* catalog.refresh
  const live = (yield* catalog.list).flatMap((record) => CatalogState.liveOf(record) ?? [])
  if (live.some((each) => KvNames.namespacesOf(each).includes(namespace)) || (yield* listFilled).has(namespace)) return
  return yield* AdminError.badRequest(`${namespace} has no data, and no live version uses it`)
})

export const query = Effect.fnUntraced(function*(request: RouteRequest<"sql.query">) {
  const { disconnected = Effect.never, payload, query } = request
  const namespace = yield* namespaceOf(query)
  yield* checkExists(namespace)
  const body = yield* checkSize(toBody(payload.statements.map((sql) => [sql])))
  const results = yield* Effect.raceFirst(
    send<ReadonlyArray<SqlLink.Rows>>({ namespace, kind: "command", body }),
    Effect.andThen(disconnected, Effect.interrupt)
  )
  return { results: results.map(({ changes, columns, rows }) => ({ columns, rows, changes })) }
})

export const migrate = Effect.fnUntraced(function*({ payload, query }: RouteRequest<"sql.migrate">) {
  const namespace = yield* namespaceOf(query)
  const changes = yield* Effect.forEach(
    yield* findPlans(namespace, payload),
    (plan) => send<SqlLink.Changed>({ namespace, kind: "migrate", body: toBody(plan) })
  )
  return {
    migrations: changes.flatMap(({ migrations }) => migrations),
    pending: [],
    hasCopy: changes.some(({ hasCopy }) => hasCopy)
  } satisfies SqlSchemas.Changed
})

export const plan = Effect.fnUntraced(function*({ payload: { name, plan }, query }: RouteRequest<"sql.plan">) {
  const namespace = yield* namespaceOf(query)
  yield* checkSize(toBody(plan))
  yield* (yield* Catalog).refresh
  return yield* sendPlan({ name, namespace, plan: { ...plan, isDryRun: true } })
})

export const upload = Effect.fnUntraced(function*({ payload, query }: RouteRequest<"sql.upload">) {
  const namespace = yield* namespaceOf(query)
  const offset = Number(query.get("offset") || NaN)
  if (!Number.isSafeInteger(offset) || offset < 0) return yield* AdminError.badRequest("the offset must be a position")

  const head = toBody({ upload: query.get("upload") ?? "", offset } satisfies SqlLink.Upload)
  const body = new Uint8Array(head.length + 1 + payload.length).fill(10, head.length, head.length + 1)
  body.set(head)
  body.set(payload, head.length + 1)
  yield* send({ namespace, kind: "upload", body: yield* checkSize(body) })
  return { bytes: payload.length }
})

export const replace = Effect.fnUntraced(function*({ payload, query }: RouteRequest<"sql.replace">) {
  const { crc, dryRun: isDryRun = false, overwrite = false, runMigrations = false, size, upload } = payload
  const namespace = yield* namespaceOf(query)
  const plans = yield* findPlans(namespace, payload)
  const onPending = runMigrations ? "run" : payload.onPending ?? "refuse"
  const replacement: SqlLink.Replacement = { upload, size, crc, plans, onPending, overwrites: overwrite, isDryRun }
  const changed = yield* send<SqlLink.Changed>({
    namespace,
    kind: "replace",
    body: yield* checkSize(toBody(replacement))
  })
  if (!isDryRun) yield* Effect.annotateLogs(Effect.logInfo("replaced a SQL database"), { namespace })
  return changed
})
