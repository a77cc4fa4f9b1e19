/** The features of a node, in the order in which they start. They stop in reverse order. `Node` and the lifecycle
 * simulation both build this list, on top of membership and peer connections. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as MasterFailures from "../library/cluster/election/MasterFailures.ts"
import * as Keys from "../library/cluster/keys/Keys.ts"
import * as ManagerLayer from "../library/cluster/ManagerLayer.ts"
import { Keyring } from "../library/membership/Keyring.ts"
import * as PeerNetwork from "../library/peers/PeerNetwork.ts"
import * as StateHost from "../library/replicated/StateHost.ts"
import * as Admin from "../platform/admin/Admin.ts"
import * as PreviewExpiry from "../platform/admin/PreviewExpiry.ts"
import * as OffsiteWatcher from "../platform/backup/offsite/OffsiteWatcher.ts"
import * as Catalog from "../platform/catalog/Catalog.ts"
import * as CatalogNode from "../platform/catalog/CatalogNode.ts"
import * as Certificates from "../platform/certificates/Certificates.ts"
import type { NodeConfig } from "../platform/config/NodeConfig.ts"
import * as Deployer from "../platform/deploy/Deployer.ts"
import { AdminDomain } from "../platform/domains/AdminDomain.ts"
import * as Health from "../platform/health/Health.ts"
import * as Jobs from "../platform/jobs/Jobs.ts"
import * as ScheduleWatcher from "../platform/jobs/schedule/ScheduleWatcher.ts"
import * as Readiness from "../platform/jobs/store/Readiness.ts"
import * as Kv from "../platform/kv/Kv.ts"
import type { KvDisk } from "../platform/kv/KvDisk.ts"
import * as Lazy from "../platform/lazy/Lazy.ts"
import { RestoreDelay } from "../platform/placement/Mover.ts"
import * as Placer from "../platform/placement/Placer.ts"
import * as RolloutController from "../platform/rollout/RolloutController.ts"
import * as RemovedKeys from "../platform/secrets/RemovedKeys.ts"
import * as Sealing from "../platform/secrets/Sealing.ts"
import * as Secrets from "../platform/secrets/Secrets.ts"
import type { LogStore } from "../platform/telemetry/logs/LogStore.ts"
import * as MetricCleanup from "../platform/telemetry/MetricCleanup.ts"
import * as Telemetry from "../platform/telemetry/Telemetry.ts"
import * as Tokens from "../platform/tokens/Tokens.ts"
import type * as Volumes from "../platform/volumes/Volumes.ts"
import * as Rescue from "../platform/workflows/Rescue.ts"
import * as ConnectionFailover from "./ConnectionFailover.ts"
import * as LinkServer from "./gateway/LinkServer.ts"
import * as NodeBackground from "./NodeBackground.ts"
import * as NodeKinds from "./NodeKinds.ts"
import * as NodeRpc from "./NodeRpc.ts"
import * as NodeTrust from "./NodeTrust.ts"

export interface Options {
  readonly config: Pick<
    NodeConfig,
    "acme" | "adminAuth" | "adminDomain" | "grants" | "kvMaxBytes" | "masterTimeoutMs" | "publicTls" | "warmRestore"
  >
  /** Is kept up to date with the master's epoch. */
  readonly reign: { epoch: number }
  readonly gateway: Jobs.Options
  readonly logStore: LogStore["Service"]
  /** Encrypts secrets on a development node, which has no cluster key. */
  readonly developmentKeyring: Keyring["Service"] | undefined
  readonly nodeVersion: string
  /** Asks the node to leave the cluster. */
  readonly leave: Effect.Effect<void>
}

