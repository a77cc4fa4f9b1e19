/** The administration of a node as data: a request in, a reply out, both without sockets.
 *
 * Job: the routes, and what changes something: deploy, removal, handover, keys, leaving. Every input is decoded with its bounds and
 * refused with the field that is wrong.
 * Boundary: who may ask is decided by the gateway before (`AdminGuard`), which also bounds the body. `AdminApi` is the contract, a
 * test calls these routes through its client. */
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as PrometheusMetrics from "effect/observability/PrometheusMetrics"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { OldNodes } from "../catalog/Assets.ts"
import { Catalog } from "../catalog/Catalog.ts"
import type { Invalid, NotDurable, NotFound } from "../catalog/CatalogRpc.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import type { FeatureUnavailable } from "../catalog/FeatureGate.ts"
import type { HandoverRefused, NoMaster } from "../cluster/ClusterError.ts"
import { ClusterManager } from "../cluster/ClusterManager.ts"
import type { Keys, KeysUnready, Step } from "../cluster/keys/Keys.ts"
import * as ClusterView from "../cluster/state/ClusterView.ts"
import * as Manifest from "../functions/Manifest.ts"
import * as ProcessVariables from "../functions/ProcessVariables.ts"
import type { NotStarted, Starter } from "../functions/StartupCheck.ts"
import type { KeyringError } from "../membership/Keyring.ts"
import type { Membership } from "../membership/Membership.ts"
import type { RolloutRefused } from "../rollout/RolloutController.ts"
import type * as RolloutController from "../rollout/RolloutController.ts"
import * as RolloutRecord from "../rollout/RolloutRecord.ts"
import * as Member from "../swim/Member.ts"
import type { Logs } from "../telemetry/logs/Logs.ts"
import type { Figures } from "../telemetry/stats/CallStats.ts"
import type { UpgradeRefused, Upgrades } from "../upgrade/Upgrades.ts"
import * as AdminError from "./AdminError.ts"
import { badRequest, decodeBody, json, maxDetail } from "./AdminError.ts"
import { AdminHandler, type Reply, type Request } from "./AdminHandler.ts"
import * as Listings from "./Listings.ts"
import * as LogRoute from "./LogRoute.ts"
import * as ReignRecorder from "./ReignRecorder.ts"
import * as RolloutRoutes from "./RolloutRoutes.ts"
import * as Schemas from "./Schemas.ts"
import * as StartupError from "./StartupError.ts"
import * as ReleaseRoutes from "./UpgradeRoutes.ts"

const DeployBody = Schema.fromJsonString(Schemas.Deploy)
const RemoveBody = Schema.fromJsonString(Schemas.Remove)

