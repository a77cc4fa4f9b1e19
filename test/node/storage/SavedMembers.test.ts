import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Store from "../../../src/library/cluster/Store.ts"
import { alwaysCurrent, Trust } from "../../../src/library/cluster/Trust.ts"
import * as Saved from "../../../src/library/wire/Saved.ts"
import * as SavedMembers from "../../../src/node/storage/SavedMembers.ts"
import { Cluster } from "../../library/membership/Cluster.ts"
import { alive } from "../../library/swim/Machine.ts"

const bytes = Saved.encode({ savedAt: 1, states: [{ ...alive(1), _tag: "State", status: "alive", age: 5 }] })

const withFile = (file: Uint8Array | undefined) => {
  const files = new Map<string, Uint8Array>(file === undefined ? [] : [["membership/members", file]])
  return Effect.runSync(Effect.provideService(SavedMembers.load, Store.Store, Store.makeMemory(files)))
}

describe("SavedMembers", () => {
  it("loads the saved list and ignores a missing, truncated or invalid file", () => {
    assert.deepStrictEqual(withFile(Store.seal(bytes)), { bytes, living: true, hasPeers: true, nodes: [] })
    assert.isUndefined(withFile(undefined))
    assert.isUndefined(withFile(Store.seal(bytes).subarray(0, 40)))
    assert.isUndefined(withFile(Store.seal(Uint8Array.of(1, 2, 3))))
  })

  it("saves every thirty seconds", () => {
    const cluster = new Cluster()
    const node = cluster.start("n1", "10.0.0.1")
    const files = new Map<string, Uint8Array>()
    cluster.world.fork(
      SavedMembers.savePeriodically(node.service).pipe(
        Effect.provideService(Store.Store, Store.makeMemory(files)),
        Effect.provideService(Trust, alwaysCurrent)
      )
    )
    cluster.world.runFor(29_000)
    assert.strictEqual(files.size, 0)
    cluster.start("n2", "10.0.0.2", { join: ["10.0.0.1:7946"] })
    cluster.world.runFor(2000)
    assert.strictEqual(withFile(files.get("membership/members"))?.living, true)
  })
})
