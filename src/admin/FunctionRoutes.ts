/** The admin routes for deploying, listing and removing functions. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { Catalog, type Stamp } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import { ClusterManager } from "../cluster/ClusterManager.ts"
import * as Domains from "../domains/Domains.ts"
import * as Manifest from "../functions/Manifest.ts"
import * as ProcessVariables from "../functions/ProcessVariables.ts"
import type { NotStarted } from "../functions/StartupCheck.ts"
import type { Placer } from "../placement/Placer.ts"
import * as Rollback from "../rollout/Rollback.ts"
import type * as RolloutController from "../rollout/RolloutController.ts"
import * as RolloutRecord from "../rollout/RolloutRecord.ts"
import type { Secrets } from "../secrets/Secrets.ts"
import type { Stats } from "../telemetry/stats/CallStats.ts"
import * as AdminError from "./AdminError.ts"
import { badRequest } from "./AdminError.ts"
import type { Handlers, RouteRequest } from "./AdminRouter.ts"
import * as CompressedBundle from "./CompressedBundle.ts"
import * as DeployEnvironment from "./DeployEnvironment.ts"
import * as DomainRoutes from "./DomainRoutes.ts"
import * as LazySchedules from "./LazySchedules.ts"
import * as Listings from "./Listings.ts"
import * as Permissions from "./Permissions.ts"
import * as RolloutRoutes from "./RolloutRoutes.ts"
import type * as Schemas from "./Schemas.ts"
import * as SecretRoutes from "./SecretRoutes.ts"
import * as StartupError from "./StartupError.ts"
import * as TaskRoutes from "./TaskRoutes.ts"
import * as UpdateRequest from "./UpdateRequest.ts"

export interface Options {
  /** Strips TypeScript types from a module, or fails with the syntax error. */
  readonly strip?: (source: Uint8Array) => Effect.Effect<Uint8Array, string>
  readonly rollouts?: RolloutController.RolloutController["Service"]
  readonly placer?: Placer["Service"]
  readonly secrets?: Secrets["Service"]
  readonly stats?: Stats["Service"]
  /** Returns the public URLs of domains. */
  readonly urls?: (domains: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<string>>
}

/** Validates the requested rollout. Returns undefined if no rollout was requested or the function has no live
 * version to use as the baseline. */
const prepareRollout = Effect.fnUntraced(function*(
  { alias, rollout, service }: typeof Schemas.Deploy.Type,
  { rollouts }: Options
) {
  if (rollout === undefined) return undefined
  if (rollouts === undefined || alias !== undefined) {
    return yield* badRequest("a rollout cannot be combined with an alias")
  }
  const plan = yield* RolloutRoutes.makePlan(rollout)
  const from = yield* rollouts.check(service)
  return from === undefined ? undefined : {
    from,
    begin: ({ name, version }: Manifest.Manifest) =>
      version === from
        ? Effect.succeed({ rollout: null })
        : Effect.map(
          rollouts.begin({ name, to: version, plan }),
          (seen) => ({ rollout: RolloutRoutes.toRollout(name, seen) })
        )
  }
})

/** Deploys a version. `over` is set for an update, which must not replace any version but the one that it is based
 * on. */
const deploy = Effect.fnUntraced(function*(
  { grant, starter }: Pick<RouteRequest<"functions.deploy">, "grant" | "starter">,
  { deploy: requested, over }: { readonly deploy: typeof Schemas.Deploy.Type; readonly over?: Stamp },
  options: Options
) {
  const catalog = yield* Catalog
  yield* Permissions.require(grant, "functions", [requested.service])
  const payload = yield* DeployEnvironment.resolve(requested)
  const { env, limits, service, typescript = false } = payload
  const { placer } = options
  yield* Permissions.require(grant, "secrets", Object.values(payload.options?.secrets ?? {}))
  if (options.secrets !== undefined) yield* SecretRoutes.checkDeploy(options.secrets, payload)
  yield* TaskRoutes.validate(payload)
  const nextRuns = yield* LazySchedules.prepare(payload.options)
  const sent = yield* CompressedBundle.decompress(payload.bundle)
  const bundle = typescript ? yield* stripTypes(sent, options.strip) : sent
  const rollout = yield* prepareRollout(payload, options)
  const alias = rollout === undefined ? payload.alias : RolloutRecord.alias
  const domains = yield* DomainRoutes.prepare(service, payload.domains, grant)
  const deployment = { name: service, bundle, env: domains.environment(env), limits, options: payload.options, alias }
  const staged = yield* catalog.stage(deployment)
  const publish = Effect.fnUntraced(
    function*(more: Pick<Schemas.Deployed, "started">, notes: ReadonlyArray<string> = []) {
      const lost = over === undefined ? yield* DeployEnvironment.lost(payload, staged.manifest) : []
      const manifest = yield* over === undefined ? staged.publish : UpdateRequest.publish(staged.manifest, over)
      const { members } = yield* (yield* ClusterManager).view
      const begun = rollout && (yield* rollout.begin(manifest))
      const assigned = yield* domains.commit
      const urls = "domains" in assigned && options.urls !== undefined ? yield* options.urls(assigned.domains) : []
      const deployed: Schemas.Deployed = {
        name: manifest.name,
        version: manifest.version,
        nodes: members.filter((member) => member.status === "alive").map((member): string => member.id).sort(),
        ...more,
        ...begun,
        ...nextRuns(yield* Clock.currentTimeMillis),
        ...assigned,
        ...(urls.length === 0 ? {} : { urls })
      }
      const warnings = [...ProcessVariables.warnings(env ?? {}), ...(placer ? yield* placer.warnings(manifest) : [])]
      warnings.push(...notes, ...lost, ...staged.warnings ?? [], ...domains.warnings)
      if (payload.node !== undefined && payload.node !== more.started?.node) {
        warnings.push(
          `node ${payload.node.slice(0, 100)} is unknown or unavailable, so the startup check ran on another node`
        )
      }
      return warnings.length === 0 ? deployed : { ...deployed, warnings }
    },
    Effect.uninterruptible
  )
  if (starter === undefined) return yield* publish({})
  if (placer !== undefined) yield* TaskRoutes.release(placer, staged.manifest)
  const { self } = yield* (yield* ClusterManager).view
  const goesLive = (alias ?? Manifest.live) === Manifest.live
  const start = placer?.spread(starter, { node: payload.node, goesLive }) ?? starter
  return yield* start(
    staged.manifest,
    Effect.fnUntraced(function*(tookMs, node = self, warnings = []) {
      if (placer && (goesLive || rollout)) yield* TaskRoutes.checkProcesses(placer, staged.manifest)
      return yield* publish(payload.options?.web === false ? {} : { started: { node, tookMs } }, warnings)
    })
  ).pipe(Effect.catchTag("NotStarted", (error) => rejectFailedStart(error, alias ?? Manifest.live)))
}, Effect.scoped)

