import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as AssetPack from "../../../src/bundler/AssetPack.ts"
import * as Launch from "../../../src/contract/Launch.ts"
import { CatalogCluster } from "./CatalogCluster.ts"

const start = (): CatalogCluster => {
  const cluster = new CatalogCluster({ seed: 1, ids: ["a", "b"] })
  cluster.tellMembers()
  cluster.reign(1, "a", { replicas: ["b"] })
  cluster.world.runFor(100)
  return cluster
}

/** Deploys a process with the given launch file, or else a worker, and returns the warnings. */
const deploy = Effect.fnUntraced(function*(cluster: CatalogCluster, launch?: object) {
  const catalog = cluster.catalog("a")
  const files = [{ path: Launch.fileName, bytes: Buffer.from(JSON.stringify(launch ?? {})), executable: false }]
  const { index, parts } = AssetPack.pack({ source: "", entry: Launch.fileName, files })
  for (const digest of parts.keys()) yield* catalog.receivePart(digest, parts.get(digest) ?? Buffer.alloc(0))
  const { publish, warnings = [] } = yield* catalog.stage(
    launch === undefined
      ? { name: "shop", bundle: Buffer.from("export default () => 1") }
      : { name: "shop", bundle: index, options: { runtime: "process" } }
  )
  yield* publish
  return warnings.join()
})

describe("StartCommand", () => {
  it("warns when a version runs another command than the live one", () => {
    const cluster = start()
    const run = (launch?: object) => cluster.get(deploy(cluster, launch))
    assert.strictEqual(run({ entry: "app.js" }), "")
    assert.strictEqual(run({ entry: "api/app.js", cwd: "api", script: "npm start", label: "node ./app" }), "")
    assert.match(run({ entry: "bin/www" }), /^shop now runs `node bin\/www`, but .* ran `node app\.js`/)
    assert.strictEqual(run(), "")
    assert.match(run({ script: "npm start", label: "node a && node b" }), /runs `node a && node b`, .* ran no command/)
  })

  it("warns when a prebuilt module asks for a process", () => {
    const cluster = start()
    const bundle = Buffer.from("export default () => 1")
    const { warnings } = cluster.get(
      cluster.catalog("a").stage({ name: "shop", bundle, options: { runtime: "process" } })
    )
    assert.match(String(warnings), /^shop runs in a worker thread, .* `shoal deploy --runtime process`/)
  })
})
