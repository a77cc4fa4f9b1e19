/** Assembles the admin API of a full node from the routes of each resource. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import { Keys } from "../../library/cluster/keys/Keys.ts"
import type { Trust } from "../../library/cluster/Trust.ts"
import type { Cipher } from "../../library/membership/Cipher.ts"
import { Membership } from "../../library/membership/Membership.ts"
import type { MemberId } from "../../library/swim/Member.ts"
import type { AdminHandler } from "../api/AdminHandler.ts"
import * as AdminRouter from "../api/AdminRouter.ts"
import * as OffsiteRoutes from "../backup/OffsiteRoutes.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CertificateMetrics from "../certificates/CertificateMetrics.ts"
import { Certificates } from "../certificates/Certificates.ts"
import type { Deployer } from "../deploy/Deployer.ts"
import type { AdminDomain } from "../domains/AdminDomain.ts"
import type { Activity } from "../health/activity/Activity.ts"
import * as AlertRoutes from "../health/alerts/AlertRoutes.ts"
import * as Dismissals from "../health/Dismissals.ts"
import type { Doctor } from "../health/Health.ts"
import * as Machines from "../health/Machines.ts"
import type * as ReignRecorder from "../health/ReignRecorder.ts"
import * as JobMetrics from "../jobs/JobMetrics.ts"
import { Jobs } from "../jobs/Jobs.ts"
import { JobStore } from "../jobs/store/JobStore.ts"
import { Kv } from "../kv/Kv.ts"
import * as Lazy from "../lazy/Lazy.ts"
import type { LocalGateway } from "../placement/LocalGateway.ts"
import { Placer } from "../placement/Placer.ts"
import { RolloutController } from "../rollout/RolloutController.ts"
import type { Sealing } from "../secrets/Sealing.ts"
import { Secrets } from "../secrets/Secrets.ts"
import { Logs } from "../telemetry/logs/Logs.ts"
import type { Stats } from "../telemetry/stats/CallStats.ts"
import * as Environments from "../tokens/Environments.ts"
import * as ProjectGrant from "../tokens/ProjectGrant.ts"
import { Tokens } from "../tokens/Tokens.ts"
import * as Pacing from "../upgrade/Pacing.ts"
import { Examiner } from "../upgrade/UpgradeGate.ts"
import { Upgrades } from "../upgrade/Upgrades.ts"
import type * as Volumes from "../volumes/Volumes.ts"
import * as WorkflowUse from "../workflows/WorkflowUse.ts"
import * as ActivityRoutes from "./ActivityRoutes.ts"
import * as CertificateRoutes from "./CertificateRoutes.ts"
import * as ClusterRoutes from "./ClusterRoutes.ts"
import * as DomainRoutes from "./DomainRoutes.ts"
import * as FunctionRoutes from "./FunctionRoutes.ts"
import * as GossipRoutes from "./GossipRoutes.ts"
import * as JobRoutes from "./JobRoutes.ts"
import * as KeyRoutes from "./KeyRoutes.ts"
import * as KvRoutes from "./KvRoutes.ts"
import * as LogRoute from "./LogRoute.ts"
import * as MemberRoutes from "./MemberRoutes.ts"
import * as SecretRoutes from "./SecretRoutes.ts"
import * as TokenRoutes from "./TokenRoutes.ts"
import * as UpgradeRoutes from "./UpgradeRoutes.ts"
import * as VolumeRoutes from "./VolumeRoutes.ts"

export interface Options {
  /** Makes the node leave the cluster and stop. */
  readonly leave: Effect.Effect<void>
  /** The version of Node.js that runs this node's functions. */
  readonly nodeVersion: string
}

/** `Admin` passes these services in. Importing their modules here would create a cycle between the built package's
 * chunks, which users' bundlers cannot drop. */
export interface Parts {
  readonly deployer: Deployer["Service"]
  readonly doctor: Doctor["Service"]
  readonly reigns: ReignRecorder.Record
}

