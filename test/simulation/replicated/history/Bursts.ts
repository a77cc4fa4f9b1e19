/** The steps that make many calls at once: within one millisecond, or beyond the capacity of a link. */
import { Clock, Effect, Fiber, identity, Option } from "effect"
import { all, copy, get, others, pass, pick, remove, set, type Step, together, workersOf } from "./Control.ts"
import * as Shop from "./Shop.ts"

const valueBytes = 5000
/** The values that a link carries per second. */
const capacity = 25

/** Stores values that a worker has not cached, and limits the links while `use` runs on that worker. */
const overSlowLink = (
  count: number,
  use: (shop: Shop.Shop, keys: ReadonlyArray<string>) => Effect.Effect<void, never, Shop.Stock>
): Step =>
  Effect.fnUntraced(function*(shop, master) {
    const isCaching = (name: string) => Effect.map(shop.member(name).run(copy), Option.isNone)
    const worker = pick(shop, yield* Effect.filter(yield* workersOf(shop), isCaching))
    if (worker === "") return true

    const keys = Array.from({ length: count }, () => `brief ${++shop.load.last}`)
    yield* shop.member(master).run(together(keys, (key) => set(key, { n: 1, padding: "x".repeat(valueBytes) })))
    const marker = `brief ${++shop.load.last}`
    yield* shop.member(master).run(set(marker, { n: 1 }))
    for (const name of all(shop)) {
      const hasCaughtUp = Effect.match(get(marker), {
        onFailure: () => false,
        onSuccess: (value) => value !== undefined
      })
      for (let left = 60; left > 0 && !(yield* shop.member(name).run(hasCaughtUp)); left--) yield* pass(shop, 500)
    }

    const { conditions } = shop.cluster.net
    conditions.bandwidth = capacity * valueBytes
    yield* shop.member(worker).run(use(shop, keys))
    delete conditions.bandwidth
    yield* shop.member(master).run(together(keys, remove))
    return true
  })

/** Returns the milliseconds until every read has succeeded, or Infinity. */
const timeReads = Effect.fnUntraced(function*(keys: ReadonlyArray<string>) {
  const began = yield* Clock.currentTimeMillis
  const read = (key: string) => Effect.filterOrFail(get(key), (value) => value !== undefined)
  return (yield* Effect.isSuccess(together(keys, read))) ? (yield* Clock.currentTimeMillis) - began : Infinity
})

export const steps = {
  /** The master handles another write, a read of an absent key and a write to that key within a millisecond. */
  "same-tick": Effect.fnUntraced(function*(shop, master) {
    const { conditions } = shop.cluster.net
    const { latency } = conditions
    conditions.latency = [0.05, 0.1]
    for (let left = 10; left > 0; left--) {
      const name = pick(shop, others(shop, master))
      const key = `brief ${++shop.load.last}`
      yield* pass(shop, 30)
      yield* shop.member(pick(shop, all(shop))).fork(set("brief other", { n: left }))
      const [, found] = yield* shop.member(name).run(Effect.all([
        Effect.delay(Shop.Stock.use(({ update }) => update(key, identity)), 0.1),
        Effect.delay(Effect.andThen(set(key, { n: 1 }), get(key)), 0.2 + 0.1 * shop.below(3))
      ], { concurrency: 2 }))
      if (found === undefined) shop.history.violate("own-write", `${name} missed its write to ${key}`)
    }
    conditions.latency = latency
    return true
  }),
  /** More concurrent writes than fit in a batch. */
  "write-burst": Effect.fnUntraced(function*(shop, master) {
    const { run } = shop.member(shop.below(2) === 0 ? master : pick(shop, all(shop)))
    const keys = Array.from({ length: 1100 }, () => `brief ${++shop.load.last}`)
    // A large value travels alone, so batches fill while earlier calls are still waiting.
    const write = (key: string, at: number) => set(key, { n: 1, padding: "x".repeat(at % 500 === 1 ? valueBytes : 0) })
    yield* run(Effect.forEach(keys, write, { concurrency: 256 }))
    const found = yield* run(Effect.forEach(keys, get, { concurrency: 256 }))
    if (found.includes(undefined)) shop.history.violate("burst", `${keys[found.indexOf(undefined)]} was never written`)
    yield* run(together(keys, remove))
    return true
  }),
  /** The link has time for all of the reads. */
  "read-burst": overSlowLink(
    81,
    Effect.fnUntraced(function*({ history }, [hot = "", ...keys]) {
      const hotMs = yield* timeReads(keys.map(() => hot))
      if (hotMs > 500) history.violate("burst", `80 reads of one key took ${hotMs} ms`)
      if ((yield* timeReads(keys)) === Infinity) history.violate("burst", "reads failed although there was time")
    })
  ),
  /** Ten times the link's capacity, for longer than a read waits. */
  "read-flood": overSlowLink(
    1 + 10 * capacity * 8,
    Effect.fnUntraced(function*({ history }, [later = "", ...keys]) {
      const late = { from: (yield* Clock.currentTimeMillis) + 5000, succeeded: 0 }
      const read = (key: string) =>
        Effect.map(Effect.andThen(get(key), Clock.currentTimeMillis), (at) => late.succeeded += Number(at > late.from))
      const reads = yield* Effect.forEach(keys, (key) => Effect.delay(Effect.forkChild(read(key)), 100 / capacity))
      const share = late.succeeded / (3 * capacity)
      if (share < 0.8) history.violate("burst", `reads succeeded at ${Math.round(100 * share)}% of the capacity`)

      const laterMs = yield* Effect.delay(timeReads([later]), 2000)
      if (laterMs > 1000) history.violate("burst", `a read two seconds after a flood took ${laterMs} ms`)
      yield* Fiber.awaitAll(reads)
    })
  )
} satisfies Record<string, Step>
