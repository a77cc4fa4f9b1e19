/** Operators know an execution by its key. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { DurableDeferred, Workflow, WorkflowEngine } from "effect/workflow"
import * as KvLink from "../../../src/contract/protocol/KvLink.ts"
import * as Execution from "../../../src/sdk/workflow/Execution.ts"
import * as ExecutionKey from "../../../src/sdk/workflow/ExecutionKey.ts"
import { Executions } from "../../../src/sdk/workflow/Executions.ts"
import * as Overview from "../../../src/sdk/workflow/Overview.ts"
import { summarize } from "../../../src/sdk/workflow/WorkflowKeys.ts"
import * as PlainWorld from "./PlainWorld.ts"
import { Order } from "./Shop.ts"
import { Approval, approve, declare, isSupported, play, start } from "./World.ts"

const Shipment = declare("Shipment")
const waiting = Order.toLayer(() => DurableDeferred.await(Approval))
const place = (id: string) => Order.execute({ id }, { discard: true })

const rowsOf = ({ items }: Overview.Page) => items.map(({ key, state, workflow }) => [workflow, key, state])
const list = async (executions: Executions) => rowsOf(await Overview.list(executions, { limit: 50 }))
const find = async (executions: Executions, key: string, query: Partial<Overview.Query> = {}) =>
  rowsOf(await Overview.find(executions, key, { limit: 50, ...query }))

describe.runIf(isSupported)("an Effect workflow's key", () => {
  it.each([["inline", {}], ["in a job", { jobs: { concurrency: 1 } }]])("outlasts a run %s", async (_, settings) => {
    await using world = await start(waiting, settings)
    await play(world, place("order-1"))
    expect(await list(world.executions)).toEqual([["Order", "order-1", "waiting"]])

    await play(world, approve(Order, "yes", "order-1"))
    const id = await Effect.runPromise(Order.executionId({ id: "order-1" }))
    expect(await list(world.executions)).toEqual([["Order", "order-1", "succeeded"]])
    expect(await Overview.describe(world.executions, { workflow: "Order", id })).toMatchObject({ key: "order-1" })
  })

  it("finds a parent and its child, by workflow, by state and by page", async () => {
    const parent = Order.toLayer(({ id }) => Effect.andThen(Shipment.execute({ id }), DurableDeferred.await(Approval)))
    await using world = await start(Layer.merge(parent, Shipment.toLayer(() => Effect.succeed("sent"))))
    await play(world, place("a"), place("ab"), 1000)
    const { executions } = world
    const order = ["Order", "a", "waiting"]
    const shipment = ["Shipment", "a", "succeeded"]

    expect(await list(executions)).toContainEqual(shipment)
    expect(await find(executions, "a")).toEqual([order, shipment])
    expect(await find(executions, "a", { workflow: "Shipment" })).toEqual([shipment])
    expect(await find(executions, "a", { states: ["waiting"] })).toEqual([order])
    expect(await find(executions, "b")).toEqual([])
    expect(await find(executions, await Effect.runPromise(Order.executionId({ id: "a" })))).toEqual([])

    const first = await Overview.find(executions, "a", { limit: 1 })
    expect([rowsOf(first), await find(executions, "a", { cursor: first.cursor })]).toEqual([[order], [shipment]])
  })

  it("finds an execution that was stored without it", async () => {
    await using world = await start(waiting)
    const id = await Effect.runPromise(Order.executionId({ id: "old" }))
    const stored = { ...Execution.create("old", world.now()), format: 1, state: "waiting" } as const
    await world.executions.update({ workflow: "Order", id }, () => stored)
    expect(await list(world.executions)).toEqual([["Order", undefined, "waiting"]])
    expect(await find(world.executions, "old")).toEqual([["Order", "old", "waiting"]])
  })

  it.each([
    ["", ""],
    ["a/b %2F?&ü", "a/b %2F?&ü"],
    ["\u001b[2J\n\u009b\u202e\ud800", "\uFFFD[2J\uFFFD\uFFFD\uFFFD\uFFFD"],
    ["😀".repeat(5000), `${"😀".repeat(49)}…`]
  ])("is shown safely, and found exactly (%#)", async (key, shown) => {
    await using world = await start(waiting)
    await play(world, place(key))
    const rows = [["Order", shown, "waiting"]]
    expect([await list(world.executions), await find(world.executions, key)]).toEqual([rows, rows])
    expect(await find(world.executions, `${key}x`)).toEqual([])
  })

  it("is not shown unless it leads to the execution", async () => {
    const Random = Workflow.make("Random", { payload: {}, idempotencyKey: () => crypto.randomUUID() })
    await using world = await start(Layer.merge(waiting, Random.toLayer(() => Effect.void)))
    const chosen = WorkflowEngine.WorkflowEngine.use((engine) =>
      engine.execute(Order, { executionId: "chosen", payload: { id: "a" }, discard: true })
    )
    await play(world, chosen, Random.execute({}))
    expect(await list(world.executions)).toEqual([["Order", undefined, "waiting"], ["Random", undefined, "succeeded"]])
  })
})

it("a plain instance's key is its ID, also after a restart", async () => {
  await using world = await PlainWorld.start((step) => step.sleep("wait", "1 day"), { store: "DB" })
  await world.create("a")
  await world.use((instance) => instance.restart())
  await world.advance(2000)

  const executions = new Executions({ name: "app", kv: world.kv("DB"), enqueue: world.enqueue, now: world.now })
  const rows = [["Flow", "a", "waiting"]]
  expect([await list(executions), await find(executions, "a"), await find(executions, "b")]).toEqual([rows, rows, []])
})

it.each(["\"", "\u0000", "語"])("the longest key and problem of %j fit in the index", (character) => {
  const text = character.repeat(250)
  const { never } = Execution
  const execution: Execution.Execution = {
    ...Execution.create("a", never),
    state: "waiting",
    key: ExecutionKey.toDisplay(text),
    problem: text,
    attempts: Number.MAX_SAFE_INTEGER,
    alarm: { at: never },
    end: { state: "failed", isDefect: true }
  }
  expect(Buffer.byteLength(JSON.stringify(summarize(execution)))).toBeLessThanOrEqual(KvLink.maxMetadataBytes)
})