/** What a deploy in steps begins once its version is in the catalog; nothing where it replaces no other one. */
const steps = Effect.fnUntraced(function*(
  { alias, rollout, service }: typeof Schemas.Deploy.Type,
  { rollouts }: Asked
) {
  if (rollout === undefined) return undefined
  if (rollouts === undefined || alias !== undefined) return yield* badRequest("rollout: only without an alias")
  const plan = yield* RolloutRoutes.planOf(rollout)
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

const deploy = Effect.fnUntraced(function*(body: Uint8Array | undefined, asked: Asked) {
  const { starter, strip } = asked
  const catalog = yield* Catalog
  const example = `{ "service": "hello", "bundle": "BASE64", "env": {}, "limits": { "timeoutMs": 30000 } }`
  const wanted = yield* decodeBody(DeployBody, body, example)
  const { bundle: sent, env, limits, service, typescript = false } = wanted
  const warnings = ProcessVariables.warnings(env ?? {})
  const bundle = typescript ? yield* withoutTypes(sent, strip) : sent
  const stepping = yield* steps(wanted, asked)
  const alias = stepping === undefined ? wanted.alias : RolloutRecord.alias
  const deployment = { name: service, bundle, env, limits, alias }
  const { self } = yield* (yield* ClusterManager).view
  const answer = Effect.fnUntraced(
    function*(manifest: Manifest.Manifest, more: Pick<Schemas.Deployed, "started">) {
      const { members } = yield* (yield* ClusterManager).view
      const nodes = members.filter((member) => member.status === "alive").map((member): string => member.id).sort()
      const begun = stepping === undefined ? {} : yield* stepping.begin(manifest)
      const deployed: Schemas.Deployed = { name: manifest.name, version: manifest.version, nodes, ...more, ...begun }
      return yield* json(200, warnings.length === 0 ? deployed : { ...deployed, warnings })
    }
  )
  if (starter === undefined) return yield* answer(yield* catalog.deploy(deployment), {})
  const staged = yield* catalog.stage(deployment)
  return yield* starter(
    staged.manifest,
    (tookMs) => Effect.flatMap(staged.publish, (manifest) => answer(manifest, { started: { node: self, tookMs } }))
  ).pipe(
    Effect.catchTag("NotStarted", (error) => notStarted(error, alias ?? Manifest.live))
  )
})

const withoutTypes = (source: Uint8Array, strip: Options["strip"]): Effect.Effect<Uint8Array, AdminError.AdminError> =>
  strip === undefined
    ? Effect.fail(badRequest("typescript: this node takes JavaScript only"))
    : Effect.mapError(
      strip(source),
      (problem) => badRequest(`the TypeScript cannot be read: ${problem.slice(0, maxDetail)}`)
    )

/** The node's own trouble, which may pass, is reported apart from the function's, which only its author can fix. */
const notStarted = Effect.fnUntraced(function*(error: NotStarted, alias: string) {
  const { detail, lines, manifest: { name, version }, reason: cause, tookMs } = error
  const { self } = yield* (yield* ClusterManager).view
  const record = Option.getOrUndefined(yield* (yield* Catalog).describe(name))
  const serving = record === undefined ? undefined : CatalogState.current(record, alias)?.version
  const more = { name, version, node: self, cause, tookMs, serving: serving ?? null }
  if (cause === "capacity" || cause === "closed") {
    return yield* new AdminError.AdminError({
      status: 503,
      component: "executor",
      reason: cause === "capacity" ? "no-capacity" : "draining",
      retryable: true,
      detail: `${self} cannot find out whether ${name} starts: ${detail}`,
      more
    })
  }
  const { error: what, remedy, source } = StartupError.of(error)
  const where = source === undefined ? "" : ` (${source.file}:${source.line}:${source.column})`
  return yield* new AdminError.AdminError({
    status: 422,
    component: "executor",
    reason: "start-failed",
    retryable: false,
    detail: `${name} does not start: ${what.slice(0, maxDetail)}${where}`,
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

const PartsBody = Schema.fromJsonString(Schemas.Parts)

/** Which parts of a function's files a client has to send before it deploys. */
const missingParts = Effect.fnUntraced(function*(body: Uint8Array | undefined) {
  const { digests } = yield* decodeBody(PartsBody, body, `{ "digests": ["SHA256"] }`)
  const missing: Schemas.Missing = { missing: yield* (yield* Catalog).missingParts(digests) }
  return yield* json(200, missing)
})

const receivePart = Effect.fnUntraced(function*(digest: string, body: Uint8Array | undefined) {
  yield* (yield* Catalog).receivePart(digest, body ?? new Uint8Array(0))
  return yield* json(200, { digest } satisfies Schemas.Received)
})

const remove = Effect.fnUntraced(function*(body: Uint8Array | undefined) {
  const { functionName } = yield* decodeBody(RemoveBody, body, `{ "functionName": "hello" }`)
  yield* (yield* Catalog).remove(functionName)
  return yield* json(200, { name: functionName, removed: true } satisfies Schemas.Removed)
})

const leaving = Effect.fnUntraced(function*(leave: Effect.Effect<void>) {
  const { self } = yield* (yield* ClusterManager).view
  yield* Effect.forkDetach(leave.pipe(
    Effect.tapCause((cause) => Effect.logError("leaving failed", cause)),
    Effect.ignoreCause
  ))
  return yield* json(202, { self, leaving: true } satisfies Schemas.Leaving)
})

const HandoverBody = Schema.fromJsonString(Schemas.Handover)

const handover = Effect.fnUntraced(function*(body: Uint8Array | undefined) {
  const cluster = yield* ClusterManager
  const { to } = yield* decodeBody(HandoverBody, body, `{ "to": "n2" }`)
  const former = ClusterView.master(yield* cluster.view)?.id ?? null
  const [took, { closedMs, reign }] = yield* Effect.timed(cluster.handover(Member.id(to)))
  const handed: Schemas.HandedOver = {
    from: former,
    to: reign.id,
    epoch: reign.epoch,
    tookMs: Math.round(Duration.toMillis(took)),
    closedMs: Math.round(closedMs)
  }
  return yield* json(200, handed)
})

type Forgetting = Pick<Membership["Service"], "forget">

const ForgetBody = Schema.fromJsonString(Schemas.Forget)

const forget = Effect.fnUntraced(function*(membership: Forgetting, body: Uint8Array | undefined) {
  const { name } = yield* decodeBody(ForgetBody, body, `{ "name": "n2" }`)
  yield* Effect.mapError(membership.forget(Member.id(name)), AdminError.ofNotFailed)
  return yield* json(200, { name, forgotten: true } satisfies Schemas.Forgotten)
})

// --- keys

const KeyBody = Schema.fromJsonString(Schemas.InstallKey)
const KeyIdBody = Schema.fromJsonString(Schemas.KeyStep)

type KeysService = Keys["Service"]

const listKeys = Effect.fnUntraced(function*(keys: KeysService) {
  const held = yield* keys.list
  const shown = held.map(({ keys, node, problem }): Schemas.NodeKeys => ({
    node,
    keys: [...keys],
    problem: problem ?? null
  }))
  return yield* json(200, shown)
})

const applyStep = Effect.fnUntraced(function*(keys: KeysService, step: Step) {
  const outcomes = yield* keys.apply(step)
  return yield* json(200, outcomes.map(({ node, problem }): Schemas.Outcome => ({ node, problem: problem ?? null })))
})

const installKey = Effect.fnUntraced(function*(keys: KeysService, body: Uint8Array | undefined) {
  // A body that is wrong is not repeated in the answer: it may hold a key.
  const decoded = yield* Effect.mapError(
    decodeBody(KeyBody, body, ""),
    () => badRequest(`expected JSON such as { "key": "BASE64" }`)
  )
  return yield* applyStep(keys, { _tag: "Install", ...decoded })
})

const keyStep = Effect.fnUntraced(function*(keys: KeysService, _tag: "Use" | "Remove", body: Uint8Array | undefined) {
  const { force = false, id } = yield* decodeBody(KeyIdBody, body, `{ "id": "FINGERPRINT" }`)
  return yield* applyStep(keys, { _tag, id, force })
})

const metrics = Effect.map(PrometheusMetrics.format(), (text): Reply => ({
  status: 200,
  contentType: "text/plain; version=0.0.4; charset=utf-8",
  body: new TextEncoder().encode(text)
}))

/** Loaded when it is asked for: it costs a tenth of the node's start. */
const openApi = Effect.flatMap(Effect.promise(() => import("./AdminApi.ts")), ({ document }) => json(200, document()))

type Answer = Effect.Effect<
  Reply,
  | AdminError.AdminError
  | Invalid
  | NotFound
  | NotDurable
  | RolloutRefused
  | UpgradeRefused
  | OldNodes
  | FeatureUnavailable
  | NoMaster
  | HandoverRefused
  | KeyringError
  | KeysUnready,
  Catalog | ClusterManager
>

const loadBackup = Effect.promise(() => import("./backup/BackupRoutes.ts"))

const backupRoutes = ({ body, path, query }: Request): Record<string, Answer> | undefined => {
  if (path === "/system/backup") return { GET: Effect.flatMap(loadBackup, (_) => _.backup(query)) }
  if (path === "/system/restore") return { POST: Effect.flatMap(loadBackup, (_) => _.restore(body)) }
  const digest = /^\/system\/bundles\/([0-9a-f]{64})$/.exec(path)?.[1]
  return digest === undefined ? undefined : { PUT: Effect.flatMap(loadBackup, (_) => _.receiveBundle(digest, body)) }
}

/** The methods of each path. */
const routesOf = (request: Request, asked: Asked): Record<string, Answer> | undefined => {
  const { body, path, query } = request
  const { doctor, figures, keys, leave, logs, membership, reigns, rollouts, starter, upgrades } = asked
  const one = /^\/system\/functions?\/([^/]{1,100})$/.exec(path)?.[1]
  if (one !== undefined) return { GET: Listings.describe(one) }
  const [, name = "", way] = /^\/system\/functions\/([^/]{1,100})\/(rollback|rollout)$/.exec(path) ?? []
  if (way === "rollback") {
    const returned = RolloutRoutes.rollback({ name, body, starter, rollouts })
    return { POST: Effect.catchTag(returned, "NotStarted", (error) => notStarted(error, Manifest.live)) }
  }
  if (way === "rollout") {
    return rollouts && { GET: RolloutRoutes.read(rollouts, name), POST: RolloutRoutes.tell(rollouts, name, body) }
  }
  const [, owner = "", version] = /^\/system\/functions\/([^/]{1,100})\/versions\/([^/]{1,100})$/.exec(path) ?? []
  if (version !== undefined) return { DELETE: RolloutRoutes.erase({ name: owner, version }) }
  const part = /^\/system\/files\/([0-9a-f]{64})$/.exec(path)?.[1]
  if (part !== undefined) return { PUT: receivePart(part, body) }
  switch (path) {
    case "/system/members":
      return { GET: Listings.members(query) }
    case "/system/status":
      return { GET: Listings.status(reigns(), upgrades !== undefined) }
    case "/system/functions":
      return {
        GET: Listings.functions(query, figures),
        POST: deploy(body, asked),
        PUT: deploy(body, asked),
        DELETE: remove(body)
      }
    case "/system/files":
      return { POST: missingParts(body) }
    case "/system/release":
      return { GET: ReleaseRoutes.read(upgrades), POST: ReleaseRoutes.tell(upgrades, body) }
    case "/system/handover":
      return { POST: handover(body) }
    case "/system/forget":
      return membership && { POST: forget(membership, body) }
    case "/system/leave":
      return { POST: leaving(leave) }
    case "/system/keys":
      return keys && { GET: listKeys(keys), POST: installKey(keys, body), DELETE: keyStep(keys, "Remove", body) }
    case "/system/keys/use":
      return keys && { POST: keyStep(keys, "Use", body) }
    case "/system/doctor":
      return doctor && { GET: Effect.flatMap(doctor, (checkup) => json(200, checkup)) }
    case "/system/logs":
      return logs && { GET: LogRoute.read(logs, query) }
    case "/system/openapi.json":
      return { GET: openApi }
    case "/metrics":
      return { GET: metrics }
    default:
      return backupRoutes(request)
  }
}

const route = (request: Request, options: Asked): Answer => {
  const methods = routesOf(request, options)
  if (methods === undefined) return Effect.fail(AdminError.noRoute(request.path))
  const chosen = Object.hasOwn(methods, request.method) ? methods[request.method] : undefined
  return chosen ?? Effect.fail(AdminError.noMethod(request.path, Object.keys(methods)))
}

export interface Options {
  /** Takes the node out of the cluster and ends it. */
  readonly leave: Effect.Effect<void>
  /** Without it nothing is answered about keys. */
  readonly keys?: KeysService
  /** Without it no member can be forgotten. */
  readonly membership?: Forgetting
  /** Without it the node cannot be examined. */
  readonly doctor?: Effect.Effect<Schemas.Checkup>
  /** Without it nothing is answered about logs. */
  readonly logs?: Logs["Service"]
  /** Removes the types of a module; fails with what is wrong in it. */
  readonly strip?: (source: Uint8Array) => Effect.Effect<Uint8Array, string>
  /** Without it no function is released in steps. */
  readonly rollouts?: RolloutController.RolloutController["Service"]
  /** Without it the node takes no part in releases of Shoal itself. */
  readonly upgrades?: Upgrades["Service"]
  /** Without it nothing is told of how functions are called. */
  readonly figures?: Figures["Service"]
  /** The masters so far; by default from now on. */
  readonly reigns?: ReignRecorder.Record
}

interface Asked extends Options {
  readonly reigns: ReignRecorder.Record
  readonly starter: Starter | undefined
}

/** Answers from this node's cluster manager and catalog. */
export const layer = (options: Options): Layer.Layer<AdminHandler, never, Catalog | ClusterManager> =>
  Layer.effect(
    AdminHandler,
    Effect.gen(function*() {
      const context = yield* Effect.context<Catalog | ClusterManager>()
      const reigns = options.reigns ?? (yield* ReignRecorder.make)
      const handle = (request: Request, starter?: Starter): Effect.Effect<Reply> =>
        route(request, { ...options, starter, reigns }).pipe(
          Effect.catchTags({
            Invalid: (error) => badRequest(error.detail.slice(0, maxDetail)),
            NotFound: AdminError.missing,
            NotDurable: (error) => AdminError.unavailable("not-durable", error.message.slice(0, maxDetail)),
            RolloutRefused: AdminError.ofRollout,
            UpgradeRefused: AdminError.ofUpgrade,
            KeyringError: AdminError.ofKeyring,
            KeysUnready: AdminError.unready,
            OldNodes: AdminError.unready,
            FeatureUnavailable: AdminError.unready,
            HandoverRefused: AdminError.ofHandover,
            NoMaster: ({ reign }) =>
              AdminError.unavailable(
                "no-master",
                `no master could be reached${
                  reign === undefined ? "" : ` (last known: ${reign.id}); run \`shoal doctor\``
                }`
              )
          }),
          Effect.catchTag("Refusal", (refusal) => AdminError.reply(request, refusal)),
          Effect.catchCause((cause) =>
            Effect.andThen(
              Effect.logError("an administration request failed", Cause.pretty(cause)),
              AdminError.reply(request, AdminError.internal)
            )
          ),
          Effect.provideContext(context)
        )
      return AdminHandler.of({ handle })
    })
  )
