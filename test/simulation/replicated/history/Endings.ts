/** The steps that end an entry, an update or a layer, and check that it leaves nothing behind. They have no faults. */
import { Clock, Context, Effect, Exit, identity, Option, Schema, Stream } from "effect"
import type { Handover } from "../../../../src/index.ts"
import { all, others, pass, pick, set, type Step } from "./Control.ts"
import * as Shop from "./Shop.ts"

const { Stock } = Shop

class Scratch extends Context.Service<Scratch, Handover.SharedMap<number>>()("Scratch") {}

const increment = Option.map((value: Shop.Value) => ({ n: value.n + 1 }))

/** Two round trips on the slowest network, and two waits for a shared request. An unused turn lasts a second. */
const releaseTime = 300

export const steps = {
  /** A member lists the map after a key was removed. */
  listing: Effect.fnUntraced(function*(shop) {
    const key = `brief ${++shop.load.last}`
    yield* shop.member(pick(shop, all(shop))).run(
      Effect.andThen(set(key, { n: 1 }), Stock.use(({ remove }) => remove(key)))
    )
    yield* pass(shop, 1000)
    const name = pick(shop, all(shop))
    const events = yield* shop.member(name).run(
      Stock.use(({ entries }) => Stream.runCollect(Stream.takeUntil(entries, ({ _tag }) => _tag === "Synced")))
    )
    if (events.some((event) => "key" in event && event.key === key)) {
      shop.history.violate("stream", `${name} listed ${key}, which had been removed`)
    }
    return true
  }),
  /** A member's update starts from an outdated value, and so waits for a turn. It then declines to write, fails or is
   * interrupted. */
  "unused-turn": Effect.fnUntraced(function*(shop, master) {
    const key = `brief ${++shop.load.last}`
    const update = (f: typeof increment) => Stock.use(({ update }) => update(key, f))
    const endings: Readonly<Record<string, Effect.Effect<unknown, Error, Shop.Stock>>> = {
      declined: update(identity),
      invalid: Effect.ignore(update(Option.map(() => ({ n: 0.5 })))),
      interrupted: Effect.timeoutOption(update(increment), 1)
    }
    yield* shop.member(master).run(set(key, { n: 0 }))
    for (const [how, ending] of Object.entries(endings)) {
      const name = pick(shop, others(shop, master))
      yield* shop.member(name).run(ending)
      yield* pass(shop, releaseTime)
      const began = yield* Clock.currentTimeMillis
      yield* shop.member(master).run(update(increment))
      const took = (yield* Clock.currentTimeMillis) - began
      if (took > releaseTime) shop.history.violate("turns", `${master} waited ${took} ms for ${name}'s ${how} update`)
    }
    return true
  }),
  /** A member provides a second map twice, one after the other. */
  rebuild: Effect.fnUntraced(function*(shop) {
    const name = pick(shop, all(shop))
    const n = ++shop.load.last
    const layer = shop.setupOf(name).library.Handover.layerMap(Scratch, { schema: Schema.Int, prefer: "availability" })
    yield* shop.member(name).run(Effect.provide(Scratch.use(({ set }) => set("key", n)), layer))
    yield* pass(shop, shop.below(2000))
    const found = yield* shop.member(name).run(Effect.exit(Effect.provide(Scratch.use(({ get }) => get("key")), layer)))
    if (!Exit.isSuccess(found) || !Option.contains(found.value, n)) {
      shop.history.violate("rebuilt", `${name} wrote ${n}, and its second layer returned ${String(found)}`)
    }
    return true
  })
} satisfies Record<string, Step>
