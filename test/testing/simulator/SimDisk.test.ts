import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Store from "../../../src/library/cluster/Store.ts"
import { SimDisk } from "../../../src/testing/SimDisk.ts"
import { World } from "../../../src/testing/World.ts"
import { suiteWith } from "../../conformance/Store.ts"

/** Runs an effect to completion in virtual time. */
const through = (world: World) => <A, E>(effect: Effect.Effect<A, E>): Effect.Effect<A, E> =>
  Effect.suspend(() => world.join(world.fork(effect)) ?? Exit.die(new Error("the disk does not answer")))

const layer = Layer.sync(Store.Store, () => {
  const world = new World({ seed: 1 })
  const store = new SimDisk(world).store()
  const run = through(world)
  return Store.Store.of({
    read: (path) => run(store.read(path)),
    replace: (path, bytes) => run(store.replace(path, bytes)),
    append: (path, bytes) => run(store.append(path, bytes)),
    move: (from, to) => run(store.move(from, to)),
    remove: (path) => run(store.remove(path)),
    list: (prefix) => run(store.list(prefix)),
    location: store.location
  })
})

suiteWith("SimDisk", layer)

describe("SimDisk", () => {
  it("keeps a file at its old or new path after a power loss during a move", () => {
    const found = new Set<string>()
    for (let seed = 1; seed <= 40; seed++) {
      const world = new World({ seed })
      const disk = new SimDisk(world)
      const store = disk.store()
      world.join(world.fork(store.replace("a", new Uint8Array(9))))
      world.fork(store.move("a", "b"))
      world.runFor(world.random() * 2)
      disk.powerLoss()
      found.add(disk.paths().join())
    }
    assert.deepStrictEqual([...found].sort(), ["a", "b"])
  })

  it("moves files even when full", () => {
    const world = new World({ seed: 1 })
    const disk = new SimDisk(world)
    const run = <A, E>(effect: Effect.Effect<A, E>) => Effect.runSyncExit(through(world)(effect))
    run(disk.store().replace("a", new Uint8Array(9)))
    disk.conditions.full = true
    assert.isTrue(Exit.isFailure(run(disk.store().replace("c", new Uint8Array(9)))))
    assert.isTrue(Exit.isSuccess(run(disk.store().move("a", "b"))))
    assert.deepStrictEqual(disk.paths(), ["b"])
  })
})
