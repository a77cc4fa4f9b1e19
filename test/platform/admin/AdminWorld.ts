/** Runs the admin API on a simulated cluster. */
import * as NodeCrypto from "@effect/platform-node/NodeCrypto"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Grant } from "../../../src/contract/protocol/Grant.ts"
import type { Starter } from "../../../src/contract/StartupCheck.ts"
import { ClusterManager } from "../../../src/library/cluster/ClusterManager.ts"
import { Keys } from "../../../src/library/cluster/keys/Keys.ts"
import { alwaysCurrent, Trust } from "../../../src/library/cluster/Trust.ts"
import * as NodeCipher from "../../../src/library/member/NodeCipher.ts"
import { Membership, NotFailed } from "../../../src/library/membership/Membership.ts"
import * as Admin from "../../../src/platform/admin/Admin.ts"
import { AdminHandler, type Request } from "../../../src/platform/api/AdminHandler.ts"
import * as Catalog from "../../../src/platform/catalog/Catalog.ts"
import { Certificates } from "../../../src/platform/certificates/Certificates.ts"
import * as Deployer from "../../../src/platform/deploy/Deployer.ts"
import { AdminDomain } from "../../../src/platform/domains/AdminDomain.ts"
import * as DomainRecord from "../../../src/platform/domains/DomainRecord.ts"
import { Activity } from "../../../src/platform/health/activity/Activity.ts"
import { Ledger, type Reading } from "../../../src/platform/health/activity/Ledger.ts"
import { Outbox } from "../../../src/platform/health/activity/Outbox.ts"
import { Listeners } from "../../../src/platform/health/doctor/ProbeRpc.ts"
import { Doctor } from "../../../src/platform/health/Health.ts"
import { Jobs } from "../../../src/platform/jobs/Jobs.ts"
import { JobStore } from "../../../src/platform/jobs/store/JobStore.ts"
import { Kv } from "../../../src/platform/kv/Kv.ts"
import * as Lazy from "../../../src/platform/lazy/Lazy.ts"
import * as LocalGateway from "../../../src/platform/placement/LocalGateway.ts"
import type { Placer } from "../../../src/platform/placement/Placer.ts"
import * as ProjectRecord from "../../../src/platform/projects/ProjectRecord.ts"
import * as RolloutController from "../../../src/platform/rollout/RolloutController.ts"
import * as RolloutRecord from "../../../src/platform/rollout/RolloutRecord.ts"
import { Sealing } from "../../../src/platform/secrets/Sealing.ts"
import * as SecretRecord from "../../../src/platform/secrets/SecretRecord.ts"
import { Secrets } from "../../../src/platform/secrets/Secrets.ts"
import { Logs } from "../../../src/platform/telemetry/logs/Logs.ts"
import { Stats } from "../../../src/platform/telemetry/stats/CallStats.ts"
import * as TokenRecord from "../../../src/platform/tokens/TokenRecord.ts"
import * as Tokens from "../../../src/platform/tokens/Tokens.ts"
import { Upgrades } from "../../../src/platform/upgrade/Upgrades.ts"
import * as Volumes from "../../../src/platform/volumes/Volumes.ts"
import { CatalogCluster } from "../catalog/CatalogCluster.ts"
import * as IdlePlacer from "../placement/IdlePlacer.ts"
import * as IdleExaminer from "../upgrade/IdleExaminer.ts"
import * as MemoryUpgrades from "./MemoryUpgrades.ts"

export interface Asked {
  readonly status: number
  readonly contentType: string
  readonly body: unknown
  readonly allow?: ReadonlyArray<string> | undefined
  readonly headers?: Readonly<Record<string, string>> | undefined
}

await Effect.runPromise(Lazy.preload)

/** One member named "gone" has failed. */
const membership = Layer.mock(Membership)({
  label: "",
  members: Effect.succeed([]),
  forget: (name) =>
    name === "gone"
      ? Effect.void
      : Effect.fail(new NotFailed({ name, status: name === "b" ? "alive" : undefined }))
})

const at = "2026-01-31T12:00:00.000Z"

/** The log of a function `hello` that wrote three lines. */
const selectsHello = (filter: Parameters<Logs["Service"]["read"]>[0]): boolean =>
  (filter.function ?? "hello") === "hello" && filter.functions?.includes("hello") !== false

const logs: Logs["Service"] = {
  read: (filter) =>
    Effect.succeed({
      events: !selectsHello(filter) ? [] : ["one", "two", "three"].map((text) => ({
        event: "line",
        at,
        node: "a",
        level: filter.level ?? "info",
        function: "hello",
        version: null,
        callId: filter.callId ?? null,
        text
      })),
      taken: Effect.void,
      rest: Stream.make([{ event: "lost", at, node: "b", function: "hello", lines: 7 }])
    })
}

const whole = (body: Uint8Array | Stream.Stream<Uint8Array>): Effect.Effect<Uint8Array> =>
  body instanceof Uint8Array
    ? Effect.succeed(body)
    : Effect.map(Stream.runCollect(body), (parts) => Buffer.concat(parts))

const noActivity: Reading = { ledger: new Ledger("", 0), now: 0, shortfall: undefined }

