import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { createHash } from "node:crypto"
import * as AssetIndex from "../../../src/contract/AssetIndex.ts"
import * as Store from "../../../src/library/cluster/Store.ts"
import { maxWaiting } from "../../../src/platform/catalog/Assets.ts"
import { CatalogCluster } from "./CatalogCluster.ts"

const digestOf = (bytes: Uint8Array): string => createHash("sha256").update(bytes).digest("hex")

/** Builds a function whose code and page are in separate parts. */
const assetsOf = (text: string, more: Partial<AssetIndex.Index> = {}) => {
  const parts = [Buffer.from(`export default () => "${text}"`), Buffer.from(`<p>${text}</p>`)]
  const index: AssetIndex.Index = {
    entry: "code.mjs",
    parts: parts.map((bytes) => ({ digest: digestOf(bytes), size: bytes.length })),
    files: parts.map((bytes, i) => ({
      path: ["code.mjs", "views/page.html"][i] ?? "",
      slices: [[i, 0, bytes.length]]
    })),
    ...more
  }
  return { bundle: AssetIndex.encode(index), parts: new Map(parts.map((bytes) => [digestOf(bytes), bytes])) }
}

const start = (seed: number, ids: ReadonlyArray<string>) => {
  const cluster = new CatalogCluster({ seed, ids })
  cluster.tellMembers()
  cluster.reign(1, ids[0] ?? "", { replicas: ids.slice(1, 3) })
  cluster.world.runFor(100)
  return cluster
}

const upload = (cluster: CatalogCluster, at: string, { parts }: ReturnType<typeof assetsOf>) =>
  Effect.gen(function*() {
    const missing = yield* cluster.catalog(at).missingParts([...parts.keys()])
    for (const digest of missing) yield* cluster.catalog(at).receivePart(digest, parts.get(digest) ?? Buffer.alloc(0))
    return missing.length
  })

const holdersOf = (cluster: CatalogCluster, digest: string): ReadonlyArray<string> =>
  [...cluster.disks].filter(([, files]) => files.has(`files/${digest}`)).map(([id]) => id)

/** Builds a function whose file list is stored in a part. */
const largeAssetsOf = (files: ReadonlyArray<readonly [path: string, size: number]>, data: string) => {
  const list = AssetIndex.encodeList(files.map(([path, size]) => ({ path, size, executable: false })))
  const parts = [Buffer.from(list), Buffer.from(data)]
  const listed = parts.map((bytes) => ({ digest: digestOf(bytes), size: bytes.length }))
  return {
    bundle: AssetIndex.encode({ entry: "code.mjs", parts: listed, listParts: 1 }),
    parts: new Map(parts.map((bytes) => [digestOf(bytes), bytes]))
  }
}

