import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as SubscriptionRef from "effect/SubscriptionRef"
import type { ControlApi, GatewayApi } from "../../../src/contract/LinkApi.ts"
import * as Manifest from "../../../src/contract/Manifest.ts"
import type * as Link from "../../../src/contract/protocol/Link.ts"
import { ClusterManager } from "../../../src/library/cluster/ClusterManager.ts"
import type { ClusterView } from "../../../src/library/cluster/state/ClusterView.ts"
import type { BootId, MemberId } from "../../../src/library/swim/Member.ts"
import * as LinkServer from "../../../src/node/gateway/LinkServer.ts"
import * as Channel from "../../../src/os/Channel.ts"
import { AdminHandler } from "../../../src/platform/api/AdminHandler.ts"
import * as Catalog from "../../../src/platform/catalog/Catalog.ts"
import { NoCopy, NotFound } from "../../../src/platform/catalog/CatalogRpc.ts"
import * as LocalGateway from "../../../src/platform/placement/LocalGateway.ts"
import * as Volumes from "../../../src/platform/volumes/Volumes.ts"
import * as IdlePlacer from "../../platform/placement/IdlePlacer.ts"

const id = "a" as MemberId
const bootId: BootId = 1
const view: ClusterView = {
  self: id,
  bootId,
  role: "worker",
  reign: undefined,
  replicas: [],
  lost: undefined,
  members: []
}
const manifest: Link.Version = {
  name: Manifest.FunctionName.make("hello"),
  version: "1".repeat(64),
  bundle: "b".repeat(64),
  size: 1,
  limits: Manifest.defaults,
  env: {},
  createdAt: 0
}
const listed: Link.Function = { name: "hello", aliases: { live: manifest.version }, manifests: [manifest] }

/** Runs a link server on a fake control plane that records its calls. */
const setup = Effect.gen(function*() {
  const told: Array<string> = []
  const tell = (what: string) => (version: string) => Effect.sync(() => void told.push(`${what} ${version}`))
  const views = yield* SubscriptionRef.make<ClusterView>(view)
  const functions = yield* SubscriptionRef.make<Link.Functions>({ functions: [listed], removed: [], whole: true })
  const slow = yield* Deferred.make<void>()
  const layer = LinkServer.layer.pipe(Layer.provide([
    LocalGateway.layer,
    IdlePlacer.layer(),
    Layer.mock(Volumes.Loader, {}),
    Layer.mock(ClusterManager, {
      views: SubscriptionRef.changes(views),
      locate: () => Effect.succeed({ nodes: [{ id, bootId }], lease: "none" }),
      register: tell("register"),
      deregister: tell("deregister"),
      renewLease: tell("renew"),
      endLease: tell("end")
    }),
    Layer.mock(Catalog.Catalog, {
      changes: SubscriptionRef.changes(functions),
      taken: (sequence) => tell("taken")(String(sequence)),
      resolve: (name) =>
        name === "hello" ? Effect.succeed(manifest) : Effect.fail(new NotFound({ name, unavailable: name === "lost" })),
      backup: {
        catchUp: Effect.never,
        read: () => Effect.never,
        receive: () => Effect.never,
        preview: () => Effect.never,
        restore: () => Effect.never
      },
      isRemoved: () => false,
      isInEnvironment: () => false,
      repairBundle: (digest) =>
        digest === manifest.bundle ? Effect.succeed(true) : Effect.fail(new NoCopy({ detail: "nobody has it" })),
      bundlePath: (digest) =>
        digest === manifest.bundle ? Effect.succeed("/bundle") : Effect.fail(new NoCopy({ detail: "nobody has it" }))
    }),
    Layer.mock(AdminHandler, {
      handle: ({ path }) =>
        path === "/broken"
          ? Effect.die("a defect")
          : Effect.as(path === "/slow" ? Deferred.await(slow) : Effect.void, {
            status: 200,
            contentType: "text/plain",
            body: new TextEncoder().encode(path)
          })
    })
  ]))
  const context = yield* Layer.build(layer)
  const server = yield* Effect.provideContext(LinkServer.LinkServer, context)
  const [control, gateway] = Channel.pair<GatewayApi, ControlApi>()
  const received: Array<unknown> = []
  const record = (value: unknown) => void received.push(value)
  gateway.handle({ view: record, catalog: record, draining: () => record("draining") })
  const admin = (path: string) => {
    const request = { method: "GET", path, query: "", body: undefined, callId: "c" }
    gateway.request(
      "admin",
      request,
      {},
      (reply) => record(typeof reply === "object" && Buffer.from(reply.body).toString())
    )
  }
  yield* Effect.forkScoped(server.serve(control))
  const settle = Effect.gen(function*() {
    for (let turn = 0; turn < 50; turn++) yield* Effect.yieldNow
  })
  yield* settle
  return { admin, record, server, gateway, received, told, views, functions, slow, settle }
})

