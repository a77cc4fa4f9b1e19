/** The steps that hold up a master or a member's requests, for about as long as one of the timeouts. */
import { Clock, Effect, Fiber, Option } from "effect"
import * as Timing from "../../../../src/library/cluster/election/Timing.ts"
import {
  all,
  freeze,
  get,
  others,
  pass,
  pick,
  remove,
  rolesOf,
  set,
  settle,
  split,
  type Step,
  thaw,
  together
} from "./Control.ts"
import * as Shop from "./Shop.ts"

const { Stock } = Shop

/** The timeouts of a master's ticks, an inquiry, a lease, a restore, a feed, a recovery and a write. */
const timeouts = [750, 1000, 1500, 2000, 3000, 4000, 5000]

const electionTimeout = (shop: Shop.Shop) => Timing.baseTimeout(0, all(shop).length)

const setBriefly = (key: string, n: number, ttl: number) => Stock.use(({ set }) => set(key, { n }, { ttl }))

/** Members each write a key of their own and then replace it, within `span`. Returns the check of those keys. */
const overwrite = Effect.fnUntraced(function*(shop: Shop.Shop, names: ReadonlyArray<string>, span: number) {
  const replaced = new Map<string, string>()
  const writers = yield* Effect.forEach(Array(6).keys(), () => {
    const name = pick(shop, names)
    const key = `brief ${++shop.load.last}`
    const first = shop.below(4) === 0 ? Effect.timeout(set(key, { n: 1 }), 100) : set(key, { n: 1 })
    const second = [set(key, { n: 2 }), setBriefly(key, 2, 50)][shop.below(4)] ?? remove(key)
    return shop.member(name).fork(
      Effect.sleep(shop.below(span)).pipe(
        Effect.andThen(Effect.ignore(first)),
        Effect.andThen(second),
        Effect.map(() => replaced.set(key, name)),
        Effect.ignore
      )
    )
  })
  return Effect.fnUntraced(function*() {
    while (writers.some((writer) => writer.pollUnsafe() === undefined)) yield* pass(shop, 500)
    const master = shop.member(yield* settle(shop))
    for (const [key, name] of replaced) {
      if ((yield* master.run(get(key)))?.n === 1) {
        shop.history.violate("order", `${name}'s earlier write to ${key} is back`)
      }
    }
  })
})