export type Services =
  | Activity
  | AdminDomain
  | Cipher
  | Examiner
  | FunctionRoutes.Services
  | Jobs
  | JobStore
  | Keys
  | Kv
  | LocalGateway
  | Logs
  | Membership
  | Placer
  | RolloutController
  | Sealing
  | Secrets
  | Stats
  | Tokens
  | Trust
  | Volumes.Loader

const withBackup = Lazy.fromImport(() => import("../backup/BackupRoutes.ts"))
const withKvData = Lazy.fromImport(() => import("./KvDataRoutes.ts"))
const withOffsite = Lazy.fromImport(() => import("../backup/offsite/OffsiteSetup.ts"))
const withProjects = Lazy.fromImport(() => import("./ProjectRoutes.ts"))
const withSchedules = Lazy.fromImport(() => import("./ScheduleRoutes.ts"))
const withSql = Lazy.fromImport(() => import("./SqlRoutes.ts"))
const withWorkflows = Lazy.fromImport(() => import("./WorkflowRoutes.ts"))

const workflows: AdminRouter.Handlers<Services> = {
  "workflows.counts": (request) => withWorkflows((_) => _.counts(request)),
  "workflows.wake": (request) => withWorkflows((_) => _.wake(request)),
  "workflows.list": (request) => withWorkflows((_) => _.list(request)),
  "workflows.get": (request) => withWorkflows((_) => _.get(request)),
  "workflows.cancel": (request) => withWorkflows((_) => _.cancel(request)),
  "workflows.resume": (request) => withWorkflows((_) => _.resume(request)),
  "workflows.retry": (request) => withWorkflows((_) => _.retry(request))
}

const refreshWorkflowMetrics = Effect.when(withWorkflows((_) => _.refreshMetrics), WorkflowUse.isPossible)

const kvData: AdminRouter.Handlers<Services> = {
  "kvData.namespaces": (request) => withKvData((_) => _.namespaces(request)),
  "kvData.removeNamespace": (request) => withKvData((_) => _.removeNamespace(request)),
  "kvData.setLimit": (request) => withKvData((_) => _.setLimit(request)),
  "kvData.keys": (request) => withKvData((_) => _.keys(request)),
  "kvData.get": (request) => withKvData((_) => _.get(request)),
  "kvData.put": (request) => withKvData((_) => _.put(request)),
  "kvData.delete": (request) => withKvData((_) => _.remove(request)),
  "kvData.export": (request) => withKvData((_) => _.exportKeys(request)),
  "kvData.import": (request) => withKvData((_) => _.importKeys(request))
}

const sql: AdminRouter.Handlers<Services> = {
  "sql.query": (request) => withSql((_) => _.query(request)),
  "sql.migrate": (request) => withSql((_) => _.migrate(request)),
  "sql.plan": (request) => withSql((_) => _.plan(request)),
  "sql.upload": (request) => withSql((_) => _.upload(request)),
  "sql.replace": (request) => withSql((_) => _.replace(request))
}

const projects = (
  options: Pick<FunctionRoutes.Options, "deployer" | "nodeVersion">
): AdminRouter.Handlers<Services> => ({
  "projects.list": (request) => withProjects((_) => _.list(request)),
  "projects.show": (request) => withProjects((_) => _.show(request)),
  "projects.plan": (request) => withProjects((_) => _.plan(request, options)),
  "projects.sendBundle": (request) => withProjects((_) => _.sendBundle(request)),
  "projects.deploy": (request) => withProjects((_) => _.deploy(request, options)),
  "projects.rollback": (request) => withProjects((_) => _.rollback(request)),
  "projects.remove": (request) => withProjects((_) => _.remove(request))
})

/** Gives a project's token the functions that the project owns at the time of the request. */
const withProjectGrants = (
  catalog: Catalog["Service"],
  { handle }: AdminHandler["Service"]
): AdminHandler["Service"] => ({
  handle: (request, starter) => {
    const { grant } = request
    if (grant?.project === undefined) return handle(request, starter)
    return Effect.flatMap(
      Effect.all([catalog.list, Effect.provideService(Environments.exclude(grant), Catalog, catalog)]),
      ([all, limited]) => handle({ ...request, grant: ProjectGrant.expand(limited, all) }, starter)
    )
  }
})

