import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type * as Link from "../../../src/contract/protocol/Link.ts"
import { NotStarted, type Starter } from "../../../src/contract/StartupCheck.ts"
import { Catalog } from "../../../src/platform/catalog/Catalog.ts"
import * as Rollback from "../../../src/platform/rollout/Rollback.ts"
import { CatalogCluster } from "../catalog/CatalogCluster.ts"

const three = ["a", "b", "c"]

const started = (ids: ReadonlyArray<string> = three) => {
  const cluster = new CatalogCluster({ seed: 1, ids })
  cluster.world.runFor(100)
  cluster.reign(1, "a", { replicas: ["b"] })
  cluster.world.runFor(500)
  const deploy = (code: string, env: Record<string, string> = {}) => {
    const bundle = new TextEncoder().encode(code)
    const { version } = cluster.get(cluster.catalog("b").deploy({ name: "hello", bundle, env }))
    cluster.world.runFor(100)
    return version
  }
  const back = (at: string, options: { readonly version?: string; readonly starter?: Starter } = {}) =>
    Rollback.rollback({ name: "hello", ...options }).pipe(Effect.provideService(Catalog, cluster.catalog(at)))
  return { cluster, deploy, back }
}

/** Starts a fake gateway that applies each batch after `afterMs`. */
const gateway = (cluster: CatalogCluster, at: string, afterMs: number) => {
  const state = { live: "" }
  const catalog = cluster.catalog(at)
  const take = ({ functions, piece = 0 }: Link.Functions) =>
    Effect.gen(function*() {
      yield* Effect.sleep(afterMs)
      for (const { aliases } of functions) state.live = aliases["live"] ?? ""
      yield* catalog.taken(piece)
    })
  cluster.fork(Stream.runForEach(catalog.changes, take))
  cluster.world.runFor(afterMs * 3)
  return state
}

