/** Rollouts in a simulated cluster with real catalogs and master crashes. */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Manifest from "../../../src/contract/Manifest.ts"
import { ClusterManager } from "../../../src/library/cluster/ClusterManager.ts"
import { Catalog } from "../../../src/platform/catalog/Catalog.ts"
import * as CatalogState from "../../../src/platform/catalog/CatalogState.ts"
import * as Rollback from "../../../src/platform/rollout/Rollback.ts"
import * as RolloutController from "../../../src/platform/rollout/RolloutController.ts"
import * as RolloutRecord from "../../../src/platform/rollout/RolloutRecord.ts"
import * as RolloutState from "../../../src/platform/rollout/RolloutState.ts"
import { Stats } from "../../../src/platform/telemetry/stats/CallStats.ts"
import { CatalogCluster } from "../catalog/CatalogCluster.ts"

const ids = ["a", "b", "c", "d"]
const name = Manifest.FunctionName.make("hello")
const plan: RolloutState.Plan = { shares: [1000, 5000], holdMs: 2000, calls: 10, byHand: false, deadlineMs: 60_000 }

/** `errors` is the canary's error rate. Each version receives a call every 50 ms. */
const started = (errors = 0) => {
  const cluster = new CatalogCluster({ seed: 1, ids, kinds: [RolloutRecord.kind] })
  const since = new Map<string, number>()
  const stats = Stats.of({
    of: (names) =>
      Effect.sync(() =>
        new Map(names.map((stage) => {
          if (!since.has(stage)) since.set(stage, cluster.world.now)
          const total = Math.floor((cluster.world.now - (since.get(stage) ?? 0)) / 50)
          const failed = stage.endsWith("/next") ? Math.round(total * errors) : 0
          return [stage, { total, errors: failed, p50Ms: 1, p99Ms: 1 }]
        }))
      )
  })
  const services = new Map<string, RolloutController.RolloutController["Service"]>()
  const drive = (id: string) => {
    const layer = RolloutController.layer.pipe(Layer.provide([
      Layer.succeed(Stats, stats),
      Layer.succeed(Catalog, cluster.catalog(id)),
      Layer.succeed(ClusterManager, cluster.manager(id))
    ]))
    cluster.fork(Effect.scoped(Effect.gen(function*() {
      services.set(id, Context.get(yield* Layer.build(layer), RolloutController.RolloutController))
      // Stop the controller when its node is killed.
      while (cluster.nodes.has(id)) yield* Effect.sleep(1)
    })))
  }
  cluster.world.runFor(100)
  cluster.reign(1, "a", { replicas: ["b"] })
  cluster.world.runFor(500)
  for (const id of ids) drive(id)
  const first = cluster.get(cluster.deploy("a", "hello", "1"))
  const bundle = new TextEncoder().encode("2")
  const staged = cluster.catalog("b").deploy({ name: "hello", bundle, alias: RolloutRecord.alias })
  const next = cluster.get(staged).version
  cluster.world.runFor(100)
  const of = (id: string): RolloutController.RolloutController["Service"] => {
    const service = services.get(id)
    if (service === undefined) throw new Error(`${id} has no driver`)
    return service
  }
  const stateAt = (id: string) =>
    Option.getOrUndefined(cluster.get(cluster.catalog(id).value(RolloutRecord.kind, name))) as RolloutState.RolloutState
  const crash = () => {
    cluster.kill("a")
    cluster.tellMembers()
    cluster.world.runFor(200)
    cluster.reign(2, "b", { replicas: ["c"] })
  }
  return { cluster, of, first, next, stateAt, crash }
}

