/** Runs the admin API on a simulated cluster. */
import * as NodeCrypto from "@effect/platform-node/NodeCrypto"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { ClusterManager } from "../../../src/library/cluster/ClusterManager.ts"
import * as NodeCipher from "../../../src/library/member/NodeCipher.ts"
import { Membership, NotFailed } from "../../../src/library/membership/Membership.ts"
import * as Admin from "../../../src/platform/admin/AdminRoutes.ts"
import { AdminHandler, type Request } from "../../../src/platform/api/AdminHandler.ts"
import * as Catalog from "../../../src/platform/catalog/Catalog.ts"
import * as DomainRecord from "../../../src/platform/domains/DomainRecord.ts"
import type { Grant } from "../../../src/platform/functions/protocol/Grant.ts"
import { JobStore } from "../../../src/platform/jobs/store/JobStore.ts"
import * as RolloutController from "../../../src/platform/rollout/RolloutController.ts"
import * as RolloutRecord from "../../../src/platform/rollout/RolloutRecord.ts"
import * as SecretRecord from "../../../src/platform/secrets/SecretRecord.ts"
import { Secrets } from "../../../src/platform/secrets/SecretStore.ts"
import type { Logs } from "../../../src/platform/telemetry/logs/Logs.ts"
import { Stats } from "../../../src/platform/telemetry/stats/CallStats.ts"
import * as TokenRecord from "../../../src/platform/tokens/TokenRecord.ts"
import * as Tokens from "../../../src/platform/tokens/TokenStore.ts"
import { CatalogCluster } from "../catalog/CatalogCluster.ts"
import * as MemoryUpgrades from "./MemoryUpgrades.ts"

export interface Asked {
  readonly status: number
  readonly contentType: string
  readonly body: unknown
  readonly allow?: ReadonlyArray<string> | undefined
  readonly headers?: Readonly<Record<string, string>> | undefined
}

/** One member named "gone" has failed. */
const membership = {
  forget: (name: string) =>
    name === "gone"
      ? Effect.void
      : Effect.fail(new NotFailed({ name, status: name === "b" ? "alive" : undefined }))
}

const gossip = Effect.runSync(
  Effect.provide(Membership, Layer.mock(Membership)({ label: "", members: Effect.succeed([]) }))
)

const secrets = Effect.runSync(
  Effect.provide(Secrets, Layer.mock(Secrets)({ list: Effect.succeed([]), require: () => Effect.void }))
)

const jobs = Effect.runSync(
  Effect.provide(JobStore, Layer.mock(JobStore)({ kind: "embedded", counts: () => Effect.succeed([]) }))
)

const unsupported = () => Effect.die("the test cluster only routes this request")

const at = "2026-01-31T12:00:00.000Z"

/** The log of a function `hello` that wrote three lines. */
const logs: Logs["Service"] = {
  read: (filter) =>
    Effect.succeed({
      events: (filter.function ?? "hello") !== "hello" ? [] : ["one", "two", "three"].map((text) => ({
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

export const started = (ids: ReadonlyArray<string> = ["a", "b", "c"], overrides: Partial<Admin.Options> = {}) => {
  const kinds = [DomainRecord.kind, RolloutRecord.kind, SecretRecord.kind, TokenRecord.kind]
  const cluster = new CatalogCluster({ seed: 1, ids, kinds })
  const { upgrades } = MemoryUpgrades.make()
  let left = 0
  cluster.world.runFor(100)
  cluster.reign(4, "a", { replicas: ["b"] })
  cluster.world.runFor(100)
  const send = (at: string, method: string, url: string, body?: unknown, grant?: Grant) => {
    const [path = "", query = ""] = url.split("?")
    const admin = Layer.unwrap(
      Effect.zipWith(RolloutController.RolloutController, Tokens.make, (rollouts, tokens) =>
        Admin.layer({
          doctor: Effect.succeed({ node: at, findings: [] }),
          membership,
          gossip,
          logs,
          rollouts,
          placer: undefined,
          granted: [],
          secrets,
          tokens,
          jobs,
          enqueue: unsupported,
          certificates: {
            list: Effect.succeed([]),
            listWithoutOrders: Effect.succeed([]),
            add: unsupported,
            remove: unsupported,
            renew: unsupported
          },
          sealed: {
            save: () => Effect.succeed([]),
            restore: unsupported
          },
          upgrades,
          leave: Effect.sync(() => void left++),
          ...overrides
        }))
    ).pipe(
      Layer.provide([RolloutController.layer, NodeCipher.layer, NodeCrypto.layerDigest]),
      Layer.provide(Layer.succeed(Stats, { of: () => Effect.succeed(new Map()) })),
      Layer.provide(Layer.succeed(Catalog.Catalog, cluster.catalog(at))),
      Layer.provide(Layer.succeed(ClusterManager, cluster.manager(at)))
    )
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
        const reply = yield* Context.get(yield* Layer.build(admin), AdminHandler).handle(request)
        const answer = new TextDecoder().decode(yield* whole(reply.body))
        return { ...reply, body: reply.contentType === "application/json" ? JSON.parse(answer) : answer }
      })
    )
  }
  const ask = (...request: Parameters<typeof send>): Asked => cluster.get(send(...request))
  return { cluster, ask, send, left: () => left }
}
