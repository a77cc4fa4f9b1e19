/** The steps that check what the members that survive a crash or a partition can still read. */
import { Clock, Context, Deferred, Effect, Fiber, identity, Layer, Option } from "effect"
import { KeyValueStore } from "effect/persistence/KeyValueStore"
import {
  all,
  copy,
  freeze,
  get,
  others,
  pass,
  pick,
  remove,
  set,
  settle,
  split,
  type Step,
  thaw,
  together,
  workersOf
} from "./Control.ts"
import { crash, restart } from "./Crashes.ts"
import * as Shop from "./Shop.ts"

const { Stock } = Shop

/** Provides a store on a member, for as long as that member runs. */
const openStore = Effect.fnUntraced(function*(shop: Shop.Shop, name: string) {
  const opened = yield* Deferred.make<KeyValueStore>()
  yield* shop.member(name).fork(
    Layer.build(shop.setupOf(name).library.SharedStores.layerKeyValueStore({ prefer: "availability" })).pipe(
      Effect.flatMap((context) => Deferred.succeed(opened, Context.get(context, KeyValueStore))),
      Effect.andThen(Effect.never),
      Effect.scoped
    )
  )
  return yield* shop.member(name).run(Deferred.await(opened))
})

/** Whether `count` members can fail, and leave enough to elect a master at once and accept writes. */
const canLose = (shop: Shop.Shop, count: number) => all(shop).length - count >= 2

