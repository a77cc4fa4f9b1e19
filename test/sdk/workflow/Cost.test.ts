/** Counts the operations of a short workflow. `kv/Cost.long.test.ts` and `jobs/store/Cost.test.ts` count the syncs and
 * messages of each operation. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { HttpRouter, HttpServerResponse } from "effect/http"
import { DurableDeferred } from "effect/workflow"
import * as Functions from "../../../src/sdk/Functions.ts"
import type { Transaction, Transactional } from "../../../src/sdk/kv/Namespace.ts"
import * as TestFunctions from "../../../src/testing/TestFunctions.ts"
import { Approval, approve, declare, isSupported, Recorder, start } from "./World.ts"

const Order = declare("Order")

const layerCounting = (counts: Map<string, number>) =>
  Layer.effect(Functions.Platform)(Functions.Platform.useSync((platform) => {
    const counted = <F extends (...args: never) => unknown>(name: string, run: F): F =>
      ((...args: never) => {
        counts.set(name, (counts.get(name) ?? 0) + 1)
        return run(...args)
      }) as F
    const countReads = (tx: Transaction): Transaction => ({
      ...tx,
      get:
        ((key: string, as: never) =>
          (Object(as).cacheTtl > 0 ? tx.get.bind(tx) : counted("reads", tx.get.bind(tx)))(key, as)) as Transaction[
            "get"
          ]
    })
    const open = (kv: Transactional): Transactional => ({
      ...kv,
      get: counted("reads", kv.get.bind(kv)),
      list: counted("lists", kv.list.bind(kv)),
      watch: counted("watches", kv.watch.bind(kv)),
      transaction: (body) => kv.transaction(counted("commits", (tx: Transaction) => body(countReads(tx))))
    })
    const kv = (binding: string) => open(platform.kv(binding) as Transactional)
    return { ...platform, kv, enqueue: counted("jobs", platform.enqueue) }
  }))

describe.runIf(isSupported)("a workflow's cost", () => {
  it.each([1, 21])("is one job, three reads, two commits, and one more for each of %i steps", async (steps) => {
    const counts = new Map<string, number>()
    const names = Array.from({ length: steps }, (_, index) => `step ${index}`)
    const order = Order.toLayer(({ id }) => Effect.as(Effect.forEach(names, new Recorder().act), id))
    const execute = Effect.flatMap(HttpRouter.params, ({ id = "" }) => Order.execute({ id }))
    const route = HttpRouter.add("GET", "/:id", Effect.map(Effect.orDie(execute), HttpServerResponse.text))
    const engine = Layer.provide(Functions.layerWorkflows("FLOWS"), layerCounting(counts))
    const handler = Functions.run(Layer.provideMerge(Layer.merge(order, route), engine))
    await using functions = await TestFunctions.start({ app: { handler, kv: ["FLOWS"] } })

    await functions.fetch("app/first")
    counts.clear()
    expect(await (await functions.fetch("app/second")).text()).toBe("second")
    await functions.advance("1 minute")
    expect(Object.fromEntries(counts)).toEqual({ jobs: 1, reads: 3, commits: 2 + steps })
  })
})

describe.runIf(isSupported)("a lock that the start has reserved", () => {
  const shop = (recorder: Recorder) =>
    Order.toLayer(() => Effect.andThen(recorder.act("charge"), DurableDeferred.await(Approval)))
  const begin = Order.execute({ id: "a" }, { discard: true })

  it("passes to the job in another instance", async () => {
    const recorder = new Recorder()
    await using world = await start(shop(recorder), {}, { transaction: 5 })
    world.executions.reservations.timeoutMs = 30_000
    const id = await Effect.runPromise(Order.executionId({ id: "a" }))
    const { concluded } = await world.executions.start({ workflow: "Order", id }, JSON.stringify({ id: "a" }))
    expect(concluded).toBeDefined()

    await world.advance("1 second")
    expect([recorder.events, await world.status(Order)]).toEqual([["charge"], "waiting"])
    await world.call(approve(Order, "yes"))
    await world.advance("1 second")
    expect([recorder.events, await world.status(Order)]).toEqual([["charge"], "yes"])
  })

  it.each([[5, 5, 5], [5, 1, 20]])("serves one of two starts, if commits take %i, %i and %i ms", async (...delays) => {
    const recorder = new Recorder()
    recorder.during = () => Effect.sleep("1 second")
    const pending: Array<number> = []
    await using world = await start(shop(recorder), {}, { transaction: () => pending.shift() ?? 5 })
    pending.push(...delays)
    await world.call(Effect.all([begin, begin], { concurrency: 2 }))
    await world.advance("1 minute")
    expect([recorder.events, await world.status(Order)]).toEqual([["charge"], "waiting"])
  })
})
