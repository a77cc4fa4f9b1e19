import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as AssetPack from "../../../src/bundler/AssetPack.ts"
import * as Launch from "../../../src/contract/Launch.ts"
import * as Publication from "../../../src/contract/Publication.ts"
import { CatalogCluster } from "./CatalogCluster.ts"

/** Deploys a server with static files, and returns what it reports before the switch. */
const deploy = Effect.fnUntraced(function*(cluster: CatalogCluster, contents: Record<string, string>) {
  const catalog = cluster.catalog("a")
  const files = Object.entries({ [Launch.fileName]: `{"entry":"app.js"}`, "public/index.html": "", ...contents })
    .map(([path, text]) => ({ path, bytes: Buffer.from(text), executable: false }))
  const { index, parts } = AssetPack.pack({ source: "", entry: Launch.fileName, files })
  for (const digest of parts.keys()) yield* catalog.receivePart(digest, parts.get(digest) ?? Buffer.alloc(0))
  const options = { runtime: "process", staticDirectory: "public" } as const
  const { publish, changes = [] } = yield* catalog.stage({ name: "shop", bundle: index, options })
  yield* publish
  return changes.join()
})

it("names the files that appear and disappear", () => {
  const cluster = new CatalogCluster({ seed: 1, ids: ["a", "b"] })
  cluster.tellMembers()
  cluster.reign(1, "a", { replicas: ["b"] })
  cluster.world.runFor(100)
  const next = {
    [Publication.fileName]: JSON.stringify({ root: "public", withheld: [] }),
    "public/a.csv": "",
    "public/assets/index-3f9a1c7e.js": ""
  }
  expect(cluster.get(deploy(cluster, {}))).toBe("")
  expect(cluster.get(deploy(cluster, next))).toContain("the previous version did not: a.csv. ")
  expect(cluster.get(deploy(cluster, { ...next, "public/b.csv": "" }))).toBe("new public files: b.csv")
  expect(cluster.get(deploy(cluster, next))).toBe("no longer public: b.csv")
})
