/** The admin routes that say how functions are doing. */
import * as Arr from "effect/Array"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Grant from "../../contract/protocol/Grant.ts"
import * as ActivityOrder from "../api/ActivityOrder.ts"
import { badRequest, notFound } from "../api/AdminError.ts"
import * as AdminResponse from "../api/AdminResponse.ts"
import type { Handlers, RouteRequest } from "../api/AdminRouter.ts"
import * as Pagination from "../api/Pagination.ts"
import * as ProjectFilter from "../api/ProjectFilter.ts"
import * as Schemas from "../api/Schemas.ts"
import { Catalog } from "../catalog/Catalog.ts"
import type { FunctionRecord } from "../catalog/CatalogState.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import { Activity } from "../health/activity/Activity.ts"
import * as ActivityView from "../health/ActivityView.ts"
import * as VersionsInUse from "../health/doctor/VersionsInUse.ts"
import type { Placer } from "../placement/Placer.ts"
import { Stats } from "../telemetry/stats/CallStats.ts"
import * as Listings from "./Listings.ts"

const readMs = 2000
const defaultLimit = 100
/** The number of functions to sum up before yielding to the event loop. */
const batchSize = 256

const readSource = Effect.gen(function*() {
  const reading = yield* (yield* Activity).read(readMs)
  const unixMs = yield* Clock.currentTimeMillis
  const warm = (yield* (yield* Catalog).warm).filter(({ nodes }) => nodes.length > 0).map(({ version }) => version)
  return { ...reading, unixMs, find: yield* VersionsInUse.read, warm: new Set(warm) } satisfies ActivityView.Source
})

/** Asks the nodes only if a function is grouped. */
const findMovedOut = (records: ReadonlyArray<FunctionRecord>, placer: Placer["Service"]) =>
  records.some(({ versions }) => versions.some(({ manifest }) => manifest.options?.group !== undefined))
    ? Effect.map(placer.survey, Listings.markMovedOut)
    : Effect.succeed(Listings.markMovedOut([]))

const listVisible = (grant: Grant.Grant | undefined) =>
  Catalog.use(({ list }) => Effect.map(list, (all) => all.filter(({ name }) => Grant.covers(grant, "functions", name))))

const parseCount = (
  name: string,
  text: string | null,
  { fallback, max, min }: Record<"fallback" | "max" | "min", number>
) =>
  text === null
    ? Effect.succeed(fallback)
    : /^\d{1,9}$/.test(text) && Number(text) >= min && Number(text) <= max
    ? Effect.succeed(Number(text))
    : badRequest(`the \`${name}\` parameter must be an integer from ${min} to ${max}`)

const list = Effect.fnUntraced(function*({ grant, query }: RouteRequest<"functions.list">, placer: Placer["Service"]) {
  const records = (yield* listVisible(grant))
    .filter((record) => ProjectFilter.matches(query, CatalogState.liveOf(record)?.options?.project))
  const page = yield* Pagination.of(query, records, ({ name }) => name)
  const hasActivity = query.get("activity") === "true"
  const [toListed, source, mark] = yield* Effect.all([
    Listings.makeListing(page.items, yield* Stats),
    hasActivity ? readSource : Effect.undefined,
    findMovedOut(hasActivity ? page.items : [], placer)
  ], { concurrency: 3 })
  return yield* AdminResponse.page(page, (record): Schemas.Listed => ({
    ...mark(toListed(record)),
    ...source && { activity: ActivityView.summarize(source, record.name) }
  }))
})

const rank = Effect.fnUntraced(
  function*({ grant, query }: RouteRequest<"functions.ranking">, placer: Placer["Service"]) {
    const key = query.get("sort") ?? "health"
    if (!ActivityOrder.isKey(key)) {
      return yield* badRequest(`the \`sort\` parameter must be one of ${ActivityOrder.keys.join(", ")}`)
    }
    const limit = yield* parseCount("limit", query.get("limit"), {
      fallback: defaultLimit,
      min: 1,
      max: Schemas.maxPage
    })
    const offset = yield* parseCount("offset", query.get("offset"), { fallback: 0, min: 0, max: 1_000_000 })
    const source = yield* readSource
    const batches = yield* Effect.forEach(Arr.chunksOf(yield* listVisible(grant), batchSize), (records) =>
      Effect.as(
        Effect.yieldNow,
        records.map((record) => ({
          record,
          name: record.name,
          options: CatalogState.liveOf(record)?.options,
          activity: ActivityView.summarize(source, record.name)
        }))
      ))
    const all = batches.flat()
    const filter = query.get("filter") ?? ""
    const matching = ActivityOrder.sort(
      all.filter((each) => ProjectFilter.matches(query, each.options?.project) && ActivityOrder.matches(each, filter)),
      key
    )
    const page = matching.slice(offset, offset + limit)
    const records = page.map(({ record }) => record)
    const [toListed, mark] = yield* Effect.all([
      Listings.makeListing(records, yield* Stats),
      findMovedOut(records, placer)
    ], { concurrency: 2 })
    return {
      totals: ActivityView.totals(source, all),
      matching: matching.length,
      functions: page.map(({ activity, name, record }) => ({
        ...mark(toListed(record)),
        activity,
        trend: ActivityView.trend(source, name)
      }))
    } satisfies Schemas.Ranking
  }
)

export const make = (placer: Placer["Service"]): Handlers<Activity | Catalog | Stats> => ({
  "functions.list": (request) => list(request, placer),
  "functions.ranking": (request) => rank(request, placer),
  "functions.activity": Effect.fnUntraced(function*({ params: { name } }) {
    if (Option.isNone(yield* (yield* Catalog).describe(name))) {
      return yield* notFound(`no function ${name.slice(0, 100)}`)
    }
    return ActivityView.history(yield* readSource, name)
  })
})