export const make = Effect.fnUntraced(function*(
  { leave, nodeVersion }: Options,
  { deployer, doctor, reigns }: Parts
): Effect.fn.Return<AdminHandler["Service"], never, Services> {
  const catalog = yield* Catalog
  const certificates = yield* Certificates
  const examiner = yield* Examiner
  const jobs = yield* JobStore
  const kv = yield* Kv
  const logs = yield* Logs
  const membership = yield* Membership
  const placer = yield* Placer
  const { enqueue } = yield* Jobs
  const { view } = yield* ClusterManager
  // Only a node with a release source has this service.
  const upgrades = Option.getOrUndefined(yield* Effect.serviceOption(Upgrades))
  const context = yield* Effect.context<Services>()
  const forget = (name: MemberId) =>
    Effect.provideContext(
      Effect.tap(KvRoutes.forget(kv, membership, name), Effect.all([Machines.remove(name), Dismissals.add(name)])),
      context
    )
  const dismissSelf = Effect.provideContext(Effect.flatMap(view, ({ self }) => Dismissals.add(self)), context)
  const beforeScrape = Effect.all([
    JobMetrics.makeRefresh(jobs, catalog.isRemoved),
    Effect.flatMap(certificates.list, CertificateMetrics.update),
    Effect.provideContext(refreshWorkflowMetrics, context)
  ])
  const router = yield* AdminRouter.make<Services>(
    {
      ...MemberRoutes.make({
        view,
        leave: Effect.all([dismissSelf, leave], { concurrency: 2, discard: true }),
        membership,
        forget
      }),
      ...ClusterRoutes.make(reigns, upgrades !== undefined),
      ...DomainRoutes.handlers,
      ...FunctionRoutes.make({ deployer, placer, nodeVersion, rollouts: yield* RolloutController }),
      ...ActivityRoutes.make(placer),
      ...GossipRoutes.make(membership),
      ...SecretRoutes.make(yield* Secrets, placer.survey),
      ...TokenRoutes.make(yield* Tokens),
      ...KeyRoutes.make(yield* Keys),
      ...CertificateRoutes.make(certificates),
      ...JobRoutes.make(jobs, catalog),
      ...KvRoutes.make(kv),
      ...kvData,
      ...sql,
      ...workflows,
      ...projects({ deployer, nodeVersion }),
      ...OffsiteRoutes.handlers,
      "offsite.enable": ({ payload }) => withOffsite((_) => _.enable(payload)),
      "offsite.preview": ({ payload }) => withOffsite((_) => _.preview(payload)),
      "offsite.list": () => withOffsite((_) => _.list),
      ...AlertRoutes.handlers,
      ...UpgradeRoutes.make(upgrades),
      ...VolumeRoutes.make(placer),
      "cluster.doctor": () => doctor.checkup,
      "cluster.baseline": ({ payload: { functions, node } }) =>
        Effect.flatMap(
          examiner,
          ({ findStarved, record }) => Effect.andThen(Pacing.awaitTurn(findStarved), record(node, functions))
        ),
      "cluster.verify": ({ payload: { accept, baseline, node } }) =>
        Effect.flatMap(examiner, (_) => _.verify(node, baseline, accept)),
      "cluster.logs": (request) => LogRoute.read(logs, request),
      "functions.backup": ({ query }) => withBackup((_) => _.backup(query)),
      "functions.backupWithPassphrase": ({ payload, query }) => withBackup((_) => _.backup(query, payload)),
      "functions.restore": ({ payload }) => withBackup((_) => _.restore(payload)),
      "secrets.restore": ({ payload }) => withBackup(({ sealed }) => Effect.flatMap(sealed, (_) => _.restore(payload))),
      "schedules.list": (request) => withSchedules((_) => _.list(jobs, request)),
      "schedules.run": (request) => withSchedules((_) => _.run(enqueue, request))
    },
    { beforeScrape }
  )
  return withProjectGrants(catalog, router)
})
