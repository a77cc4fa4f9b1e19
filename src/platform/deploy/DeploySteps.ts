/** The steps of a deploy, for the admin API and for programs that embed a node. The live version changes only in the
 * last step, but a failed deploy can leave a new volume, which the live code then uses, and the effects of its release command. */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import * as Manifest from "../../contract/Manifest.ts"
import * as LocalPlacement from "../../contract/options/LocalPlacement.ts"
import * as ProcessVariables from "../../contract/ProcessVariables.ts"
import type { Grant } from "../../contract/protocol/Grant.ts"
import type * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import type * as StartupCheck from "../../contract/StartupCheck.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import { abridge } from "../../os/text/Phrase.ts"
import * as AdminError from "../api/AdminError.ts"
import * as Permissions from "../api/Permissions.ts"
import * as ProgressStream from "../api/ProgressStream.ts"
import type * as Schemas from "../api/Schemas.ts"
import { Catalog, type Deployment, type Stamp } from "../catalog/Catalog.ts"
import * as FeatureCheck from "../catalog/FeatureCheck.ts"
import { AdminDomain } from "../domains/AdminDomain.ts"
import { Kv } from "../kv/Kv.ts"
import * as Lazy from "../lazy/Lazy.ts"
import { LocalGateway } from "../placement/LocalGateway.ts"
import { Placer } from "../placement/Placer.ts"
import { RolloutController } from "../rollout/RolloutController.ts"
import * as RolloutRecord from "../rollout/RolloutRecord.ts"
import { Secrets } from "../secrets/Secrets.ts"
import type { SecretError } from "../secrets/SecretStore.ts"
import * as Volumes from "../volumes/Volumes.ts"
import * as WorkflowGuard from "../workflows/WorkflowGuard.ts"
import * as DeployEnvironment from "./DeployEnvironment.ts"
import * as DomainDeploy from "./DomainDeploy.ts"
import * as GroupDeploy from "./GroupDeploy.ts"
import * as KvDeploy from "./KvDeploy.ts"
import * as OriginDeploy from "./OriginDeploy.ts"
import * as RenameGuard from "./RenameGuard.ts"
import * as RolloutDeploy from "./RolloutDeploy.ts"
import * as SqlDeploy from "./SqlDeploy.ts"
import * as StartupError from "./StartupError.ts"
import * as TaskDeploy from "./TaskDeploy.ts"
import * as UnsavedCheck from "./UnsavedCheck.ts"
import * as UpdateRequest from "./UpdateRequest.ts"
import * as VolumeDeploy from "./VolumeDeploy.ts"

export interface Options {
  /** The functions that have a `--grant` on this node. */
  readonly granted: ReadonlyArray<string>
}

export type Dependencies =
  | AdminDomain
  | Catalog
  | ClusterManager
  | Digest.Digest
  | Kv
  | LocalGateway
  | Placer
  | RolloutController
  | Secrets
  | Volumes.Loader

export interface Request
  extends
    Deployment,
    Schemas.Provenance,
    Pick<typeof Schemas.Deploy.Type, "detachVolumes" | "domains" | "node" | "rollout" | "skipSnapshot" | "startEmpty">
{
  readonly grant?: Grant | undefined
  /** Set for an update, which must not replace any version but the one that it is based on. */
  readonly over?: Stamp
  /** Set for a program that embeds a node. It may deploy before it sets a secret or starts a backend, so such problems
   * fail the deploy only if they would replace a version with one that does not start. */
  readonly isEmbedded?: boolean
  /** Set for the deploy of a project. Any other deploy leaves the function with its owner. */
  readonly owner?: ProjectNames.Owner
  /** The functions that may lose a domain to this one. */
  readonly donors?: ReadonlyArray<string>
  /** The domains that the same deploy gives to other functions. Each stays with this one until it moves. */
  readonly moving?: ReadonlySet<string>
}

export interface Result
  extends Pick<Schemas.Deployed, "domains" | "kept" | "removed" | "rollout" | "schedules" | "started">
{
  readonly manifest: Manifest.Manifest
  readonly warnings: ReadonlyArray<string>
}

