/** The steps that end members while their clients' latest calls are still at risk. */
import { Clock, Effect, Fiber, identity, Option } from "effect"
import {
  all,
  awaitReady,
  freeze,
  get,
  others,
  pass,
  pick,
  settle,
  split,
  type Step,
  thaw,
  together,
  workersOf
} from "./Control.ts"
import * as Shop from "./Shop.ts"

const { Calls, Stock } = Shop

const count = (times: number, concurrency = 1) =>
  Calls.use(({ count }) => Effect.replicateEffect(Effect.ignore(count), times, { concurrency }))
const burst = Effect.andThen(
  count(3, 3),
  Calls.use(({ add, count }) => Effect.ignore(Effect.all([add, count], { concurrency: 2 })))
)

export const crash = Effect.fnUntraced(function*(shop: Shop.Shop, names: ReadonlyArray<string>) {
  shop.history.crashes.push(yield* Clock.currentTimeMillis)
  yield* together(names, shop.below(3) === 0 ? shop.vanish : shop.kill)
})

/** A seed that is not found in time would start empty, so the members return through those that kept running. */
export const restart = Effect.fnUntraced(function*(shop: Shop.Shop, names: ReadonlyArray<string>) {
  const seeds = all(shop)
  for (const name of names) yield* shop.start(name, { seeds })
})

const crashAndExpectCopy = Effect.fnUntraced(function*(shop: Shop.Shop, victims: ReadonlyArray<string>) {
  shop.history.crash = "several"
  yield* crash(shop, victims)
  const found = yield* Effect.option(Effect.flatMap(settle(shop), (master) => shop.member(master).run(get("counter"))))
  if (found._tag === "None" || found.value === undefined) {
    shop.history.violate("copies", `${all(shop).join("")} do not have the map after ${victims.join("")} crashed`)
  }
})

export const steps = {
  /** The master crashes right after it has acknowledged a member's writes, and the survivors keep updating. */
  "busy-crash": Effect.fnUntraced(function*(shop, master) {
    const rest = others(shop, master)
    shop.history.crash = "alone"
    yield* shop.member(pick(shop, rest)).run(burst)
    yield* crash(shop, [master])
    yield* together([pick(shop, rest), pick(shop, rest)], (name) => shop.member(name).fork(count(4)))
    yield* pass(shop, 1000 + shop.below(2000))
    yield* restart(shop, [master])
    return false
  }),
  /** Like `busy-crash`, but the writer is frozen meanwhile, or the successor stops at once. */
  "mixed-crash": Effect.fnUntraced(function*(shop, master) {
    const rest = others(shop, master)
    if (rest.length <= 2) return true
    const writer = rest.at(-1) ?? ""
    const isFrozen = shop.below(3) > 0
    shop.history.crash = "unreachable"
    yield* shop.member(writer).run(burst)
    if (isFrozen) yield* freeze(shop, writer)
    yield* crash(shop, [master])
    const counting = yield* shop.member(rest[1] ?? "").fork(count(12))
    const stopped = isFrozen ? [] : rest.slice(0, 1)
    yield* pass(shop, isFrozen ? 3000 + shop.below(3000) : shop.below(400))
    yield* isFrozen ? thaw(shop, writer) : together(stopped, shop.stop)
    yield* shop.member(writer).run(count(2))
    while (counting.pollUnsafe() === undefined) yield* pass(shop, 500)
    yield* restart(shop, [master, ...stopped])
    return false
  }),
  /** One side of a partition removes a key. On the other, a member reads it from the master, which then crashes. */
  "split-crash": Effect.fnUntraced(function*(shop, master) {
    const workers = yield* workersOf(shop)
    const remover = others(shop, master, ...workers).at(-1) ?? ""
    const [reader] = others(shop, master, remover)
    if (reader === undefined) return true
    const key = yield* shop.member(reader).run(Calls.useSync(({ removable }) => removable()))
    yield* split(shop, [master, reader])
    const splitAt = yield* Clock.currentTimeMillis
    yield* pass(shop, 9000)
    yield* shop.member(remover).run(Calls.use(({ remove }) => Effect.ignore(remove(key))))
    yield* shop.member(reader).run(Effect.ignore(Effect.gen(function*() {
      yield* Effect.replicateEffect((yield* Calls).add, 2)
      yield* (yield* Stock).update(key, identity)
    })))
    yield* crash(shop, [master])
    // A master that is left with only a worker may have copied nothing since the split.
    if (workers.includes(reader)) shop.history.uncopied.push({ from: splitAt, to: yield* Clock.currentTimeMillis })
    yield* pass(shop, shop.below(2) * 3000)
    yield* shop.cluster.heal
    yield* settle(shop)
    yield* restart(shop, [master])
    return false
  }),
  /** Only the smallest group that is promised a copy survives. */
  "mass-crash": Effect.fnUntraced(function*(shop) {
    const { spreadBy } = shop
    const workers = yield* workersOf(shop)
    const zone = all(shop).filter((name) => Shop.zoneOf(name) === "west")
    const survivors = spreadBy !== undefined && zone.length > 0
      ? zone
      : others(shop, ...workers).slice(-1)
    const victims = others(shop, ...survivors)
    yield* crashAndExpectCopy(shop, victims)
    yield* restart(shop, victims)
    return false
  }),
  /** The master stops gracefully on a network that loses packets, while the others keep updating. */
  "lossy-stop": Effect.fnUntraced(function*(shop, master) {
    const { cluster: { net }, history } = shop
    const rest = others(shop, master)
    if (rest.length === 0) return true
    const began = yield* Clock.currentTimeMillis
    const failures: Array<string> = []
    const keepUpdating = (name: string) =>
      Stock.use(({ update }) =>
        update(`brief ${name}`, (value) => Option.some({ n: (Option.getOrUndefined(value)?.n ?? 0) + 1 }))
      ).pipe(
        Effect.catch(({ message }) => Effect.sync(() => failures.push(`${name}: ${message}`))),
        Effect.andThen(Effect.sleep(10)),
        Effect.forever
      )
    const updating = yield* Effect.forEach(rest, (name) => shop.member(name).fork(keepUpdating(name)))
    net.conditions.loss = 0.03
    yield* pass(shop, 200)
    yield* shop.stop(master)
    net.conditions.loss = 0
    yield* pass(shop, 500)
    yield* Fiber.interruptAll(updating)
    // The packet loss may also have caused a failover.
    const isGraceful = !history.losses.some(({ reason }) => reason === "failover") && history.electedAt < began
    if (isGraceful && failures.length > 0) history.violate("certain", `an update failed on ${failures[0]}`)
    yield* restart(shop, [master])
    yield* awaitReady(shop, master)
    return false
  }),
  /** A master that was replaced during a freeze is left alone with its
   * successor for longer than a worker keeps a spare copy, and then the successor crashes. */
  "successor-crash": Effect.fnUntraced(function*(shop, master) {
    if (all(shop).length < 3) return true
    yield* freeze(shop, master)
    yield* pass(shop, 2000)
    yield* thaw(shop, master)
    const successor = yield* settle(shop)
    if (successor === master) return false
    const rest = others(shop, master, successor)
    yield* together(rest, shop.stop)
    yield* pass(shop, 17_000)
    yield* crashAndExpectCopy(shop, [successor])
    yield* restart(shop, [successor, ...rest])
    return false
  })
} satisfies Record<string, Step>
