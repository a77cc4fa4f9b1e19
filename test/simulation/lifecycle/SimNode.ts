/** A node in virtual time. It shares `NodeFeatures` and `NodeShutdown` with a real node, and replaces only the parts that
 * use disks, sockets, threads and processes. */
import * as NodeCrypto from "@effect/platform-node/NodeCrypto"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import * as Background from "../../../src/library/actor/Background.ts"
import * as Problems from "../../../src/library/actor/Problems.ts"
import type { ClusterManager } from "../../../src/library/cluster/ClusterManager.ts"
import * as NodeKeyring from "../../../src/library/cluster/keys/NodeKeyring.ts"
import * as NodeMetadata from "../../../src/library/cluster/NodeMetadata.ts"
import * as NodeMeta from "../../../src/library/cluster/state/NodeMeta.ts"
import type { Store } from "../../../src/library/cluster/Store.ts"
import type { Trust } from "../../../src/library/cluster/Trust.ts"
import * as NodeCipher from "../../../src/library/member/NodeCipher.ts"
import { Cipher } from "../../../src/library/membership/Cipher.ts"
import * as ClusterKey from "../../../src/library/membership/ClusterKey.ts"
import { Keyring } from "../../../src/library/membership/Keyring.ts"
import * as Membership from "../../../src/library/membership/Membership.ts"
import * as Peers from "../../../src/library/peers/Peers.ts"
import * as PeerServer from "../../../src/library/peers/PeerServer.ts"
import * as Member from "../../../src/library/swim/Member.ts"
import { NodeBackground } from "../../../src/node/NodeBackground.ts"
import * as NodeFeatures from "../../../src/node/NodeFeatures.ts"
import * as NodeShutdown from "../../../src/node/NodeShutdown.ts"
import * as SavedMembers from "../../../src/node/storage/SavedMembers.ts"
import * as CatalogNode from "../../../src/platform/catalog/CatalogNode.ts"
import * as RenewalLoop from "../../../src/platform/certificates/acme/RenewalLoop.ts"
import * as ProbeRpc from "../../../src/platform/health/doctor/ProbeRpc.ts"
import type { Kv } from "../../../src/platform/kv/Kv.ts"
import type { KvDisk } from "../../../src/platform/kv/KvDisk.ts"
import * as Lazy from "../../../src/platform/lazy/Lazy.ts"
import { Mover } from "../../../src/platform/placement/Mover.ts"
import * as LogStore from "../../../src/platform/telemetry/logs/LogStore.ts"
import { LocalNode } from "../../../src/platform/upgrade/LocalNode.ts"
import * as Release from "../../../src/platform/upgrade/Release.ts"
import * as UpgradeNode from "../../../src/platform/upgrade/UpgradeNode.ts"
import { mulberry32 } from "../../../src/testing/World.ts"
import * as NoAssets from "../../platform/catalog/NoAssets.ts"
import { type Authority, email } from "./Authority.ts"
import type { Image, Request, Response } from "./Driver.ts"
import { SimGateway } from "./SimGateway.ts"
import * as SimJobs from "./SimJobs.ts"
import * as SimTls from "./SimTls.ts"
import * as SimVolumes from "./SimVolumes.ts"

await Effect.runPromise(Lazy.preload)

export type Handler = (request: Request) => Effect.Effect<Response>

export interface Options {
  readonly name: string
  readonly ip: string
  readonly version: string
  readonly image: Image
  readonly settings: Readonly<Record<string, string>>
  readonly authority: Authority | undefined
  readonly jobs: SimJobs.Options
  readonly kv: Layer.Layer<KvDisk>
  readonly tls: SimTls.Options
  readonly volumes: Store["Service"]
  /** The IP addresses to join. */
  readonly seeds: ReadonlyArray<string>
  /** Set if an upgrade started this node. */
  readonly launch: string | undefined
  /** Completing it makes the node leave. */
  readonly shutdown: Deferred.Deferred<void>
  readonly listeners: ProbeRpc.Listeners["Service"]
  readonly onListening: (
    handler: Handler,
    services: Context.Context<ClusterManager | Kv>,
    link: SimGateway["link"]
  ) => void
  readonly onTakeover: () => void
}

const label = "lifecycle"
const lingerMs = 200
const upgradeSettings: UpgradeNode.Settings = {
  policy: "minor,announce",
  announce: true,
  plan: { shares: [2000], holdMs: 500, calls: 0, byHand: false, deadlineMs: 600_000 }
}

/** Tokens and nonces end up in the catalog, so they must be reproducible too. */
const seededCipher = (seed: number): Layer.Layer<Cipher> => {
  const next = mulberry32(seed)
  const random = (length: number) => Uint8Array.from({ length }, () => next() * 256)
  return Layer.provide(
    Layer.effect(Cipher, Effect.map(Effect.service(Cipher), (real) => ({ ...real, random }))),
    NodeCipher.layer
  )
}

