import { describe, expect, it } from "@effect/vitest"
import { Context, Effect } from "effect"
import { DurableDeferred } from "effect/workflow"
import { scenarios } from "./Inline.ts"
import { Order, order } from "./Shop.ts"
import { Approval, approve, isSupported, Recorder, start } from "./World.ts"

describe.runIf(isSupported)("an inline run", () => {
  it.each(Object.entries(scenarios))("%s", (_, run) => run())

  it("gets none of its caller's services", async () => {
    const User = Context.Reference("User", { defaultValue: () => "nobody" })
    await using world = await start(Order.toLayer(() => User.useSync((user) => user)))
    expect(await world.call(Effect.provideService(Order.execute({ id: "a" }), User, "caller"))).toBe("nobody")
  })

  it("needs no job to wait for a signal", async () => {
    await using world = await start(Order.toLayer(() => DurableDeferred.await(Approval)))
    await world.call(order)
    await world.advance("1 minute")
    expect([await world.status(Order), world.jobs()]).toEqual(["waiting", []])
    expect(await world.keys()).not.toContain("ticket")
    await world.call(approve(Order, "yes"))
    await world.advance("1 second")
    expect(await world.status(Order)).toBe("yes")
  })

  it("leaves the executions beyond the function's limit to the queue", async () => {
    const recorder = new Recorder()
    recorder.during = () => Effect.sleep("1 second")
    await using world = await start(Order.toLayer(({ id }) => Effect.as(recorder.act(id), id)))
    const ids = Array.from({ length: 70 }, (_, index) => String(index))
    expect(await world.call(Effect.forEach(ids, (id) => Order.execute({ id }), { concurrency: 70 }))).toEqual(ids)
    expect([recorder.events.length, world.jobs().length]).toEqual([70, 6])
  })

  it.each([[5, 5, 5], [5, 1, 20]])("serves one of two starts, if commits take %i, %i and %i ms", async (...delays) => {
    const recorder = new Recorder()
    recorder.during = () => Effect.sleep("1 second")
    const pending: Array<number> = []
    const shop = Order.toLayer(() => Effect.andThen(recorder.act("charge"), DurableDeferred.await(Approval)))
    await using world = await start(shop, {}, { transaction: () => pending.shift() ?? 5 })
    pending.push(...delays)
    await world.call(Effect.all([order, order], { concurrency: 2 }))
    await world.advance("1 minute")
    expect([recorder.events, await world.status(Order)]).toEqual([["charge"], "waiting"])
  })
})