describe("Assets", () => {
  it("replicates and extracts a function whose file list is stored in parts", () => {
    const cluster = start(20, ["a", "b", "c", "d"])
    const assets = largeAssetsOf([["code.mjs", 4], ["views/page.html", 3]], "codeweb")
    cluster.get(upload(cluster, "a", assets))
    const { bundle } = cluster.get(cluster.catalog("a").deploy({ name: "large", bundle: assets.bundle }))
    for (const digest of assets.parts.keys()) assert.lengthOf(holdersOf(cluster, digest), 3)
    assert.strictEqual(cluster.get(cluster.catalog("d").bundlePath(bundle)), `${bundle}/code.mjs`)
    const page = cluster.folders.get("d")?.get(bundle)?.get("views/page.html")
    assert.strictEqual(Buffer.from(page ?? "").toString(), "web")
  })

  it("gives peers time to verify many parts again after a slow startup check", () => {
    const cluster = start(23, ["a"])
    const slowDisk = (files: Map<string, Uint8Array>): Store.Store["Service"] => {
      const store = Store.makeMemory(files)
      return { ...store, read: (path) => Effect.delay(store.read(path), path.startsWith("files/") ? 100 : 0) }
    }
    for (const id of ["b", "c"]) {
      cluster.disks.set(id, new Map())
      cluster.start(id, slowDisk)
    }
    cluster.tellMembers()
    cluster.reign(1, "a", { replicas: ["b", "c"] })
    cluster.world.runFor(1000)
    const parts = Array.from({ length: 128 }, (_, at) => Buffer.from(`part ${at}`))
    const bundle = AssetIndex.encode({
      entry: "0.mjs",
      parts: parts.map((bytes) => ({ digest: digestOf(bytes), size: bytes.length })),
      files: parts.map((bytes, at) => ({ path: `${at}.mjs`, slices: [[at, 0, bytes.length]] }))
    })
    cluster.get(upload(cluster, "a", { bundle, parts: new Map(parts.map((bytes) => [digestOf(bytes), bytes])) }))
    const { manifest, publish } = cluster.get(cluster.catalog("a").stage({ name: "large", bundle }))
    cluster.world.runFor(90_000)
    cluster.get(publish)
    assert.deepStrictEqual(cluster.holders("large", manifest.bundle), ["a", "b", "c"])
    cluster.world.runFor(90_000)
    // A small version keeps the large one as its rollback target.
    const version = cluster.get(cluster.deploy("a", "large", "export default () => 1"))
    assert.strictEqual(cluster.live("c", "large"), version)
  })

  it("extracts one directory without fetching the other parts", () => {
    const cluster = start(22, ["a", "b", "c", "d"])
    const assets = assetsOf("hello")
    cluster.get(upload(cluster, "a", assets))
    const { bundle } = cluster.get(cluster.catalog("a").deploy({ name: "app", bundle: assets.bundle }))
    const [folder = "", directory] = cluster.get(cluster.catalog("d").bundlePath(bundle, "views")).split("/")
    assert.strictEqual(directory, "views")
    assert.deepStrictEqual([...cluster.folders.get("d")?.get(folder)?.keys() ?? []], ["views/page.html"])
    assert.deepStrictEqual([...assets.parts.keys()].map((part) => holdersOf(cluster, part).includes("d")), [
      false,
      true
    ])
  })

  it("rejects a stored file list that is invalid", () => {
    const cluster = start(21, ["a"])
    const assets = largeAssetsOf([["code.mjs", 4], ["../page.html", 3]], "codeweb")
    cluster.get(upload(cluster, "a", assets))
    const error = cluster.error(cluster.catalog("a").deploy({ name: "large", bundle: assets.bundle }))
    assert.match(error.message, /invalid assets for large: .*relative path/)
  })

  it("stores each part on three disks before acknowledging a deploy, and requests only missing parts", () => {
    const cluster = start(1, ["a", "b", "c", "d", "e"])
    const one = assetsOf("one")
    assert.strictEqual(cluster.get(upload(cluster, "e", one)), 2)
    for (const digest of one.parts.keys()) assert.lengthOf(holdersOf(cluster, digest), 3)
    cluster.get(cluster.catalog("e").deploy({ name: "one", bundle: one.bundle }))
    assert.strictEqual(cluster.get(upload(cluster, "d", one)), 0)
    const page = one.parts.keys().toArray()[1] ?? ""
    const other = assetsOf("two")
    const shared = { ...other, parts: new Map([...other.parts, [page, one.parts.get(page) ?? Buffer.alloc(0)]]) }
    assert.strictEqual(cluster.get(upload(cluster, "d", shared)), 2)
  })

  it("extracts assets on a new node, and again after they are modified", () => {
    const cluster = start(2, ["a", "b", "c", "d"])
    const assets = assetsOf("hello")
    cluster.get(upload(cluster, "a", assets))
    const { bundle } = cluster.get(cluster.catalog("a").deploy({ name: "hello", bundle: assets.bundle }))
    assert.strictEqual(cluster.get(cluster.catalog("d").bundlePath(bundle)), `${bundle}/code.mjs`)
    const laidOut = cluster.folders.get("d")?.get(bundle)
    assert.strictEqual(Buffer.from(laidOut?.get("views/page.html") ?? []).toString(), "<p>hello</p>")
    assert.isFalse(cluster.get(cluster.catalog("d").repairBundle(bundle)))
    laidOut?.set("views/page.html", Buffer.from("<p>changed</p>"))
    assert.isTrue(cluster.get(cluster.catalog("d").repairBundle(bundle)))
    cluster.get(cluster.catalog("d").bundlePath(bundle))
    assert.strictEqual(
      Buffer.from(cluster.folders.get("d")?.get(bundle)?.get("views/page.html") ?? []).toString(),
      "<p>hello</p>"
    )
  })

  it("refetches a corrupt part from a peer", () => {
    const cluster = start(3, ["a", "b", "c"])
    const assets = assetsOf("hello")
    cluster.get(upload(cluster, "a", assets))
    const { bundle } = cluster.get(cluster.catalog("a").deploy({ name: "hello", bundle: assets.bundle }))
    const [digest = ""] = assets.parts.keys()
    cluster.disks.get("b")?.set(`files/${digest}`, Buffer.from("torn"))
    cluster.world.runFor(120_000) // Wait for the last verification to expire.
    cluster.get(cluster.catalog("b").bundlePath(bundle))
    assert.deepStrictEqual(cluster.folders.get("b")?.get(bundle)?.get("code.mjs"), assets.parts.get(digest))
    assert.strictEqual(digestOf(cluster.disks.get("b")?.get(`files/${digest}`) ?? Buffer.alloc(0)), digest)
  })

  it("deletes unused directories and the parts of removed functions", () => {
    const cluster = start(4, ["a"])
    const assets = assetsOf("hello")
    cluster.get(upload(cluster, "a", assets))
    const { bundle, version } = cluster.get(cluster.catalog("a").deploy({ name: "hello", bundle: assets.bundle }))
    cluster.get(cluster.catalog("a").bundlePath(bundle))
    cluster.warm("a", version, ["a"])
    cluster.world.runFor(12 * 60_000)
    const [digest = ""] = assets.parts.keys()
    assert.deepStrictEqual(holdersOf(cluster, digest), ["a"])
    assert.isTrue(cluster.folders.get("a")?.has(bundle), "an instance runs")
    cluster.warm("a", version, [])
    cluster.world.runFor(2 * 60_000)
    assert.isFalse(cluster.folders.get("a")?.has(bundle))
    cluster.get(cluster.catalog("a").remove("hello"))
    cluster.world.runFor(21 * 60_000)
    assert.deepStrictEqual(holdersOf(cluster, digest), [])
  })

  it("rejects missing parts, a platform mismatch and an invalid index", () => {
    const cluster = start(5, ["a", "b", "c"])
    const assets = assetsOf("hello")
    const deploy = (bundle: Uint8Array) => cluster.error(cluster.catalog("a").deploy({ name: "hello", bundle })).message
    assert.match(deploy(assets.bundle), /some assets of hello are missing/)
    assert.match(
      deploy(assetsOf("x", { platforms: ["darwin-arm64"] }).bundle),
      /add-ons for darwin-arm64, but a runs on test-machine/
    )
    assert.match(deploy(assetsOf("x", { entry: "none.mjs" }).bundle), /the entry point is missing from the file list/)
    assert.match(
      cluster.error(cluster.catalog("a").receivePart("0".repeat(64), Buffer.from("x"))).message,
      /must be at most \d+ bytes and match the SHA-256/
    )
    assert.isUndefined(cluster.live("a", "hello"))
  })

  it("limits the number of parts waiting for a deploy", () => {
    const cluster = start(6, ["a"])
    const part = (i: number) => Buffer.from(`part ${i}`)
    for (let i = 0; i < maxWaiting; i++) cluster.get(cluster.catalog("a").receivePart(digestOf(part(i)), part(i)))
    assert.match(
      cluster.error(cluster.catalog("a").receivePart(digestOf(part(maxWaiting)), part(maxWaiting))).message,
      /are waiting to be deployed \(the limit is 2560\)/
    )
    cluster.world.runFor(15 * 60_000)
    cluster.get(cluster.catalog("a").receivePart(digestOf(part(maxWaiting)), part(maxWaiting)))
  })
})