const nodeLayer = Effect.fnUntraced(
  function*(options: Options, gateway: SimGateway) {
    const { image, ip, jobs, launch, name, seeds, tls, version, volumes } = options
    const bootId = yield* Random.nextIntBetween(1, Member.maxBootId)
    const reign = { epoch: 0 }
    const self: Peers.Self = { id: name, bootId, label, epoch: Effect.sync(() => reign.epoch) }
    const saved = yield* SavedMembers.load
    const joining = seeds.length > 0 || saved?.living === true
    const keyring = NodeKeyring.make([Result.getOrThrow(ClusterKey.parse(image.key))])
    const metadata = NodeMeta.encode({
      http: `${ip}:8080`,
      rpc: `${ip}:7947`,
      data: `${ip}:7948`,
      release: version,
      eligible: launch === undefined,
      tags: {}
    })
    const join = seeds.map((seed) => `${seed}:7946`)
    return NodeFeatures.layer({
      config: {},
      reign,
      gateway: { link: gateway.port, exportIntervalMs: undefined },
      logStore: LogStore.make({ node: name, run: bootId }),
      developmentKeyring: undefined,
      nodeVersion: "24.0.0",
      leave: askToLeave(options)
    }, {
      volumes: SimVolumes.layer(volumes),
      jobs: SimJobs.layer(jobs),
      kv: options.kv,
      upgrades: upgradesLayer(options, gateway),
      acme: renewalLayer(options)
    }).pipe(
      Layer.provideMerge([
        Membership.layer({
          name,
          label,
          bind: `${ip}:7946`,
          join,
          bootId,
          restore: saved?.bytes ?? SavedMembers.none,
          metadata
        }),
        Peers.layer(self)
      ]),
      Layer.provide([
        PeerServer.layer({ self, bind: { host: ip, port: 7947 } }),
        NoAssets.layer,
        Layer.succeed(CatalogNode.Joining, joining),
        Layer.succeed(CatalogNode.Spare, undefined),
        Layer.succeed(ProbeRpc.Exposure, ProbeRpc.notExposed),
        Layer.succeed(ProbeRpc.Listeners, options.listeners),
        Layer.succeed(ProbeRpc.Settings, options.settings)
      ]),
      Layer.provide(SimTls.layer(tls)),
      Layer.provideMerge(Layer.effect(Keyring, Effect.flatMap(keyring, Effect.fromNullishOr))),
      Layer.provideMerge([seededCipher(bootId), NodeCrypto.layerDigest, Problems.layer])
    )
  },
  Layer.unwrap
)

const askToLeave = ({ shutdown }: Options): Effect.Effect<void> => Effect.asVoid(Deferred.succeed(shutdown, undefined))

const upgradesLayer = (options: Options, gateway: SimGateway) => {
  const { image, launch, name, onTakeover, version } = options
  const own = Effect.gen(function*() {
    const member = yield* Membership.Membership
    const saveMembers = Effect.provideContext(SavedMembers.save(member), yield* Effect.context<Store | Trust>())
    const takeAddress = Effect.map(saveMembers, onTakeover)
    return LocalNode.of({
      name,
      version,
      launch,
      leave: Effect.andThen((yield* Mover).evacuate, askToLeave(options)),
      installed: { release: Release.installed(image.version), entry: "shoal.js" },
      isReady: Effect.sync(() => gateway.isReady),
      setEligible: (eligible) => Effect.orDie(member.updateMetadata((meta) => NodeMetadata.update(meta, { eligible }))),
      announce: () => Effect.void,
      takeAddress,
      settle: () => Effect.as(takeAddress, true)
    })
  })
  return Layer.provide(UpgradeNode.layer(upgradeSettings), Layer.effect(LocalNode, own))
}

const renewalLayer = ({ authority }: Options) =>
  Layer.effectDiscard(
    authority === undefined ? Effect.void : Background.fork(
      "certificate renewal",
      RenewalLoop.run({
        email,
        directory: authority.directory,
        adminDomain: undefined,
        send: (request) => Effect.delay(Effect.sync(() => authority.respond(request)), 50)
      })
    )
  )

/** Runs a node until it has left the cluster. */
export const run = Effect.fnUntraced(function*(options: Options) {
  const gateway = new SimGateway(options.volumes, Effect.runForkWith(yield* Effect.context()), options.image)
  const services = yield* NodeShutdown.build(nodeLayer(options, gateway))
  const { failed, flushLogs } = Context.get(services, NodeBackground)
  const member = Context.get(services, Membership.Membership)
  const context = Context.merge(yield* Effect.context<Store>(), services)
  const saving = Background.supervise("member list saving", SavedMembers.savePeriodically(member))
  yield* Effect.forkScoped(Effect.provideContext(saving, context))
  options.onListening((request) => Effect.provideContext(gateway.handle(request), context), context, gateway.link)

  yield* Effect.raceAllFirst([Deferred.await(options.shutdown), member.conflict, failed])
  const leave = NodeShutdown.makeLeave({
    isRestart: () => false,
    isRemoved: () => false,
    windDown: Effect.succeed("before-drain"),
    drain: Effect.sleep(lingerMs),
    flushLogs
  })
  yield* Effect.flatten(Effect.provideContext(leave, context))
}, Effect.scoped)