export interface DeploySteps {
  /** Checks the version with `starter`. Without one, it runs none of the version's code. */
  readonly deploy: (
    request: Request,
    starter: StartupCheck.Starter | undefined
  ) => Effect.Effect<Result, AdminError.Failure | StartupCheck.NotStarted>
  /** Validates a deploy and changes nothing, so that a project can take each step for all its functions in turn. Reads
   * the local catalog, so refresh it first. */
  readonly validate: (settings: Settings) => Effect.Effect<Validated, AdminError.Failure>
}

export type Settings = Omit<Request, "bundle">

export interface Validated {
  /** The version's settings, including those that it takes from the live version. */
  readonly deployment: Omit<Deployment, "bundle">
  /** The settings that keep the live version's value. */
  readonly kept: ReadonlyArray<string>
  readonly domains: DomainDeploy.Prepared
  readonly stage: (bundle: Uint8Array) => Effect.Effect<Steps, AdminError.Failure>
}

/** The remaining steps of a deploy, in order. */
export interface Steps {
  readonly manifest: Manifest.Manifest
  /** Applies the migrations of its SQL databases. */
  readonly migrate: Effect.Effect<void, AdminError.Failure>
  /** Prepares the volume, and runs the release command or export, whose lock the scope holds. */
  readonly release: (starter: StartupCheck.Starter | undefined) => Effect.Effect<void, AdminError.Failure, Scope.Scope>
  /** Checks that the version starts and keeps running. Its instance stays warm only if the scope succeeds. */
  readonly start: (
    starter: StartupCheck.Starter | undefined
  ) => Effect.Effect<Result["started"], AdminError.Failure | StartupCheck.NotStarted, Scope.Scope>
  readonly publish: (started: Result["started"]) => Effect.Effect<Result, AdminError.Failure>
}

const withSchedules = Lazy.fromImport(() => import("./ScheduleDeploy.ts"))

/** Rejects a deploy if it refers to a missing secret, or if it sets the same variable both from a secret and in plain
 * text. */
const checkSecrets = (
  secrets: Secrets["Service"],
  { env = {}, options }: Settings
): Effect.Effect<void, AdminError.AdminError | SecretError> => {
  const references = options?.secrets ?? {}
  const duplicate = Object.keys(references).find((variable) => Object.hasOwn(env, variable))
  return duplicate === undefined
    ? secrets.require(Object.values(references))
    : Effect.fail(
      AdminError.badRequest(`${duplicate} is both a secret and a plain environment variable: remove the plain variable`)
    )
}

/** Validates the requested rollout. Returns undefined if no rollout was requested or the function has no live
 * version to use as the baseline. */
const prepareRollout = Effect.fnUntraced(function*({ alias, name, rollout }: Settings) {
  if (rollout === undefined) return undefined
  if (alias !== undefined) return yield* AdminError.badRequest("a rollout cannot be combined with an alias")
  const rollouts = yield* RolloutController
  const plan = yield* RolloutDeploy.makePlan(rollout)
  const from = yield* rollouts.check(name)
  return from === undefined ? undefined : ({ name, version }: Manifest.Manifest) =>
    version === from
      ? Effect.succeed({ rollout: null })
      : Effect.map(
        rollouts.begin({ name, to: version, plan }),
        (seen) => ({ rollout: RolloutDeploy.toRollout(name, seen) })
      )
})

/** Whether publishing would replace another version. */
const replacesAnother = Effect.fnUntraced(function*({ name, version }: Manifest.Manifest, alias: string) {
  const catalog = yield* Catalog
  yield* catalog.refresh
  return Option.exists(yield* Effect.option(catalog.resolve(name, alias)), (current) => current.version !== version)
})

/** Ignores any project that the request's options name, because ownership grants access. */
const withOwner = Effect.fnUntraced(function*(settings: Settings): Effect.fn.Return<Settings, never, Catalog> {
  const { project: _, ...options } = settings.options ?? {}
  const project = settings.owner ?? (yield* DeployEnvironment.findPrevious({ name: settings.name }))?.options?.project
  return { ...settings, options: { ...options, ...project && { project } } }
})