/** Replaces the services that a test is about. */
export interface Overrides {
  readonly activity?: Reading
  readonly certificates?: Layer.Layer<Certificates>
  /** The namespaces that have a key. */
  readonly filled?: ReadonlyArray<string>
  readonly granted?: ReadonlyArray<string>
  readonly jobs?: Layer.Layer<JobStore>
  readonly kv?: Partial<Kv["Service"]>
  readonly placer?: Layer.Layer<Placer>
  readonly secrets?: Layer.Layer<Secrets>
  readonly seed?: number
  readonly starter?: Starter
}

/** The services below a node's admin API. */
export const services = (cluster: CatalogCluster, node: string, overrides: Overrides = {}) =>
  Layer.mergeAll(
    overrides.certificates ?? Layer.mock(Certificates)({ list: Effect.succeed([]) }),
    overrides.jobs ??
      Layer.mock(JobStore)({
        kind: "embedded",
        counts: () => Effect.succeed([]),
        list: () => Effect.succeed([]),
        isPartial: Effect.succeed(false)
      }),
    overrides.placer ?? IdlePlacer.layer(),
    overrides.secrets ?? Layer.mock(Secrets)({ list: Effect.succeed([]), require: () => Effect.void }),
    membership,
    IdleExaminer.layer,
    NodeCipher.layer,
    NodeCrypto.layerDigest,
    Layer.mock(Activity)({ outbox: new Outbox(), read: () => Effect.succeed(overrides.activity ?? noActivity) }),
    Layer.mock(Jobs)({}),
    Layer.mock(Keys)({}),
    Layer.mock(Kv)({
      awaitChange: () => () => {},
      exists: Effect.succeed(false),
      namespaces: Effect.succeed((overrides.filled ?? []).map((namespace) => ({ namespace, keys: 1, bytes: 1 }))),
      review: () => Effect.undefined,
      run: ({ _tag }) =>
        _tag === "Put" ? Effect.succeed({ _tag: "Written", version: "1" }) : Effect.die(`unexpected ${_tag}`),
      runAll: (operations) => Effect.succeed(operations.map(() => ({ _tag: "Written", version: "1" }))),
      ...overrides.kv
    }),
    Layer.mock(Sealing)({}),
    Layer.mock(Volumes.Loader)({}),
    Layer.succeed(AdminDomain, undefined),
    Layer.succeed(Catalog.Catalog, cluster.catalog(node)),
    Layer.succeed(ClusterManager, cluster.manager(node)),
    Layer.succeed(Doctor, { checkup: Effect.succeed({ node, findings: [] }) }),
    Layer.succeed(Listeners, () => ({})),
    Layer.succeed(Logs, logs),
    Layer.succeed(Trust, alwaysCurrent),
    Layer.succeed(Stats, { of: () => Effect.succeed(new Map()) })
  )

/** Builds a node's admin API, with real deploys, rollouts and tokens. */
export const layer = (
  cluster: CatalogCluster,
  node: string,
  overrides: Overrides & { readonly leave?: Effect.Effect<void> } = {}
): Layer.Layer<AdminHandler> =>
  Admin.layer({ leave: overrides.leave ?? Effect.void, nodeVersion: "24.0.0" }).pipe(
    Layer.provide(Deployer.layer({ granted: overrides.granted ?? [] })),
    Layer.provide([RolloutController.layer, Tokens.layer]),
    Layer.provide([services(cluster, node, overrides), LocalGateway.layer])
  )

export const started = (ids: ReadonlyArray<string> = ["a", "b", "c"], overrides: Overrides = {}) => {
  const kinds = [
    DomainRecord.kind,
    RolloutRecord.kind,
    SecretRecord.kind,
    TokenRecord.kind,
    ProjectRecord.kind,
    ProjectRecord.pageKind
  ]
  const cluster = new CatalogCluster({ seed: overrides.seed ?? 1, ids, kinds })
  const { upgrades } = MemoryUpgrades.make()
  let left = 0
  cluster.world.runFor(100)
  cluster.reign(4, "a", { replicas: ["b"] })
  cluster.world.runFor(100)
  const send = (at: string, method: string, url: string, body?: unknown, grant?: Grant) => {
    const [path = "", query = ""] = url.split("?")
    const leave = Effect.sync(() => void left++)
    const admin = Layer.provide(layer(cluster, at, { ...overrides, leave }), Layer.succeed(Upgrades, upgrades))
    const text = typeof body === "string" ? body : body === undefined ? undefined : JSON.stringify(body)
    const request: Request = {
      method,
      path,
      query,
      body: text === undefined ? undefined : new TextEncoder().encode(text),
      callId: "call-1",
      grant
    }
    return Effect.scoped(
      Effect.gen(function*(): Effect.fn.Return<Asked, never, Scope.Scope> {
        const reply = yield* Context.get(yield* Layer.build(admin), AdminHandler).handle(request, overrides.starter)
        const answer = new TextDecoder().decode(yield* whole(reply.body))
        return { ...reply, body: reply.contentType === "application/json" ? JSON.parse(answer) : answer }
      })
    )
  }
  const ask = (...request: Parameters<typeof send>): Asked => cluster.get(send(...request))
  return { cluster, ask, send, left: () => left }
}