describe("a rollback", () => {
  it("restores the previous code, environment and limits on every node", () => {
    const { back, cluster, deploy } = started()
    const first = deploy("1", { COLOUR: "blue" })
    const second = deploy("2", { COLOUR: "green" })
    const { former, manifest, unconfirmed } = cluster.get(back("c"))
    assert.deepStrictEqual([former, manifest.version, unconfirmed], [second, first, []])
    assert.deepStrictEqual(manifest.env, { COLOUR: "blue" })
    for (const id of three) assert.strictEqual(cluster.live(id, "hello"), first)
  })

  it("retraces a deploy that recreated an earlier version", () => {
    const { back, cluster, deploy } = started()
    const versions = [deploy("old"), deploy("current"), deploy("current", { FLAG: "on" })]
    assert.strictEqual(deploy("current"), versions[1])
    deploy("current")
    assert.deepStrictEqual(three.map((id) => cluster.get(back(id)).manifest.version), versions.toReversed())
    assert.strictEqual(cluster.get(Effect.flip(back("a")))._tag, "NoVersion")
  })

  it("finds the previous version after more redeploys than the history holds", () => {
    const { back, cluster, deploy } = started()
    const versions = Array.from({ length: 70 }, (_, i) => deploy(String(i % 3)))
    for (const expected of versions.toReversed().slice(1, 12)) {
      assert.strictEqual(cluster.get(back("c")).manifest.version, expected)
    }
  })

  it("waits until every gateway serves the version", () => {
    const { back, cluster, deploy } = started()
    const first = deploy("1")
    deploy("2")
    const gateways = three.map((id, at) => gateway(cluster, id, at * 150))
    cluster.get(back("b"))
    assert.deepStrictEqual(gateways.map(({ live }) => live), [first, first, first])
  })

  it("reports a failed node without waiting for it", () => {
    const { back, cluster, deploy } = started(["a", "b", "c", "d"])
    deploy("1")
    deploy("2")
    cluster.net.partition(["10.0.0.97", "10.0.0.98", "10.0.0.99"], ["10.0.0.100"])
    cluster.tellGone(["a", "b", "c"], ["d"])
    const from = cluster.world.now
    assert.deepStrictEqual(cluster.get(back("a")).unconfirmed, ["d"])
    assert.isBelow(cluster.world.now - from, 2000)
    assert.deepStrictEqual(cluster.get(cluster.catalog("a").followActive("hello")), [])
  })

  it("reports unresponsive nodes after 2 s", () => {
    const { back, cluster, deploy } = started(["a", "b", "c", "d"])
    const first = deploy("1")
    deploy("2")
    gateway(cluster, "b", 5000)
    cluster.net.partition(["10.0.0.97", "10.0.0.98", "10.0.0.99"], ["10.0.0.100"])
    const from = cluster.world.now
    assert.deepStrictEqual(cluster.get(back("a")).unconfirmed, ["b", "d"])
    assert.isAtMost(cluster.world.now - from, 4000)
    assert.strictEqual(cluster.live("c", "hello"), first)
  })

  it("goes back one version each time, and explains when none is left", () => {
    const { back, cluster, deploy } = started()
    const [first, second] = [deploy("1"), deploy("2")]
    deploy("3")
    assert.strictEqual(cluster.get(back("a")).manifest.version, second)
    assert.strictEqual(cluster.get(back("b")).manifest.version, first)
    const error = cluster.error(back("c"))
    assert.match(
      String(error.message),
      /no previous version, .*Specify the version to roll back to: run `shoal versions hello`/
    )
    assert.strictEqual(cluster.live("a", "hello"), first)
    const fourth = deploy("4")
    assert.strictEqual(cluster.get(back("c")).former, fourth)
    assert.strictEqual(cluster.live("a", "hello"), first)
  })

  it("accepts a version prefix in common spellings", () => {
    const { back, cluster, deploy } = started()
    const [first, second] = [deploy("1"), deploy("2")]
    deploy("3")
    assert.strictEqual(cluster.get(back("a", { version: ` @${first.slice(0, 8).toUpperCase()} ` })).former?.length, 64)
    assert.strictEqual(cluster.live("b", "hello"), first)
    cluster.get(back("a", { version: second }))
    assert.strictEqual(cluster.get(back("a", { version: second })).former, second)
    for (const wanted of ["", "xyz", "0".repeat(64)]) {
      assert.match(String(cluster.error(back("a", { version: wanted })).message), /no version|start with/)
    }
  })

  it("sees a deploy that another node just acknowledged", () => {
    const { back, cluster, deploy } = started(["a", "b", "c", "d", "e"])
    deploy("1")
    const second = deploy("2")
    cluster.net.partition(["10.0.0.97", "10.0.0.98", "10.0.0.99", "10.0.0.100"], ["10.0.0.101"])
    const third = cluster.get(cluster.deploy("a", "hello", "3"))
    cluster.net.heal()
    const { former, manifest } = cluster.get(back("e"))
    assert.deepStrictEqual([former, manifest.version], [third, second])
  })

  it("fails if the version cannot start, except for lack of capacity", () => {
    const { back, cluster, deploy } = started()
    const first = deploy("1")
    const second = deploy("2")
    const failing = (reason: string): Starter => (manifest) =>
      Effect.fail(new NotStarted({ manifest, reason, detail: "no settings", lines: [], tookMs: 1 }))
    assert.strictEqual(cluster.error(back("a", { starter: failing("crashed") }))._tag, "NotStarted")
    assert.strictEqual(cluster.live("a", "hello"), second)
    cluster.get(back("a", { starter: failing("capacity") }))
    assert.strictEqual(cluster.live("a", "hello"), first)
  })

  it("fails for an unknown function", () => {
    const { back, cluster } = started()
    assert.deepInclude(cluster.error(back("a")), { _tag: "NotFound", unavailable: false })
    assert.isTrue(Option.isNone(cluster.get(cluster.catalog("a").describe("hello"))))
  })
})
