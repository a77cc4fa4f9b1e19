/** Connects the admin API to a node's services. Loaded on the first admin request. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import process from "node:process"
import type { ClusterManager } from "../library/cluster/ClusterManager.ts"
import { Keys } from "../library/cluster/keys/Keys.ts"
import * as NodeCipher from "../library/member/NodeCipher.ts"
import { Membership } from "../library/membership/Membership.ts"
import type { Peers } from "../library/peers/Peers.ts"
import * as Admin from "../platform/admin/AdminRoutes.ts"
import { AdminHandler } from "../platform/api/AdminHandler.ts"
import * as TypeScript from "../platform/bundler/TypeScript.ts"
import type { Catalog } from "../platform/catalog/Catalog.ts"
import * as CertificateBackup from "../platform/certificates/CertificateBackup.ts"
import type * as Certificates from "../platform/certificates/CertificateStore.ts"
import * as DomainUrls from "../platform/certificates/DomainUrls.ts"
import { AdminDomain } from "../platform/domains/AdminDomain.ts"
import * as Doctor from "../platform/health/doctor/Doctor.ts"
import type { SelfCheck } from "../platform/health/doctor/SelfCheck.ts"
import * as NodeDoctor from "../platform/health/NodeDoctor.ts"
import { Jobs } from "../platform/jobs/Jobs.ts"
import { JobStore } from "../platform/jobs/store/JobStore.ts"
import { Placer } from "../platform/placement/Placer.ts"
import * as SealedBackup from "../platform/secrets/SealedBackup.ts"
import { Sealing } from "../platform/secrets/Sealing.ts"
import type * as Secrets from "../platform/secrets/SecretStore.ts"
import { Logs } from "../platform/telemetry/logs/Logs.ts"
import { Stats } from "../platform/telemetry/stats/CallStats.ts"
import { Examiner } from "../platform/upgrade/UpgradeGate.ts"

export interface Options
  extends Required<Pick<Admin.Options, "granted" | "leave" | "reigns" | "rollouts" | "upgrades">>
{
  readonly https?: Certificates.Options
  readonly listeners?: () => DomainUrls.Listeners
  readonly requiresToken?: boolean | undefined
}

export type Services =
  | Catalog
  | ClusterManager
  | Examiner
  | Stats
  | Jobs
  | JobStore
  | Keys
  | Logs
  | Membership
  | Peers
  | Placer
  | Scope.Scope
  | Secrets.Dependencies
  | SelfCheck

const loadOffsite = Effect.promise(() => import("../platform/backup/offsite/OffsiteRunner.ts"))

export const make = Effect.fnUntraced(function*(
  { https = {}, listeners = () => ({}), requiresToken, ...options }: Options
): Effect.fn.Return<AdminHandler["Service"], never, Services> {
  const [jobs, keys, membership, placer] = [yield* JobStore, yield* Keys, yield* Membership, yield* Placer]
  const { certificates, secrets, tokens } = yield* NodeDoctor.services(https)
  const context = yield* Effect.context<ClusterManager | Secrets.Dependencies>()
  const doctor = yield* Doctor.make({
    ...options,
    certificates,
    jobs,
    secrets,
    tokens,
    keys,
    membership,
    placer,
    requiresToken
  })
  // Tests may omit services, but a real node must have them all.
  const services: Required<Omit<Admin.Options, "afterForget">> = {
    ...options,
    nodeVersion: process.versions.node,
    strip: TypeScript.strip,
    jobs,
    enqueue: (yield* Jobs).enqueue,
    keys,
    secrets,
    tokens,
    certificates,
    urls: (domains) => Effect.map(certificates.list, (all) => DomainUrls.of(domains, listeners(), all)),
    sealed: yield* Effect.provide(
      SealedBackup.make([SealedBackup.secrets, ...CertificateBackup.sections]),
      NodeCipher.layer
    ),
    offsite: (location, given) =>
      Effect.flatMap(loadOffsite, ({ prepare }) => Effect.provideContext(prepare(location, given), context)),
    sealing: yield* Sealing,
    examiner: yield* Examiner,
    membership,
    gossip: membership,
    doctor: doctor.checkup,
    placer,
    logs: yield* Logs,
    stats: yield* Stats
  }
  const admin = Admin.layer(services)
  return Context.get(
    yield* Layer.build(Layer.provide(admin, Layer.succeed(AdminDomain, https.adminDomain))),
    AdminHandler
  )
})
