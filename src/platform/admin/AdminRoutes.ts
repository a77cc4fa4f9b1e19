/** Assembles the admin API of a full node from the routes of each resource. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import type { Keys } from "../../library/cluster/keys/Keys.ts"
import * as AdminError from "../api/AdminError.ts"
import { AdminHandler } from "../api/AdminHandler.ts"
import * as AdminRouter from "../api/AdminRouter.ts"
import type * as Schemas from "../api/Schemas.ts"
import * as OffsiteRoutes from "../backup/OffsiteRoutes.ts"
import type { Catalog } from "../catalog/Catalog.ts"
import * as CertificateMetrics from "../certificates/CertificateMetrics.ts"
import type { Certificates } from "../certificates/CertificateStore.ts"
import * as AlertRoutes from "../health/alerts/AlertRoutes.ts"
import * as Machines from "../health/Machines.ts"
import * as ReignRecorder from "../health/ReignRecorder.ts"
import * as JobMetrics from "../jobs/JobMetrics.ts"
import type { Jobs } from "../jobs/Jobs.ts"
import type { JobStore } from "../jobs/store/JobStore.ts"
import * as Lazy from "../lazy/Lazy.ts"
import type { SealedBackup } from "../secrets/SealedBackup.ts"
import type { Sealing } from "../secrets/Sealing.ts"
import type { Logs } from "../telemetry/logs/Logs.ts"
import type { Tokens } from "../tokens/TokenStore.ts"
import type { Examiner } from "../upgrade/UpgradeGate.ts"
import type { Upgrades } from "../upgrade/Upgrades.ts"
import * as CertificateRoutes from "./CertificateRoutes.ts"
import * as ClusterRoutes from "./ClusterRoutes.ts"
import * as DomainRoutes from "./DomainRoutes.ts"
import * as FunctionRoutes from "./FunctionRoutes.ts"
import * as GossipRoutes from "./GossipRoutes.ts"
import * as JobRoutes from "./JobRoutes.ts"
import * as KeyRoutes from "./KeyRoutes.ts"
import * as LogRoute from "./LogRoute.ts"
import * as MemberRoutes from "./MemberRoutes.ts"
import * as SecretRoutes from "./SecretRoutes.ts"
import * as TokenRoutes from "./TokenRoutes.ts"
import * as UpgradeRoutes from "./UpgradeRoutes.ts"
import * as VolumeRoutes from "./VolumeRoutes.ts"

/** Omitting a service disables the routes that need it. */
export interface Options extends FunctionRoutes.Options, Omit<MemberRoutes.Options, "view"> {
  readonly keys?: Keys["Service"]
  readonly jobs?: JobStore["Service"]
  readonly enqueue?: Jobs["Service"]["enqueue"]
  readonly sealed?: SealedBackup
  readonly offsite?: OffsiteRoutes.Prepare
  readonly sealing?: Sealing["Service"]
  readonly tokens?: Tokens["Service"]
  readonly certificates?: Certificates
  readonly doctor?: Effect.Effect<Schemas.Checkup>
  readonly examiner?: Effect.Effect<Examiner> | undefined
  readonly logs?: Logs["Service"]
  readonly upgrades?: Upgrades["Service"] | undefined
  /** Returns the recent changes of master. If omitted, the layer starts recording them when it is built. */
  readonly reigns?: ReignRecorder.Record
}

const withBackup = Lazy.fromImport(() => import("../backup/BackupRoutes.ts"))
const withSchedules = Lazy.fromImport(() => import("./ScheduleRoutes.ts"))

export const layer = (options: Options): Layer.Layer<AdminHandler, never, Catalog | ClusterManager> =>
  Layer.effect(AdminHandler)(Effect.gen(function*() {
    const { certificates, doctor, enqueue, examiner, jobs, keys, logs, sealed, upgrades } = options
    const { view } = yield* ClusterManager
    const context = yield* Effect.context<Catalog | ClusterManager>()
    const afterForget = (name: string) => Effect.provideContext(Machines.remove(name), context)
    const examine: Effect.Effect<Examiner, AdminError.AdminError> = examiner ??
      Effect.fail(AdminError.notFound("this node cannot check changes"))
    const beforeScrape = Effect.all([
      jobs ? JobMetrics.makeRefresh(jobs) : Effect.void,
      certificates ? Effect.flatMap(certificates.list, CertificateMetrics.update) : Effect.void
    ])
    return yield* AdminRouter.make<Catalog | ClusterManager>({
      ...MemberRoutes.make({ ...options, view, afterForget }),
      ...ClusterRoutes.make(options.reigns ?? (yield* ReignRecorder.make), upgrades !== undefined),
      ...DomainRoutes.handlers,
      ...FunctionRoutes.make(options),
      ...(options.gossip && GossipRoutes.make(options.gossip)),
      ...(options.secrets && SecretRoutes.make(options.secrets, sealed, options.placer?.survey)),
      ...(options.tokens && TokenRoutes.make(options.tokens)),
      ...(keys && KeyRoutes.make(keys)),
      ...(certificates && CertificateRoutes.make(certificates)),
      ...(jobs && JobRoutes.make(jobs)),
      ...OffsiteRoutes.make(options.offsite),
      ...AlertRoutes.make(options.sealing),
      ...UpgradeRoutes.make(upgrades),
      ...VolumeRoutes.make(options.placer),
      "cluster.doctor": doctor && (() => doctor),
      "cluster.baseline": ({ payload: { functions, node } }) =>
        Effect.flatMap(examine, (_) => _.record(node, functions)),
      "cluster.verify": ({ payload: { accept, baseline, node } }) =>
        Effect.flatMap(examine, (_) => _.verify(node, baseline, accept)),
      "cluster.logs": logs && ((request) => LogRoute.read(logs, request)),
      "functions.backup": ({ query }) => withBackup((_) => _.backup(query, sealed)),
      "functions.backupWithPassphrase": ({ payload, query }) => withBackup((_) => _.backup(query, sealed, payload)),
      "functions.restore": ({ payload }) => withBackup((_) => _.restore(payload)),
      "schedules.list": jobs && ((request) => withSchedules((_) => _.list(jobs, request))),
      "schedules.run": enqueue && ((request) => withSchedules((_) => _.run(enqueue, request)))
    }, { beforeScrape })
  }))
