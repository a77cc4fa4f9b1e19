import { expect, it } from "@effect/vitest"
import { setImmediate } from "node:timers/promises"
import { KvError } from "../../../src/sdk/kv/KvError.ts"
import { type Store, Updater } from "../../../src/sdk/kv/Updater.ts"
import { mulberry32 } from "../../../src/testing/World.ts"

const increment = (count: number) => [count + 1, count + 1] as const

it.each([1, 2, 3])("orders the updates of competing instances, with seed %i", async (seed) => {
  const random = mulberry32(seed)
  const lag = async () => {
    while (random() < 0.7) await setImmediate()
  }
  let stored = 0
  let writes = 0
  const store: Store<number> = {
    now: () => 0,
    read: () => lag().then(() => [stored, String(stored)]),
    write: async (_, count, version) => {
      await lag()
      writes++
      if (version !== String(stored)) throw new KvError("condition-failed", "changed")
      stored = count
    }
  }

  const results = await Promise.all([1, 2, 3].flatMap(() => {
    const updater = new Updater(store)
    return Array.from({ length: 300 }, () => lag().then(() => updater.update("n", increment)))
  }))
  expect([stored, new Set(results).size]).toEqual([900, 900])
  expect(writes).toBeLessThan(300)
})

it("rejects only the update that throws", async () => {
  const updater = new Updater<number>({ now: () => 0, read: async () => [0, null], write: async () => {} })
  const results = await Promise.allSettled(
    [increment, increment, () => expect.fail(), increment].map((change) => updater.update("n", change))
  )
  expect(results.slice(1)).toMatchObject([{ value: 1 }, { status: "rejected" }, { value: 2 }])
})

it.each([["unavailable", 1], ["condition-failed", 101]] as const)(
  "gives up after %s, in attempt %i",
  async (code, attempts) => {
    let writes = 0
    const write = () => Promise.reject(new KvError(code, String(++writes)))
    await expect(new Updater<number>({ now: () => 0, read: async () => [0, null], write }).update("n", increment))
      .rejects.toMatchObject({ code, message: String(attempts) })
  }
)