describe("a rollout", () => {
  for (const [errors, outcome] of [[0, "promoted"], [0.3, "returned"]] as const) {
    it(`is ${outcome} even if the master is killed at any step`, () => {
      for (const after of [0, 1, 5, 20, 500, 2000, 2990, 3010, 4000, 5000, 5020, 6000]) {
        const { cluster, crash, first, next, of, stateAt } = started(errors)
        const beginning = cluster.fork(of("b").begin({ name, to: next, plan }))
        cluster.world.runFor(after)
        crash()
        cluster.world.join(beginning, 20_000)
        cluster.world.runFor(20_000)
        for (const id of ["b", "c", "d"]) {
          assert.deepInclude(stateAt(id), { phase: "over" }, `killed after ${after} ms`)
          assert.strictEqual(stateAt(id).verdict?.outcome, outcome)
          assert.strictEqual(cluster.live(id, "hello"), outcome === "promoted" ? next : first)
        }
      }
    })
  }

  it("does not advance until every node has applied the split", () => {
    const { cluster, next, of, stateAt } = started()
    cluster.get(of("b").begin({ name, to: next, plan }))
    cluster.net.partition(["10.0.0.97", "10.0.0.98", "10.0.0.99"], ["10.0.0.100"])
    cluster.get(of("b").tell("hello", { _tag: "promote" }))
    cluster.world.runFor(15_000)
    assert.deepInclude(stateAt("a"), { phase: "growing", stage: 1 })
    cluster.net.heal()
    cluster.world.runFor(15_000)
    assert.strictEqual(stateAt("d").verdict?.outcome, "promoted")
  })

  it("is permanently ended by a rollback during promotion", () => {
    for (const after of [0, 2, 4, 6, 8, 10, 15, 20, 30, 50]) {
      const { cluster, first, next, of } = started()
      cluster.get(of("b").begin({ name, to: next, plan }))
      cluster.fork(of("c").tell("hello", { _tag: "promote", share: 10_000 }))
      cluster.world.runFor(after)
      const back = Rollback.rollback({ name: "hello", rollouts: of("d") })
      cluster.get(Effect.provideService(back, Catalog, cluster.catalog("d")))
      for (const id of ids) assert.strictEqual(cluster.live(id, "hello"), first, `after ${after} ms`)
      cluster.world.runFor(10_000)
      for (const id of ids) assert.strictEqual(cluster.live(id, "hello"), first, `later, after ${after} ms`)
    }
  })

  it("keeps both its versions, however many others are deployed meanwhile", () => {
    const { cluster, first, next, of } = started()
    cluster.get(of("b").begin({ name, to: next, plan: { ...plan, byHand: true } }))
    for (let n = 0; n < 15; n++) {
      const bundle = new TextEncoder().encode(`other ${n}`)
      cluster.get(cluster.catalog("c").deploy({ name: "hello", bundle, alias: "other" }))
    }
    const record = Option.getOrThrow(cluster.get(cluster.catalog("a").describe("hello")))
    for (const version of [first, next]) assert.isDefined(CatalogState.manifestOf(record, version))
  })
})

describe("an automatic promotion on an isolated node", () => {
  for (const action of ["fix", "redeploy", "abort"] as const) {
    it(`does not override the ${action} on the other side`, () => {
      const { cluster, first, next, of } = started()
      cluster.get(of("b").begin({ name, to: next, plan }))
      cluster.net.partition(["10.0.0.97", "10.0.0.98", "10.0.0.99"], ["10.0.0.100"])
      cluster.tellGone(["a", "b", "c"], ["d"])
      cluster.tellGone(["d"], ["a", "b", "c"])
      cluster.reign(2, "d", { to: ["d"] })
      const expected = action === "abort"
        ? cluster.get(Effect.as(of("b").tell(name, { _tag: "abort" }), first))
        : cluster.get(cluster.deploy("b", name, action === "fix" ? "3" : "1"))
      cluster.world.runFor(8000)
      assert.strictEqual(cluster.live("d", name), next)
      cluster.net.heal()
      cluster.tellMembers()
      cluster.reign(3, "a")
      cluster.world.runFor(8000)
      for (const id of ids) assert.strictEqual(cluster.live(id, name), expected)
      assert.lengthOf(
        cluster.logs.filter((line) => line.includes("a deploy was overridden") && line.includes(next)),
        ids.length
      )
    })
  }
})

describe("concurrent rollouts", () => {
  it("resolve to the later one, however many the other side started", () => {
    const begin = (now: number, before?: RolloutState.RolloutState) =>
      RolloutRecord.begin({ from: "1", to: "2", plan, before, now })
    const later = begin(300)
    assert.strictEqual(RolloutState.merge(begin(200, begin(100)), later), later)
    const skewed = begin(50, later)
    assert.strictEqual(RolloutState.merge(later, skewed), skewed)
  })
})

describe("a canary version", () => {
  it("can be erased only after its rollout has ended", () => {
    const { cluster, first, next, of } = started()
    cluster.get(of("b").begin({ name, to: next, plan }))
    const erase = cluster.catalog("c").erase({ name, version: next })
    assert.include(cluster.error(erase).message, "is being rolled out")
    cluster.get(of("b").tell(name, { _tag: "abort" }))
    cluster.get(erase)
    const record = Option.getOrThrow(cluster.get(cluster.catalog("c").describe(name)))
    assert.deepStrictEqual(CatalogState.targets(record), { live: first })
  })
})