describe("Assets on a slow link", () => {
  const megabyte = 1 << 20

  /** Uploads four parts of 2 MB at once, as the CLI does. Each needs 20 seconds on its own connection. */
  const begin = (seed: number) => {
    const cluster = start(seed, ["a", "b", "c"])
    Object.assign(cluster.net.conditions, { latency: [40, 50], bandwidth: 100 * 1024 })
    const parts = [1, 2, 3, 4].map((fill) => Buffer.alloc(2 * megabyte, fill))
    const send = (bytes: Uint8Array) => cluster.catalog("b").receivePart(digestOf(bytes), bytes)
    const uploading = cluster.fork(Effect.forEach(parts, send, { concurrency: 4 }))
    const isolate = () => cluster.net.partition([cluster.node("b").ip], ["a", "c"].map((id) => cluster.node(id).ip))
    const finish = () => {
      const from = cluster.world.now
      while (uploading.pollUnsafe() === undefined) cluster.world.runFor(100)
      return { exit: uploading.pollUnsafe()?._tag, ms: cluster.world.now - from }
    }
    return { cluster, finish, isolate, parts }
  }

  it("use several connections at once", () => {
    const { exit, ms } = begin(30).finish()
    assert.strictEqual(exit, "Success")
    assert.isBelow(ms, 30_000)
  })

  it("are replicated for as long as they keep moving, even across an outage", () => {
    const { cluster, finish, isolate, parts } = begin(31)
    cluster.world.runFor(8000)
    isolate()
    cluster.world.runFor(5000)
    cluster.net.heal()
    assert.strictEqual(finish().exit, "Success")
    for (const part of parts) assert.lengthOf(holdersOf(cluster, digestOf(part)), 3)
  })

  it("fail soon after they stop moving", () => {
    const { cluster, finish, isolate } = begin(32)
    cluster.world.runFor(8000)
    isolate()
    const { exit, ms } = finish()
    assert.strictEqual(exit, "Failure")
    assert.isAtLeast(ms, 5000)
    assert.isAtMost(ms, 15_000)
  })

  it("go to a further node only while a replica lags behind the other", () => {
    const cluster = start(35, ["a", "b", "c", "d"])
    const send = (bytes: Uint8Array) => {
      const from = cluster.world.now
      cluster.get(cluster.catalog("a").receivePart(digestOf(bytes), bytes))
      return { holders: holdersOf(cluster, digestOf(bytes)), ms: cluster.world.now - from }
    }
    assert.deepStrictEqual(send(Buffer.from("first")).holders, ["a", "b", "c"])
    cluster.net.pause(cluster.node("c").ip)
    const { holders, ms } = send(Buffer.from("second"))
    assert.deepStrictEqual(holders, ["a", "b", "d"])
    assert.isBelow(ms, 200)
  })

  it("do not delay other requests between the same nodes", () => {
    const { cluster } = begin(33)
    cluster.world.runFor(3000)
    const from = cluster.world.now
    cluster.get(cluster.partsOf("a").peers.call({ id: "b" }, (client) => client.CatalogShortfall()))
    assert.isAtMost(cluster.world.now - from, 200)
  })

  it.each([300, 4096])("include a bundle of %i KiB that the master and then its peers have to fetch", (kilobytes) => {
    const cluster = start(34, ["a", "b", "c"])
    Object.assign(cluster.net.conditions, { latency: [40, 50], bandwidth: 100 * 1024 })
    const bundle = Buffer.alloc(kilobytes * 1024, 32)
    const deploying = cluster.fork(cluster.catalog("b").deploy({ name: "big", bundle }))
    while (deploying.pollUnsafe() === undefined) cluster.world.runFor(100)
    assert.strictEqual(deploying.pollUnsafe()?._tag, "Success")
    assert.lengthOf(cluster.holders("big"), 3)
  })
})
