/** Tests which limits a deploy stores. */
import { assert, describe, it } from "@effect/vitest"
import type * as Manifest from "../../../src/contract/Manifest.ts"
import { CatalogCluster } from "./CatalogCluster.ts"

const deploy = (limits: Manifest.PartialLimits): Manifest.Limits => {
  const cluster = new CatalogCluster({ seed: 1, ids: ["a", "b"] })
  cluster.tellMembers()
  cluster.reign(1, "a", { replicas: ["b"] })
  cluster.world.runFor(100)
  return cluster.get(cluster.catalog("a").deploy({ name: "app", bundle: Buffer.from("code"), limits })).limits
}

describe("The default concurrency", () => {
  it("becomes a fixed limit if a deploy sets it", () => {
    assert.strictEqual(deploy({ concurrency: 100 }).maxConcurrency, 100)
    assert.notProperty(deploy({}), "maxConcurrency")
  })
})

describe("The default timeout", () => {
  it("becomes a fixed limit if a deploy sets it", () => {
    assert.strictEqual(deploy({ timeoutMs: 30_000 }).maxTimeoutMs, 30_000)
    assert.notProperty(deploy({}), "maxTimeoutMs")
  })
})

describe("The default idle timeout", () => {
  it("becomes a fixed limit if a deploy sets it", () => {
    assert.strictEqual(deploy({ idleMs: 300_000 }).maxIdleMs, 300_000)
    assert.notProperty(deploy({}), "maxIdleMs")
  })
})
