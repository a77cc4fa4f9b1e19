/** Counts the operations of a short workflow. `kv/Cost.long.test.ts` and `jobs/store/Cost.test.ts` count the syncs and
 * messages of each operation. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { HttpRouter, HttpServerResponse } from "effect/http"
import * as Functions from "../../../src/sdk/Functions.ts"
import type { Transaction, Transactional } from "../../../src/sdk/kv/Namespace.ts"
import * as TestFunctions from "../../../src/testing/TestFunctions.ts"
import { declare, isSupported, Recorder } from "./World.ts"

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
  it.each([1, 21])("is no job, one read, one commit, and one more for each of %i steps", async (steps) => {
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
    expect(Object.fromEntries(counts)).toEqual({ reads: 1, commits: 1 + steps })
  })
})
