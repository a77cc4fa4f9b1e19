/** The steps in which a link refuses connections instead of dropping packets, or comes and goes. */
import { Clock, Effect } from "effect"
import { all, others, pass, pick, rolesOf, settle, split, type Step, workersOf } from "./Control.ts"
import * as Shop from "./Shop.ts"

const reject = (shop: Shop.Shop, side: ReadonlyArray<string>): void => {
  for (const name of side) {
    for (const other of others(shop, ...side)) shop.cluster.net.reject(Shop.ipOf(name), Shop.ipOf(other))
  }
}

export const steps = {
  /** A firewall rejects all of a member's packets. Without an option, that cannot be told from the others' exit. */
  firewall: Effect.fnUntraced(function*(shop) {
    if (shop.minorityTimeout === undefined) return true
    const side = [pick(shop, yield* workersOf(shop)) || pick(shop, all(shop))]
    reject(shop, side)
    yield* split(shop, side)
    yield* pass(shop, 12_000 + shop.below(10_000))
    yield* shop.cluster.heal
    return false
  }),
  /** A firewall rejects only TCP, between the workers or one other member and the rest. */
  "tcp-firewall": Effect.fnUntraced(function*(shop, master) {
    const workers = yield* workersOf(shop)
    const side = workers.length > 0 && shop.below(4) > 0 ? workers : [pick(shop, others(shop, master))]
    reject(shop, side)
    yield* pass(shop, 5000 + shop.below(10_000))
    if (side.length === 1 && (yield* rolesOf(shop, side.join())).master !== master) {
      shop.history.violate("refusal", `${side.join()} gave up on ${master}, which answers its pings`)
    }
    yield* shop.cluster.heal
    return false
  }),
  /** A worker has been cut off for long enough to become master. Then only its pings get through. */
  "half-healed": Effect.fnUntraced(function*(shop) {
    const side = (yield* workersOf(shop)).slice(-1)
    yield* split(shop, side)
    yield* pass(shop, 20_000)
    yield* shop.cluster.heal
    reject(shop, side)
    yield* pass(shop, 6000)
    yield* shop.cluster.heal
    return false
  }),
  /** A minority is cut off again just after its link has returned. */
  flap: Effect.fnUntraced(function*(shop, master) {
    if (shop.minorityTimeout === undefined) return true
    const side = others(shop, master).slice(0, Math.max(1, Math.floor((all(shop).length - 1) / 2)))
    const began = yield* Clock.currentTimeMillis
    for (const cutMs of [10_000 + shop.below(4000), 14_000]) {
      yield* split(shop, side)
      yield* pass(shop, cutMs)
      yield* shop.cluster.heal
      yield* pass(shop, 100 + shop.below(600))
    }
    yield* settle(shop)
    if (shop.history.electedAt > began) shop.history.violate("outage", `a member gave up on ${master}`)
    return false
  })
} satisfies Record<string, Step>