/** A node of 0.11.0 isolates only the copies that a project owns, and needs no more than their owner for that. */
const gateEnvironment = Effect.fnUntraced(function*(settings: Settings) {
  const { environment, ...options } = settings.options ?? {}
  if (environment === undefined) return settings
  const check = Effect.as(FeatureCheck.ensure(FeatureLevel.v10, `isolating the environment ${environment}`), settings)
  return yield* options.project?.preview === undefined
    ? check
    : Effect.orElseSucceed(check, (): Settings => ({ ...settings, options }))
})

const validate = Effect.fnUntraced(function*({ granted }: Options, requested: Settings) {
  const { grant, isEmbedded = false, name } = requested
  const warnings: Array<string> = []
  const tolerate = <A, E extends AdminError.Failure, R>(check: Effect.Effect<A, E, R>) =>
    Effect.catchIf(
      check,
      () => isEmbedded,
      (failure) => Effect.sync(() => void warnings.push(AdminError.from(failure).detail))
    )

  yield* Permissions.require(grant, "functions", [name])
  const owned = yield* gateEnvironment(yield* withOwner(requested))
  const { kept, removed, request: withSettings } = yield* OriginDeploy.resolve(owned)
  const { request: withVariables, warnings: overridden } = yield* DeployEnvironment.resolve(withSettings)
  yield* SqlDeploy.validate(withVariables)
  yield* GroupDeploy.validate(withVariables, granted)
  const request = yield* VolumeDeploy.resolve(withVariables)
  const conflict = LocalPlacement.findConflict(name, request.options)
  if (conflict !== undefined) return yield* AdminError.badRequest(conflict)
  yield* Permissions.require(grant, "secrets", Object.values(request.options?.secrets ?? {}))
  yield* GroupDeploy.authorize(grant, request)
  yield* KvDeploy.authorize(grant, request)
  yield* KvDeploy.validate(request)
  // A project checks the renames of all its functions together, and workerd's launcher checks those of its stores.
  const checksRenames = request.owner === undefined && request.options?.workerd === undefined
  if (checksRenames && request.startEmpty !== true) yield* RenameGuard.check(request)
  yield* tolerate(checkSecrets(yield* Secrets, request))
  yield* TaskDeploy.validate(request)
  const { options } = request
  const nextRuns = options?.schedules && (yield* tolerate(withSchedules((_) => _.prepare(options))))
  const beginRollout = yield* prepareRollout(request)
  const domains = yield* DomainDeploy.prepare(request, { isCanary: beginRollout !== undefined })
  const alias = beginRollout === undefined ? request.alias ?? Manifest.live : RolloutRecord.alias
  const isGuarded = request.startEmpty !== true && (beginRollout !== undefined || alias === Manifest.live)
  if (isGuarded) yield* WorkflowGuard.checkSettings(request)
  const env = isEmbedded || domains.all.length === 0 ? request.env : yield* DeployEnvironment.withDefaults(request)
  if (!isEmbedded && request.declared === undefined && request.keep !== true && kept.length > 0) {
    warnings.push(`${name} keeps these settings, because the request does not set "replace": ${abridge(kept, 20)}`)
  }
  const deployment = { ...request, env, alias }
  return { request, deployment, beginRollout, domains, isGuarded, kept, nextRuns, overridden, removed, warnings }
})

type Checked = Effect.Success<ReturnType<typeof validate>>