export const steps = {
  /** Only the master and its youngest workers survive. */
  "few-survivors": Effect.fnUntraced(function*(shop, master) {
    const survivors = (yield* workersOf(shop)).slice(-1 - shop.below(2))
    const [first] = survivors
    if (first === undefined) return true
    const victims = others(shop, master, ...survivors)
    yield* together(victims, shop.below(2) === 0 ? shop.vanish : shop.kill)
    yield* pass(shop, 15_000)
    const isReady = yield* shop.member(first).run(Stock.use(({ isReady }) => isReady))
    if (!isReady || Option.isNone(yield* shop.member(first).run(copy))) {
      shop.history.violate("recovers", `${first} has no current copy`)
    }
    yield* restart(shop, victims)
    return false
  }),
  /** The master crashes while a member lists a store, just after another member's write. */
  "listed-crash": Effect.fnUntraced(function*(shop, master) {
    if (!canLose(shop, 1)) return true
    const lister = pick(shop, others(shop, master).slice(0, 2))
    const writer = pick(shop, others(shop, master, lister))
    const listed = yield* openStore(shop, lister)
    const written = yield* openStore(shop, writer)
    const key = `key ${++shop.load.last}`
    yield* shop.member(lister).run(listed.set("first", ""))
    yield* pass(shop, 1000)
    yield* shop.member(writer).run(Effect.andThen(written.set("first", ""), written.set(key, "")))
    const listing = yield* shop.member(lister).fork(Effect.option(listed.keys))
    yield* pass(shop, 1 + shop.below(30))
    shop.history.crash = "alone"
    yield* crash(shop, [master])
    if (Option.exists(yield* shop.member(lister).run(Fiber.join(listing)), (keys) => !keys.includes(key))) {
      shop.history.violate("listed", `${lister} did not list ${key}, which ${writer} had written`)
    }
    yield* restart(shop, [master])
    return false
  }),
  /** A member reads a value from the master, which crashes before it has copied that value or the member's removal. */
  "read-crash": Effect.fnUntraced(function*(shop, master) {
    if (!canLose(shop, 1)) return true
    const reader = pick(shop, others(shop, master))
    const key = `brief ${++shop.load.last}`
    const read = shop.member(reader).run(Effect.map(
      Stock.use(({ update }) => update(key, identity)),
      (value) => ({ n: Option.getOrUndefined(value)?.n, lostAt: shop.clients.get(reader)?.lostAt })
    ))
    for (const n of [1, 2]) yield* shop.member(master).run(Effect.delay(set(key, { n }), 1))
    const before = yield* read
    const own = `brief ${++shop.load.last}`
    yield* shop.member(reader).run(
      Effect.all([set(own, { n: 1 }), Stock.use(({ update }) => update(own, identity)), remove(own)])
    )
    const reread = Effect.map(
      get(own),
      (value) => value && shop.history.violate("own-write", `${reader} read ${own}, which it had removed`)
    )
    yield* shop.member(reader).fork(Effect.replicateEffect(Effect.delay(Effect.ignore(reread), 100), 25))
    shop.history.crash = "alone"
    yield* crash(shop, [master])
    if (Option.exists(yield* Effect.option(read), ({ lostAt, n }) => n !== before.n && lostAt === before.lostAt)) {
      shop.history.violate("monotonic", `${reader} read an older value of ${key} before it reported the loss`)
    }
    yield* restart(shop, [master])
    return false
  }),
  /** A master that is cut off writes a key, and keeps reading it from the master while the partition heals. */
  "merged-read": Effect.fnUntraced(function*(shop, master) {
    const key = `brief ${++shop.load.last}`
    yield* split(shop, [master])
    yield* shop.member(master).run(set(key, { n: 1 }))
    yield* pass(shop, 3000)
    const read = Effect.map(Stock.use(({ update }) => update(key, identity)), (value) => {
      if (Option.isNone(value)) shop.history.violate("own-write", `${master} missed its write to ${key}`)
    })
    const reading = yield* shop.member(master).fork(Effect.forever(Effect.delay(Effect.ignore(read), 20)))
    yield* shop.cluster.heal
    yield* settle(shop)
    yield* Fiber.interrupt(reading)
    return false
  }),
  /** A member restores a write only after a later write to the key has expired. */
  "expired-restore": Effect.fnUntraced(function*(shop, master) {
    if (!canLose(shop, 2)) return true
    const [other = "", ...rest] = others(shop, master)
    const writer = rest.at(-1) ?? ""
    const key = `brief ${++shop.load.last}`
    yield* shop.member(writer).run(Effect.andThen(set("resumed", { n: 1 }), set(key, { n: 1 })))
    yield* freeze(shop, writer)
    shop.history.crash = "unreachable"
    yield* crash(shop, [master])
    yield* pass(shop, 4000)
    const isWritten = yield* shop.member(other).run(
      Effect.isSuccess(Stock.use(({ set }) => set(key, { n: 2 }, { ttl: 500 })))
    )
    yield* pass(shop, 1500)
    yield* thaw(shop, writer)
    const found = yield* shop.member(yield* settle(shop)).run(get(key))
    if (isWritten && found !== undefined) shop.history.violate("conflict", `${key} kept the earlier write`)
    yield* restart(shop, [master])
    return false
  }),
  /** A new master has an old tombstone. A replica has a later value, which the old master has removed and forgotten. */
  "forgotten-removal": Effect.fnUntraced(function*(shop, remover) {
    const [keeper = ""] = others(shop, remover, ...yield* workersOf(shop))
    if (all(shop).length !== 5 || shop.minorityTimeout !== undefined) return true
    const key = `brief ${++shop.load.last}`
    const rest = others(shop, remover, keeper)
    const insist = <E>(write: Effect.Effect<void, E, Shop.Stock>, name = remover) =>
      shop.member(name).run(Effect.retry(write, { times: 8 }))
    // Forgotten tombstones would let the clients' writes on other sides win without a conflict.
    shop.load.isRunning = false
    yield* insist(remove(key))
    yield* pass(shop, 1000)
    yield* split(shop, [remover, keeper])
    yield* insist(set(key, { n: 1 }))
    yield* pass(shop, 1000)
    yield* shop.cluster.partition(...[[keeper], [remover], rest].map((side) => side.map(shop.member)))
    yield* insist(remove(key))
    // These also overflow the keeper's change log, so that it sends its whole copy for the merge.
    for (const name of [remover, keeper]) {
      for (let i = 0; i < 18; i++) yield* insist(remove(`brief ${i}`.padEnd(1_000_000)), name)
    }
    yield* insist(set("brief rest", { n: 1 }), rest[0])
    yield* pass(shop, 2000)
    yield* shop.cluster.heal
    yield* split(shop, [keeper])
    yield* pass(shop, 40_000)
    yield* shop.cluster.heal
    // The old master's large copy may arrive last. It is merged only once, so waiting cannot hide a wrong merge.
    yield* Effect.andThen(settle(shop), pass(shop, 8000))
    if ((yield* shop.member(yield* settle(shop)).run(get(key))) !== undefined) {
      shop.history.violate("removed", `${key} is back at ${yield* Clock.currentTimeMillis}`)
    }
    return false
  })
} satisfies Record<string, Step>
