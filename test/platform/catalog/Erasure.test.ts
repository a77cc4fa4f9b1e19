import { assert, describe, it } from "@effect/vitest"
import { CatalogCluster } from "./CatalogCluster.ts"

const name = "hello"
const leaked = { name, bundle: new TextEncoder().encode("leaked code"), env: { TOKEN: "leaked token" } }

const started = () => {
  const cluster = new CatalogCluster({ seed: 1, ids: ["a", "b", "c"] })
  cluster.world.runFor(100)
  cluster.reign(1, "a", { replicas: ["b", "c"] })
  cluster.world.runFor(500)
  const { version } = cluster.get(cluster.catalog("a").deploy(leaked))
  const live = cluster.get(cluster.deploy("a", name, "clean"))
  cluster.world.runFor(1000)
  const erase = (prefix: string) => cluster.catalog("b").erase({ name, version: prefix })
  const disksWith = (text: string) =>
    [...cluster.disks].filter(([, files]) => [...files.values()].some((bytes) => Buffer.from(bytes).includes(text)))
      .map(([id]) => id)
  return { cluster, disksWith, erase, live, version }
}

describe("erasing a version", () => {
  it("deletes its environment and code from every disk, including one that returns later", () => {
    const { cluster, disksWith, erase, live, version } = started()
    cluster.kill("c")
    cluster.tellGone(["a", "b"], ["c"])
    assert.strictEqual(cluster.get(erase(version.slice(0, 8))), version)
    cluster.world.runFor(1000)
    assert.deepStrictEqual(disksWith("leaked token"), ["c"])
    cluster.start("c")
    cluster.tellMembers()
    cluster.reign(1, "a", { replicas: ["b", "c"] })
    cluster.world.runFor(5000)
    assert.deepStrictEqual(disksWith("leaked token"), [])
    assert.strictEqual(cluster.error(cluster.catalog("c").resolve(name, `@${version}`))._tag, "NotFound")
    cluster.world.runFor(11 * 60_000)
    assert.deepStrictEqual(disksWith("leaked code"), [])
    assert.strictEqual(cluster.live("c", name), live)
  })

  it("can be retried, and the version can be deployed again", () => {
    const { cluster, erase, version } = started()
    cluster.get(erase(version))
    cluster.get(erase(version))
    cluster.get(cluster.catalog("a").deploy(leaked))
    assert.strictEqual(cluster.live("c", name), version)
  })

  it("rejects a version that is in use or unknown", () => {
    const { cluster, erase, live, version } = started()
    assert.include(cluster.error(erase(live)).message, "is live")
    cluster.get(cluster.catalog("a").deploy({ ...leaked, alias: "staging" }))
    assert.include(cluster.error(erase(version)).message, "in use by the alias staging")
    for (const prefix of ["", version.slice(0, 5), "abcdef", "staging"]) {
      assert.deepInclude(cluster.error(erase(prefix)), { reason: "no-version" })
    }
  })
})