const stripTypes = (source: Uint8Array, strip: Options["strip"]): Effect.Effect<Uint8Array, AdminError.AdminError> =>
  strip === undefined
    ? Effect.fail(badRequest("this node cannot compile TypeScript; deploy JavaScript instead"))
    : Effect.mapError(
      strip(source),
      (problem) => badRequest(`cannot parse the TypeScript: ${AdminError.truncate(problem)}`)
    )

/** Reports a failed startup check. The status is a retryable 503 if the node could not run the check, or 422 if the
 * function did not start. */
const rejectFailedStart = Effect.fnUntraced(function*(error: NotStarted, alias: string) {
  const { detail, lines, manifest: { name, version }, reason: cause, tookMs } = error
  const node = error.node ?? (yield* (yield* ClusterManager).view).self
  const record = Option.getOrUndefined(yield* (yield* Catalog).describe(name))
  const serving = record === undefined ? undefined : CatalogState.current(record, alias)?.version
  const more = { name, version, node, cause, tookMs, serving: serving ?? null }
  if (cause === "capacity" || cause === "closed") {
    const message = `${node} cannot run the startup check for ${name}: ${detail}`
    return yield* AdminError.of(cause === "capacity" ? "no-capacity" : "draining", message, {
      component: "executor",
      more
    })
  }
  const { error: what, remedy, source } = StartupError.of(error)
  const where = source === undefined ? "" : ` (${source.file}:${source.line}:${source.column})`
  return yield* AdminError.of("start-failed", `${name} does not start: ${AdminError.truncate(what)}${where}`, {
    more: {
      ...more,
      error: what,
      source: source === undefined ? null : { ...source },
      remedy: remedy ?? null,
      stack: detail,
      lines
    }
  })
})

export const make = (options: Options): Handlers<Catalog | ClusterManager> => {
  const { stats, placer, rollouts } = options
  return {
    ...TaskRoutes.make(placer),
    ...(rollouts && RolloutRoutes.make(rollouts)),
    "functions.list": (request) => Listings.functions(request, stats),
    "functions.describe": ({ params }) => Listings.describe(params.name, placer),
    "functions.describeAsOpenFaas": ({ params }) => Listings.describe(params.name, placer),
    "functions.start": Effect.fnUntraced(function*({ params: { name } }) {
      const catalog = yield* Catalog
      yield* catalog.refresh
      const live = yield* Effect.option(catalog.resolve(name, undefined))
      if (Option.isNone(live)) return { start: "other" } as const
      // A deploy must be able to replace a version whose code is lost.
      return {
        start: yield* Effect.catchTag(catalog.startOf(live.value), "NoCopy", () => Effect.succeed("other" as const))
      }
    }),
    "functions.deploy": (request) => deploy(request, { deploy: request.payload }, options),
    "functions.update": (request) => deploy(request, { deploy: request.payload }, options),
    "functions.change": (request) =>
      Effect.flatMap(
        UpdateRequest.toDeploy(request.params.name, request.payload),
        (update) => deploy(request, update, options)
      ),
    "functions.remove": Effect.fnUntraced(function*({ grant, payload: { functionName: name } }) {
      yield* Permissions.require(grant, "functions", [name])
      yield* (yield* Catalog).remove(name)
      yield* Domains.remove((domain) => domain.function === name)
      return { name, removed: true }
    }),
    "functions.missingFiles": ({ payload }) =>
      Catalog.use((catalog) => Effect.map(catalog.missingParts(payload.digests), (missing) => ({ missing }))),
    "functions.sendFile": ({ params: { digest }, payload }) =>
      Catalog.use((catalog) => Effect.as(catalog.receivePart(digest, payload), { digest })),
    "functions.sendBundle": ({ params: { digest }, payload }) =>
      Catalog.use((catalog) => Effect.as(catalog.backup.receive(digest, payload), { digest })),
    "functions.erase": ({ params }) => RolloutRoutes.erase(params),
    "functions.rollback": Effect.fnUntraced(function*({ params: { name }, payload: { version }, starter: local }) {
      const starter = local && (placer?.spread(local, { goesLive: true }) ?? local)
      const { former, manifest, unconfirmed } = yield* Effect.catchTag(
        Rollback.rollback({ name, version, starter, rollouts }),
        "NotStarted",
        (error) => rejectFailedStart(error, Manifest.live)
      )
      return { name, version: manifest.version, former: former ?? null, unconfirmed }
    })
  }
}
