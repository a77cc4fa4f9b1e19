/** Counts the disk reads and sync messages that a large catalog needs. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Manifest from "../../../src/contract/Manifest.ts"
import * as Store from "../../../src/library/cluster/Store.ts"
import * as CatalogState from "../../../src/platform/catalog/CatalogState.ts"
import { CatalogCluster } from "./CatalogCluster.ts"

const size = 1000
const digestOf = (n: number): string => n.toString(16).padStart(64, "0")

/** The disk of a node that has many functions, without their code. */
const filled = (): Map<string, Uint8Array> =>
  new Map(Array.from({ length: size }, (_, i) => {
    const name = Manifest.FunctionName.make(`function-${i}`)
    const [version, bundle] = [digestOf(i), digestOf(size + i)]
    const manifest = { name, version, bundle, size: 1, limits: Manifest.defaults, env: {}, createdAt: i }
    const stamp = { epoch: 1, sequence: i + 1, master: "a" }
    const record = CatalogState.deployment({ manifest, alias: Manifest.live, stamp, at: i, over: undefined })
    return [`records/${name}`, Store.seal(new TextEncoder().encode(JSON.stringify(record)))]
  }))

/** Counts how often each file is read. */
const counting = (reads: Map<string, number>) => (files: Map<string, Uint8Array>): Store.Store["Service"] => {
  const store = Store.makeMemory(files)
  return {
    ...store,
    read: (path) => {
      reads.set(path, (reads.get(path) ?? 0) + 1)
      return store.read(path)
    }
  }
}

const started = () => {
  const cluster = new CatalogCluster({ seed: 1, ids: ["a", "b"] })
  const reads = new Map<string, number>()
  for (const id of ["a", "b"]) cluster.kill(id)
  cluster.disks.set("a", filled())
  cluster.start("a", counting(reads))
  cluster.world.runFor(100)
  cluster.reign(1, "a")
  return { cluster, reads }
}

const knownTo = (cluster: CatalogCluster, id: string): number => cluster.partsOf(id).recordStore.state.visible

describe("a large catalog", () => {
  it("loads with one read per file", () => {
    const { cluster, reads } = started()
    assert.strictEqual(knownTo(cluster, "a"), size)
    assert.strictEqual(reads.size, size)
    assert.deepStrictEqual(new Set(reads.values()), new Set([1]))
  })

  it("syncs in batches, even with concurrent pulls", () => {
    const { cluster } = started()
    cluster.start("b")
    cluster.world.runFor(100)
    cluster.tellMembers()
    const { sync } = cluster.partsOf("b")
    const before = cluster.net.counters.segments
    cluster.get(Effect.all([sync.pull("a"), sync.pull("a"), sync.pull("a")], { concurrency: "unbounded" }))
    assert.strictEqual(knownTo(cluster, "b"), size)
    assert.isBelow(cluster.net.counters.segments - before, size / 2)
  })
})