const stage = Effect.fnUntraced(function*(
  { beginRollout, deployment, domains, isGuarded, kept, nextRuns, overridden, removed, request, warnings }: Checked,
  bundle: Uint8Array
): Effect.fn.Return<Steps, AdminError.Failure, Dependencies> {
  const provide = Effect.provideContext(pickDependencies(yield* Effect.context<Dependencies>()))
  const placer = yield* Placer
  const { grant, over } = request
  const goesLive = deployment.alias === Manifest.live
  const staged = yield* (yield* Catalog).stage({ ...deployment, bundle })
  if ((goesLive || beginRollout) && request.isEmbedded !== true) yield* UnsavedCheck.check(placer, staged)
  yield* Effect.forEach(staged.changes ?? [], ProgressStream.step)

  const publish = Effect.fnUntraced(function*(started: Result["started"] | undefined) {
    // The group may have gained a member during the startup check.
    yield* GroupDeploy.authorize(grant, request)
    warnings.push(...yield* GroupDeploy.warnings(grant, [request]))
    // The new code may be for internal use only, so it must never serve a domain that it has given up.
    yield* domains.detach
    const gone = [...removed, ...domains.dropped]
    const manifest = yield* over === undefined ? staged.publish : UpdateRequest.publish(staged.manifest, over)
    const result = {
      manifest,
      ...started && request.options?.web !== false && { started },
      ...beginRollout && (yield* beginRollout(manifest)),
      ...nextRuns?.(yield* Clock.currentTimeMillis),
      ...kept.length > 0 && { kept },
      ...gone.length > 0 && { removed: gone },
      ...yield* domains.commit
    }
    warnings.unshift(...ProcessVariables.warnings(manifest.env), ...yield* placer.warnings(manifest))
    warnings.push(...overridden, ...staged.warnings ?? [], ...domains.warnings)
    if (request.node !== undefined && request.node !== result.started?.node) {
      warnings.push(
        `node ${request.node.slice(0, 100)} is unknown or unavailable, so the startup check ran on another node`
      )
    }
    return { ...result, warnings } satisfies Result
  }, Effect.uninterruptible)

  const release = Effect.fnUntraced(function*(starter: StartupCheck.Starter | undefined) {
    warnings.push(...yield* VolumeDeploy.prepare(placer, staged, { ...request, isLive: goesLive }))
    if (starter !== undefined) yield* TaskDeploy.release(placer, staged.manifest)
  })

  const start = Effect.fnUntraced(function*(starter: StartupCheck.Starter | undefined) {
    if (starter === undefined) {
      if (isGuarded) yield* WorkflowGuard.checkCode(staged.manifest, { hasStarted: false })
      return undefined
    }

    const { self } = yield* (yield* ClusterManager).view
    const spread = placer.spread(starter, { node: request.node, goesLive })
    const { node = self, tookMs, warnings: remarks = [] } = yield* spread(staged.manifest, { domains: domains.all })
    if (goesLive || beginRollout) yield* TaskDeploy.checkProcesses(placer, staged.manifest)
    if (isGuarded) yield* WorkflowGuard.checkCode(staged.manifest, { hasStarted: true })
    warnings.push(...remarks)
    return { node, tookMs }
  })

  return {
    manifest: staged.manifest,
    migrate: provide(SqlDeploy.migrate(staged.manifest)),
    release: (starter) => provide(release(starter)),
    start: (starter) => provide(start(starter)),
    publish: (started) => provide(publish(started))
  }
})

const deploy = Effect.fn("Deployer.deploy")(function*(
  options: Options,
  { bundle, ...settings }: Request,
  starter: StartupCheck.Starter | undefined
) {
  // A node that lags behind must not drop a variable that was just set.
  if (settings.over === undefined) yield* (yield* Catalog).refresh
  const checked = yield* validate(options, settings)
  const { manifest, migrate, publish, release, start } = yield* stage(checked, bundle)

  yield* migrate
  yield* release(starter)
  return yield* Effect.catchTag(
    Effect.scoped(Effect.flatMap(start(starter), publish)),
    "NotStarted",
    Effect.fnUntraced(function*(failure) {
      if (settings.isEmbedded !== true || (yield* replacesAnother(manifest, checked.deployment.alias))) {
        return yield* failure
      }
      checked.warnings.push(StartupError.describe(failure))
      return yield* publish(undefined)
    })
  )
}, Effect.scoped)

/** Keeps only the dependencies, so that a deploy uses its caller's logger and span. */
const pickDependencies = Context.pick(
  AdminDomain,
  Catalog,
  ClusterManager,
  Digest.Digest,
  Kv,
  LocalGateway,
  Placer,
  RolloutController,
  Secrets,
  Volumes.Loader
)

export const make = (options: Options): Effect.Effect<DeploySteps, never, Dependencies> =>
  Effect.map(Effect.map(Effect.context<Dependencies>(), pickDependencies), (context) => ({
    deploy: (request, starter) => Effect.provideContext(deploy(options, request, starter), context),
    validate: (settings) =>
      Effect.map(Effect.provideContext(validate(options, settings), context), (checked) => ({
        deployment: checked.deployment,
        kept: checked.kept,
        domains: checked.domains,
        stage: (bundle) => Effect.provideContext(stage(checked, bundle), context)
      }))
  }))