/** The layers that do their own I/O, which a simulation replaces. */
export interface Drivers<VolumesR, JobsA, JobsR, UpgradesE, UpgradesR, AcmeR> {
  readonly volumes: Layer.Layer<Volumes.Loader, never, VolumesR>
  /** Provides `JobStore`, `JobServer` and `Jobs.Delivery`. */
  readonly jobs: Layer.Layer<JobsA, never, JobsR>
  readonly kv: Layer.Layer<KvDisk>
  /** Provides `Upgrades` if the node has a release source. */
  readonly upgrades: Layer.Layer<never, UpgradesE, UpgradesR>
  readonly acme: Layer.Layer<never, never, AcmeR>
}

/** Builds `next` after the layers before it, with access to their services. Layers close in reverse order. */
export const andThen = <A, E, R>(next: Layer.Layer<A, E, R>) => <A2, E2, R2>(previous: Layer.Layer<A2, E2, R2>) =>
  Layer.provideMerge(next, previous)

export const layer = <VolumesR, JobsA, JobsR, UpgradesE, UpgradesR, AcmeR>(
  options: Options,
  drivers: Drivers<VolumesR, JobsA, JobsR, UpgradesE, UpgradesR, AcmeR>
) => {
  const { config, gateway } = options
  const cluster = election(options).pipe(
    andThen(catalog),
    andThen(sealing(options)),
    andThen(NodeTrust.layer),
    andThen(Layer.provide(Placer.layer, Layer.succeed(RestoreDelay, config.warmRestore ?? 0))),
    andThen(drivers.volumes),
    andThen(Telemetry.layer(options.logStore)),
    andThen(drivers.jobs),
    andThen(Jobs.layer(gateway)),
    andThen(Layer.provide(Kv.layer({ link: gateway.link, maxBytes: config.kvMaxBytes }), drivers.kv)),
    andThen(Health.layer),
    andThen(Layer.mergeAll(NodeRpc.layer, ConnectionFailover.layer, keys, states)),
    andThen(PeerNetwork.layerNode)
  )
  return cluster.pipe(
    andThen(Layer.succeed(AdminDomain, config.adminDomain)),
    andThen(Secrets.layer),
    andThen(Tokens.layer),
    andThen(Certificates.layer(config)),
    andThen(drivers.upgrades),
    andThen(RolloutController.layer),
    andThen(ScheduleWatcher.layer),
    andThen(Layer.merge(OffsiteWatcher.layer, Rescue.layer(gateway.link))),
    andThen(Layer.merge(MetricCleanup.layer, PreviewExpiry.layer)),
    andThen(Deployer.layer({ granted: config.grants?.map((_) => _.function) ?? [] })),
    andThen(Health.layerDoctor({ requiresToken: config.adminAuth !== "off" })),
    andThen(Admin.layer(options)),
    andThen(LinkServer.layer),
    andThen(NodeBackground.layer(gateway.link)),
    andThen(drivers.acme),
    andThen(Health.layerWatch)
  )
}

const election = ({ config: { masterTimeoutMs }, reign }: Options) =>
  Layer.unwrap(Effect.map(CatalogNode.Joining, (joining) =>
    ManagerLayer.layer({
      joining,
      masterTimeoutMs,
      onEpoch: (epoch) => {
        reign.epoch = epoch
      }
    }))).pipe(Layer.provideMerge(MasterFailures.layer))

const catalog = Layer.provideMerge(
  Catalog.layer,
  Layer.provide(CatalogNode.layer, [Readiness.layer, Layer.succeed(CatalogNode.Kinds, NodeKinds.all)])
)

const sealing = ({ developmentKeyring: keyring }: Options) =>
  keyring === undefined ? Sealing.layer : Layer.provide(Sealing.layer, Layer.succeed(Keyring, keyring))

const keys = RemovedKeys.layer.pipe(Layer.provide(Sealing.layerKeys), Layer.provide(Keys.layer))

const withStatePart = Lazy.fromImport(() => import("../library/replicated/StatePart.ts"))

/** Holds the replicated state of applications that embed a node. */
const states = Layer.effectDiscard(StateHost.install(withStatePart(({ adopt }) => Effect.succeed(adopt))))