export const steps = {
  /** Up to three masters in a row pause for a little more or less than a timeout. */
  pause: Effect.fnUntraced(function*(shop, first) {
    let master = first
    const checks = []
    for (let left = 1 + shop.below(3); left > 0; left--) {
      const length = (timeouts[shop.below(3 * timeouts.length)] ?? electionTimeout(shop)) - 120 + shop.below(240)
      yield* freeze(shop, master)
      checks.push(yield* overwrite(shop, others(shop, master), length))
      yield* pass(shop, length)
      yield* thaw(shop, master)
      master = (yield* pass(shop, 100 + shop.below(3000))) ?? master
    }
    for (const check of checks) yield* check()
    return false
  }),
  /** The master resumes as soon as its successor has applied an update, and updates the same key. */
  resume: Effect.fnUntraced(function*(shop, master) {
    const [heir = "", witness] = others(shop, master)
    if (witness === undefined) return true
    const key = `brief ${++shop.load.last}`
    const increment = Stock.use(({ update }) =>
      update(key, (value) => Option.some({ n: (Option.getOrUndefined(value)?.n ?? 0) + 1 }))
    ).pipe(Effect.match({ onFailure: () => undefined, onSuccess: (value) => Option.getOrUndefined(value)?.n }))
    const resumed = yield* shop.member(master).fork(Effect.delay(increment, 1))
    yield* freeze(shop, master)
    for (let left = 1000; left > 0 && (yield* rolesOf(shop, heir)).master === master; left--) yield* pass(shop, 20)
    const n = yield* shop.member(heir).run(increment)
    yield* thaw(shop, master)
    if (n !== undefined && n === (yield* shop.member(heir).run(Fiber.join(resumed)))) {
      shop.history.violate("atomic", `${master} applied an update after it was replaced`)
    }
    return false
  }),
  /** The master keeps receiving writes while nothing that it sends arrives, and its clock jumps ahead. */
  unanswered: Effect.fnUntraced(function*(shop, master) {
    const rest = others(shop, master)
    const writers = rest.slice(-3)
    yield* together(writers, (name) => shop.member(name).run(set("resumed", { n: 1 })))
    yield* together(rest, (name) => shop.cluster.cut(shop.member(master), shop.member(name)))
    shop.setClock(master, shop.below(2) === 0 ? 60_000 : electionTimeout(shop) / 2)
    const check = yield* overwrite(shop, writers, electionTimeout(shop))
    yield* pass(shop, 2000 + shop.below(2000))
    yield* shop.cluster.heal
    yield* check()
    return false
  }),
  /** A member starts several writes to each key without waiting. Some have a lifetime, and some are so large that they
   * travel in a batch of their own. */
  "call-order": Effect.fnUntraced(function*(shop, master) {
    const name = pick(shop, all(shop))
    const keys = Array.from({ length: 4 }, () => `brief ${++shop.load.last}`)
    const last = new Map<string, number | undefined>()
    const writes = Array.from({ length: 20 }, (_, n) => {
      const key = pick(shop, keys)
      const large = set(key, { n, padding: "x".repeat(5000) })
      const write = [set(key, { n }), setBriefly(key, n, 60_000), large][shop.below(4)]
      last.set(key, write && n)
      return write ?? remove(key)
    })
    yield* shop.member(name).run(Effect.all(writes, { concurrency: "unbounded" }))
    yield* pass(shop, 500)
    for (const [key, n] of last) {
      const found = (yield* shop.member(name).run(get(key)))?.n
      if (found !== n) shop.history.violate("order", `${name} last wrote ${n} to ${key}, which is ${found}`)
    }
    // The last call is interrupted as soon as the master has applied it.
    const key = `brief ${++shop.load.last}`
    const calls = yield* Effect.forEach([1, 2, 3], (n) => shop.member(name).fork(set(key, { n })))
    for (let left = 1000; left > 0 && (yield* shop.member(master).run(get(key)))?.n !== 3; left--) yield* pass(shop, 1)
    calls.at(-1)?.interruptUnsafe()
    yield* shop.member(master).run(set(key, { n: 4 }))
    yield* pass(shop, 500)
    if ((yield* shop.member(master).run(get(key)))?.n !== 4) shop.history.violate("order", `${key} went back`)
    return true
  }),
  /** A master is replaced during a pause. */
  "former-master": Effect.fnUntraced(function*(shop, master) {
    if (all(shop).length < 3) return true
    yield* freeze(shop, master)
    yield* pass(shop, 1500)
    yield* thaw(shop, master)
    const successor = (yield* pass(shop, 3000)) ?? (yield* settle(shop))
    if (successor === master) return false
    // Only a master that was the oldest member is sure to become a replica.
    const isOldest = [...shop.running.keys()][0] === master && all(shop).every((name) => shop.setupOf(name).skew === 0)
    for (const name of isOldest ? all(shop) : []) {
      if ((yield* rolesOf(shop, name)).replicas.some((id) => id === master)) continue
      shop.history.violate("counts", `${name} does not list ${master} as a replica`)
    }
    yield* pass(shop, 2000)
    if (!(yield* shop.member(successor).run(Effect.isSuccess(set("resumed", { n: 1 }))))) {
      shop.history.violate("counts", `${all(shop).join("")} reject writes`)
    }
    return false
  }),
  /** A minority, which may have most of the witnesses, is cut off for less than `minorityTimeout`. Or every member is. */
  outage: Effect.fnUntraced(function*(shop, master) {
    if (shop.minorityTimeout === undefined) return true
    const rest = shop.below(2) === 0 ? others(shop, master) : others(shop, master).reverse()
    const side = rest.slice(0, 1 + shop.below(Math.floor(all(shop).length / 2)))
    const began = yield* Clock.currentTimeMillis
    yield* shop.below(2) === 0
      ? split(shop, side)
      : shop.cluster.partition(...all(shop).map((name) => [shop.member(name)]))
    yield* pass(shop, shop.minorityTimeout - 1500 - shop.below(2) * shop.below(shop.minorityTimeout - 2000))
    yield* shop.cluster.heal
    yield* settle(shop)
    if (shop.history.electedAt > began) shop.history.violate("outage", `a member gave up on ${master}`)
    return false
  })
} satisfies Record<string, Step>
