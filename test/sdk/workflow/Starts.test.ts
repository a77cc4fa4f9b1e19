import { describe, expect, it } from "@effect/vitest"
import { Cause, Effect } from "effect"
import * as KvNamespace from "../../../src/sdk/effect/KvNamespace.ts"
import { day, declare, isSupported, Recorder, start } from "./World.ts"

const Order = declare("Order")
const Orders = KvNamespace.counters("FLOWS")
const handlers = (recorder: Recorder) => Order.toLayer(() => Effect.as(recorder.act("ship"), "shipped"))

/** The call's context has the platform. */
const inTransaction = <A, E, R>(binding: string, effect: Effect.Effect<A, E, R>): Effect.Effect<unknown> =>
  Effect.matchCause(KvNamespace.transaction(binding, effect), {
    onSuccess: () => "stored",
    onFailure: Cause.pretty
  }) as never

describe.runIf(isSupported)("a start in a transaction", () => {
  const place = Effect.andThen(Orders.increment("orders", 1), Order.execute({ id: "a" }, { discard: true }))

  it("happens exactly if that commits, whichever write fails", async () => {
    for (let at = 1, isReached = true; isReached; at++) {
      for (const applied of [false, true]) {
        const recorder = new Recorder()
        await using world = await start(handlers(recorder))
        const fault = world.failStep(at, { applied, once: true })
        const result = await world.call(inTransaction("FLOWS", place))
        isReached = fault.isReached
        world.restoreStore()
        await world.restart("app")
        await world.advance(day)
        expect(recorder.events, `write ${at}`).toEqual(await world.kv("FLOWS").get("orders") === null ? [] : ["ship"])
        expect(isReached || result === "stored").toBe(true)
      }
    }
  })

  it.each<
    [string, string, Effect.Effect<unknown, string | KvNamespace.NamespaceError, Effect.Services<typeof place>>, string]
  >([
    ["a failure", "FLOWS", Effect.andThen(place, Effect.fail("no stock")), "no stock"],
    ["a wait for the result", "FLOWS", Order.execute({ id: "a" }), "discard: true"],
    ["another binding", "OTHER", Order.execute({ id: "a" }, { discard: true }), "only the workflows of that binding"]
  ])("does not happen with %s", async (_, binding, effect, message) => {
    const recorder = new Recorder()
    await using world = await start(handlers(recorder), { kv: ["FLOWS", "OTHER"] })
    expect(await world.call(inTransaction(binding, effect))).toContain(message)
    await world.advance(day)
    expect(recorder.events).toEqual([])
  })
})
