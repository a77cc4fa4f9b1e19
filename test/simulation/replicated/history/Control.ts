/** Moves a `Shop` through time and faults. */
import { Clock, Effect, Option } from "effect"
import { TestClock } from "effect/testing"
import { Roles } from "../../../../src/index.ts"
import { violate } from "../Trial.ts"
import * as Shop from "./Shop.ts"

const { Stock } = Shop

/** Returns true if the step was graceful. */
export type Step = (shop: Shop.Shop, master: string) => Effect.Effect<boolean, Error>

export const all = ({ running }: Shop.Shop) => [...running.keys()].sort()
export const others = (shop: Shop.Shop, ...names: ReadonlyArray<string>) =>
  all(shop).filter((name) => !names.includes(name))
export const pick = ({ below }: Shop.Shop, names: ReadonlyArray<string>) => names[below(names.length)] ?? ""
export const together = <E, R>(names: ReadonlyArray<string>, f: (name: string) => Effect.Effect<unknown, E, R>) =>
  Effect.forEach(names, f, { concurrency: "unbounded", discard: true })
export const rolesOf = (shop: Shop.Shop, name: string) =>
  shop.member(name).run(Roles.Roles.use(({ current }) => current))
export const workersOf = (shop: Shop.Shop) =>
  Effect.filter(all(shop), (name) => Effect.map(rolesOf(shop, name), ({ role }) => role === "worker"))
export const get = (key: string) => Stock.use(({ get }) => Effect.map(get(key), Option.getOrUndefined))
export const set = (key: string, value: Shop.Value) => Stock.use(({ set }) => set(key, value))
export const remove = (key: string) => Stock.use(({ remove }) => remove(key))
export const copy = Stock.use(({ copy }) => copy)

/** Lets time pass, and notes whether the members agree on a master. Returns that master. */
export const pass = Effect.fnUntraced(function*(shop: Shop.Shop, millis: number) {
  let master: string | undefined
  for (let left = millis; left > 0; left -= 500) {
    yield* TestClock.adjust(Math.min(500, left))
    const views = yield* Effect.forEach(others(shop, ...shop.frozen), (name) => rolesOf(shop, name))
    const masters = new Set(views.map(({ master }) => master))
    master = masters.size === 1 && shop.frozen.size === 0 ? [...masters][0] : undefined
    if (master === undefined) shop.history.splitAt = yield* Clock.currentTimeMillis
  }
  return master
})

export const freeze = (shop: Shop.Shop, name: string) =>
  Effect.suspend(() => {
    shop.frozen.add(name)
    return shop.member(name).pause
  })
export const thaw = (shop: Shop.Shop, name: string) =>
  Effect.suspend(() => {
    shop.frozen.delete(name)
    return shop.member(name).resume
  })
export const split = (shop: Shop.Shop, side: ReadonlyArray<string>) =>
  shop.cluster.partition(side.map((name) => ({ name, ip: Shop.ipOf(name) })), others(shop, ...side).map(shop.member))

export const awaitReady = (shop: Shop.Shop, name: string) => shop.member(name).run(Stock.use(({ ready }) => ready))

/** Waits until the members have agreed on a master for long enough to merge their copies. */
export const settle = Effect.fnUntraced(function*(shop: Shop.Shop) {
  for (let [waited, calm] = [0, 0]; waited < 240; waited++) {
    const master = yield* pass(shop, 500)
    const views = Object.values(yield* shop.cluster.views)
    const isWhole = views.every((view) => all(shop).every((name) => view[name] === "alive"))
    const isCalm = master !== undefined && shop.running.has(master) && isWhole
    calm = isCalm ? calm + 1 : 0
    if (master !== undefined && calm >= 3 && (yield* shop.member(master).run(Effect.isSuccess(get("counter"))))) {
      return master
    }
  }
  return yield* violate("converges", "no single master serves the map after two minutes")
})
