import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { afterAll, beforeAll } from "vitest"
import type { NodeConfig } from "../../../src/platform/config/NodeConfig.ts"
import * as Kubernetes from "../../../src/platform/upgrade/drivers/Kubernetes.ts"
import { Infrastructure, type Launch } from "../../../src/platform/upgrade/Infrastructure.ts"
import { complaint, suite } from "../../platform/upgrade/InfrastructureSuite.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as KubernetesServer from "./KubernetesServer.ts"

const labels = { app: "shoal", turn: "first" }
const deployment = {
  apiVersion: "apps/v1",
  kind: "Deployment",
  metadata: { name: "web", resourceVersion: "0", annotations: { owner: "ops" } },
  spec: {
    replicas: 3,
    minReadySeconds: 5,
    selector: { matchLabels: labels },
    template: {
      metadata: { labels },
      spec: {
        serviceAccountName: "shoal",
        containers: [{ name: "node", image: "here/shoal:1", env: [{ name: "SHOAL_JOIN", value: "nodes:7946" }] }]
      }
    }
  }
}

const claims: Array<{ readonly id: string; readonly name?: string | undefined; readonly pod: string }> = []
let server: KubernetesServer.Server | undefined

const placeOf = (pod: string): Kubernetes.PodContext => ({
  namespace: "test",
  pod,
  server: {
    name: "the API of Kubernetes",
    remedy: "see whether the pods may reach it",
    options: { host: "127.0.0.1", port: server?.port },
    isSecure: false,
    headers: () => Promise.resolve({})
  }
})

/** Simulates a pod's startup. */
const run = async (image: string, pod: string): Promise<string | undefined> => {
  if (image === "here/shoal:1") return undefined
  const claimed = await Effect.runPromise(Kubernetes.claim(placeOf(pod)))
  if (claimed !== undefined) claims.push({ ...claimed, pod })
  return image === "here/broken" ? `starting\nshoal: ${complaint}\n` : undefined
}

const loopback = { host: "127.0.0.1", port: 0 }
const config: NodeConfig = {
  name: "a",
  bind: loopback,
  http: loopback,
  rpc: loopback,
  data: loopback,
  join: [],
  dataDir: "/data",
  profile: "lan",
  tags: {},
  release: "1.0.0",
  label: "shoal"
}

const own = { config, gossip: loopback, installed: { version: "1.0.0", entry: "/opt/shoal/cli/shoal.js" } }
const layer = Layer.unwrap(Effect.sync(() => {
  const [pod = ""] = server?.pods.keys() ?? []
  return Kubernetes.layer(own, placeOf(pod))
}))

const launching = (entry: string) => (id: string, replaces: string): Launch => ({
  id,
  replaces,
  name: `${replaces}.b`,
  installed: { entry, release: { version: "9.9.9", digest: `sha256:${"0".repeat(64)}`, location: "oci://here/shoal" } }
})

const replicas = (name: string): unknown => server?.deployments.get(name)?.spec.replicas

describe("nodes in Kubernetes pods", () => {
  const scope = Scope.makeUnsafe()
  beforeAll(async () => {
    server = await Effect.runPromise(Scope.provide(KubernetesServer.make({ deployment, run }), scope))
  })
  afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))

  suite({
    layer,
    launch: launching("here/runs"),
    broken: launching("here/broken"),
    impossible: launching("/data/programs/9.9.9/cli/shoal.js"),
    starts: (id) => claims.filter((one) => one.id === id).length
  })

  it.live("replace the other Deployment's nodes and clean up afterward", () =>
    Effect.gen(function*() {
      const infrastructure = yield* Infrastructure
      for (const { id } of yield* infrastructure.list) yield* infrastructure.end(id)
      assert.deepStrictEqual([replicas("web"), replicas("web-next")], [3, undefined])
      const ids = ["1", "2", "3"].map((digit) => digit.repeat(16))
      for (const id of ids) yield* infrastructure.launch(launching("here/runs")(id, "a"))
      yield* Effect.promise(() =>
        waitUntil("three nodes", () => ids.every((id) => claims.some((one) => one.id === id)))
      )
      assert.deepStrictEqual([replicas("web"), replicas("web-next")], [3, 3])
      const [, old = ""] = server?.pods.keys() ?? []
      yield* Effect.forkScoped(Kubernetes.end(placeOf(old)))
      yield* Effect.promise(() => waitUntil("the old pod to end", () => server?.pods.has(old) === false))
      assert.strictEqual(replicas("web"), 2)
      // Roll back to the previous image in the original Deployment.
      yield* infrastructure.launch({
        ...launching("here/shoal:1")("4".repeat(16), "a")
      })
      assert.deepStrictEqual([replicas("web"), replicas("web-next")], [3, 3])
      for (const id of ids) yield* infrastructure.end(id)
      assert.deepStrictEqual([replicas("web"), replicas("web-next")], [3, undefined])
    }).pipe(Effect.scoped, Effect.provide(Layer.fresh(layer))))

  const failures: ReadonlyArray<readonly [string, number, unknown, RegExp]> = [
    [
      "forbids it",
      403,
      { kind: "Status", message: "pods is forbidden" },
      /^refused: .* rejected the request: pods is forbidden \(403\)$/
    ],
    [
      "has too much to do",
      429,
      { message: "try again later" },
      /^unreachable: .* try again later \(429\): see whether/
    ],
    ["answers something else", 200, "<html>", /^malformed: .* sent an unexpected response/],
    ["answers with another object", 200, { kind: "Pod" }, /^malformed: /]
  ]
  for (const [what, status, body, expected] of failures) {
    it.live(`are not launched while the API ${what}, with the reason`, () =>
      Effect.gen(function*() {
        if (server === undefined) return
        const before = [...server.deployments.keys()]
        server.asked.length = 0
        server.intercept = () => ({ status, body })
        const { message, reason } = yield* Effect.flip(
          (yield* Infrastructure).launch(launching("here/runs")("5".repeat(16), "a"))
        )
        server.intercept = () => undefined
        assert.match(`${reason}: ${message}`, expected)
        assert.strictEqual(server.asked.length, status === 429 ? 5 : 1)
        assert.deepStrictEqual([...server.deployments.keys()], before)
      }).pipe(Effect.provide(Layer.fresh(layer))))
  }
})
