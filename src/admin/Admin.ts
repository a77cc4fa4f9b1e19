/** Assembles the admin API of a full node from the routes of each resource. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { Catalog } from "../catalog/Catalog.ts"
import type { Certificates } from "../certificates/Certificates.ts"
import { ClusterManager } from "../cluster/ClusterManager.ts"
import type { Keys } from "../cluster/keys/Keys.ts"
import type { Jobs } from "../jobs/Jobs.ts"
import type { JobStore } from "../jobs/store/JobStore.ts"
import type { SealedBackup } from "../secrets/SealedBackup.ts"
import type { Logs } from "../telemetry/logs/Logs.ts"
import type { Tokens } from "../tokens/Tokens.ts"
import type { Upgrades } from "../upgrade/Upgrades.ts"
import { json } from "./AdminError.ts"
import { AdminHandler } from "./AdminHandler.ts"
import * as AdminRouter from "./AdminRouter.ts"
import * as CertificateRoutes from "./CertificateRoutes.ts"
import * as ClusterRoutes from "./ClusterRoutes.ts"
import * as DomainRoutes from "./DomainRoutes.ts"
import * as FunctionRoutes from "./FunctionRoutes.ts"
import * as GossipRoutes from "./GossipRoutes.ts"
import * as JobRoutes from "./JobRoutes.ts"
import * as KeyRoutes from "./KeyRoutes.ts"
import { load as loadSchedules } from "./LazySchedules.ts"
import * as LogRoute from "./LogRoute.ts"
import * as MemberRoutes from "./MemberRoutes.ts"
import * as ReignRecorder from "./ReignRecorder.ts"
import type * as Schemas from "./Schemas.ts"
import * as SecretRoutes from "./SecretRoutes.ts"
import * as TokenRoutes from "./TokenRoutes.ts"
import * as UpgradeRoutes from "./UpgradeRoutes.ts"

/** Omitting a service disables the routes that need it. */
export interface Options extends FunctionRoutes.Options, Omit<MemberRoutes.Options, "view"> {
  readonly keys?: Keys["Service"]
  readonly jobs?: JobStore["Service"]
  readonly enqueue?: Jobs["Service"]["enqueue"]
  readonly sealed?: SealedBackup
  readonly tokens?: Tokens["Service"]
  readonly certificates?: Certificates
  /** Returns the public URLs of domains. */
  readonly urls?: (domains: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<string>>
  readonly doctor?: Effect.Effect<Schemas.Checkup>
  readonly logs?: Logs["Service"]
  readonly upgrades?: Upgrades["Service"] | undefined
  /** Returns the recent changes of master. If omitted, the layer starts recording them when it is built. */
  readonly reigns?: ReignRecorder.Record
}

const loadBackup = Effect.promise(() => import("./backup/BackupRoutes.ts"))

export const layer = (options: Options): Layer.Layer<AdminHandler, never, Catalog | ClusterManager> =>
  Layer.effect(AdminHandler)(Effect.gen(function*() {
    const { doctor, enqueue, jobs, keys, logs, upgrades } = options
    const { view } = yield* ClusterManager
    const base = { ...AdminRouter.common, ...(options.certificates && CertificateRoutes.make(options.certificates)) }
    return yield* AdminRouter.make<Catalog | ClusterManager>({
      ...MemberRoutes.make({ ...options, view }),
      ...ClusterRoutes.make(options.reigns ?? (yield* ReignRecorder.make), upgrades !== undefined),
      ...DomainRoutes.handlers,
      ...FunctionRoutes.make(options),
      ...(options.gossip && GossipRoutes.make(options.gossip)),
      ...(options.secrets && SecretRoutes.make(options.secrets, options.sealed)),
      ...(options.tokens && TokenRoutes.make(options.tokens)),
      ...(keys && KeyRoutes.make(keys)),
      "cluster.doctor": doctor && (() => Effect.flatMap(doctor, (checkup) => json(200, checkup))),
      "cluster.logs": logs && (({ query }) => LogRoute.read(logs, query)),
      "functions.backup": ({ query }) => Effect.flatMap(loadBackup, (_) => _.backup(query, options.sealed)),
      "functions.backupWithPassphrase": (request) =>
        Effect.flatMap(loadBackup, (_) => _.backupWithPassphrase(request, options.sealed)),
      "functions.restore": ({ body }) => Effect.flatMap(loadBackup, (_) => _.restore(body)),
      "functions.sendBundle": ({ body, params }) =>
        Effect.flatMap(loadBackup, (_) => _.receiveBundle(params.digest, body)),
      "schedules.list": jobs && ((request) => Effect.flatMap(loadSchedules, (_) => _.list(jobs, request))),
      "schedules.run": enqueue && ((request) => Effect.flatMap(loadSchedules, (_) => _.run(enqueue, request))),
      "release.status": () => UpgradeRoutes.read(upgrades),
      "release.change": ({ body }) => UpgradeRoutes.runCommand(upgrades, body),
      ...base,
      ...(jobs && { ...JobRoutes.make(jobs), metrics: JobRoutes.withGauges(jobs, base.metrics) })
    })
  }))