describe("LinkServer", () => {
  it.effect("pushes the view and catalog initially and on every change", () =>
    Effect.gen(function*() {
      const { functions, received, settle, views } = yield* setup
      assert.sameDeepMembers(received, [{ epoch: 0, members: [] }, { functions: [listed], removed: [], whole: true }])
      yield* SubscriptionRef.set(views, { ...view, role: "master" } satisfies ClusterView)
      yield* SubscriptionRef.set(functions, { functions: [], removed: ["hello"], whole: true })
      yield* settle
      assert.deepStrictEqual<unknown>(received.slice(2).map((message) => structuredClone(message)), [
        { epoch: 0, members: [] },
        { functions: [], removed: ["hello"], whole: true }
      ])
    }))

  it.effect("acknowledges a catalog update only after the gateway has applied it", () =>
    Effect.gen(function*() {
      const { functions, gateway, settle, told } = yield* setup
      yield* SubscriptionRef.set(functions, { functions: [], removed: [], whole: true, piece: 7 })
      yield* settle
      assert.deepStrictEqual(told, [])
      gateway.handle({ sync: (_, reply) => reply.end(true) })
      yield* settle
      assert.deepStrictEqual(told, ["taken 7"])
    }))

  it.effect("responds to each request", () =>
    Effect.gen(function*() {
      const { gateway } = yield* setup
      const responses = yield* Effect.promise(() =>
        Promise.all([
          gateway.ask("locate", "v"),
          ...["hello", "nobody", "lost"].map((name) => gateway.ask("resolve", { name, ref: undefined })),
          ...[manifest.bundle, "c"].map((digest) => gateway.ask("bundle", { digest })),
          gateway.ask("admin", { method: "GET", path: "/x", query: "", body: undefined, callId: "c" }),
          ...[manifest.bundle, "c"].map((digest) => gateway.ask("repair", digest))
        ])
      )
      assert.deepStrictEqual<unknown>(structuredClone(responses), [
        { nodes: [{ id: "a", bootId: 1 }], lease: "none" },
        manifest,
        "not-found",
        "unavailable",
        "/bundle",
        { error: "nobody has it" },
        { status: 200, contentType: "text/plain", body: new TextEncoder().encode("/x") },
        true,
        false
      ])
    }))

  it.effect("applies notifications in order", () =>
    Effect.gen(function*() {
      const { gateway, settle, told } = yield* setup
      gateway.notify("leaseRenew", "v")
      gateway.notify("started", "v")
      gateway.notify("stopped", "v")
      gateway.notify("leaseEnd", "v")
      yield* settle
      assert.deepStrictEqual(told, ["renew v", "register v", "deregister v", "end v"])
    }))

  it.effect("does not let a slow or failing request block another", () =>
    Effect.gen(function*() {
      const { admin, gateway, received, record, settle, slow } = yield* setup
      received.length = 0
      admin("/slow")
      admin("/broken")
      gateway.request("repair", "c", {}, record)
      yield* settle
      assert.deepStrictEqual(received, [false])
      yield* Deferred.succeed(slow, undefined)
      yield* settle
      assert.deepStrictEqual(received, [false, "/slow"])
    }))

  it.effect("limits pending requests and recovers when they complete", () =>
    Effect.gen(function*() {
      const { admin, received, settle, slow } = yield* setup
      received.length = 0
      for (let id = 0; id < LinkServer.maxRequests + 100; id++) admin("/slow")
      yield* Deferred.succeed(slow, undefined)
      for (let round = 0; round < 200 && received.length < LinkServer.maxRequests; round++) yield* settle
      assert.strictEqual(received.length, LinkServer.maxRequests)
      admin("/again")
      yield* settle
      assert.strictEqual(received.length, LinkServer.maxRequests + 1)
    }))

  it.effect("notifies its gateways when the node leaves", () =>
    Effect.gen(function*() {
      const { received, server } = yield* setup
      yield* server.drain
      assert.deepStrictEqual(received.at(-1), "draining")
    }))
})
