/** Executions that 0.11.0 began, in shapes that `test/compat` has not recorded. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Schedule, Schema } from "effect"
import { Activity, DurableDeferred, Workflow } from "effect/workflow"
import * as Execution from "../../../src/sdk/workflow/Execution.ts"
import type * as History from "../../../src/sdk/workflow/History.ts"
import { Order, sleep } from "./Shop.ts"
import { Approval, approve, day, isSupported, play, Recorder, start, type World } from "./World.ts"

/** Stores a waiting execution whose entries are a second apart, and whose runs have seen them all. */
const seed = async ({ executions, now }: World, ...entries: ReadonlyArray<Partial<History.Entry> & History.Name>) => {
  const address = { workflow: "Order", id: await Effect.runPromise(Order.executionId({ id: "a" })) }
  await executions.update(address, (_, tx) => {
    for (const [position, entry] of entries.entries()) {
      executions.putEntry(tx, "old", { at: now() - 60_000 + 1000 * position, position, callId: "job", ...entry })
    }
    const fields = { format: 1, state: "waiting", settled: now() - 1, runs: 1, payload: `{"id":"a"}` } as const
    return { ...Execution.create("old", now() - 60_000), ...fields }
  })
  return address
}

const done = (name: string) => ({ kind: "activity", name, attempt: 1, outcome: { value: null } } as const)
const paid = DurableDeferred.await(Approval)

describe.runIf(isSupported)("an execution in format 1", () => {
  it("keeps a timeout that has fired, and the compensation behind it", async () => {
    const { act, events } = new Recorder()
    const fallback = Workflow.withCompensation(act("fallback"), () => act("undo"))
    const body = Effect.andThen(Effect.timeoutOrElse(act("slow"), { duration: 5000, orElse: () => fallback }), paid)
    await using world = await start(Order.toLayer(() => body))
    const { id } = await seed(world, { kind: "timeout", name: "slow", attempt: 1 }, done("fallback"))
    await play(world, Order.interrupt(id), day)
    expect([await world.status(Order), events]).toEqual(["interrupted", ["undo"]])
  })

  it("keeps the result of a race", async () => {
    const { act, events } = new Recorder()
    const effects = [Effect.as(act("loser"), "loser"), Effect.as(sleep(500), "timer")] as const
    const race = DurableDeferred.raceAll({ name: "race", success: Schema.String, error: Schema.Never, effects })
    await using world = await start(Order.toLayer(() => Effect.tap(race, paid)))
    await seed(world, { kind: "signal", name: "raceAll/race", outcome: { value: "timer" } })
    await play(world, approve(Order, "yes"))
    expect([await world.status(Order), events]).toEqual(["timer", []])
  })

  it("gives a repeated name its first result only as far as it had come", async () => {
    const { act, events, note } = new Recorder()
    const check = Activity.make({ name: "check", error: Schema.String, execute: note("check") })
    const steps = [act("same"), act("same"), Effect.retry(check, Schedule.spaced(5000)), paid, act("same")]
    await using world = await start(Order.toLayer(() => Effect.as(Effect.all(steps), "done")))
    await seed(world, done("same"), { ...done("check"), outcome: { reasons: [{ error: "down" }] } })
    await play(world, approve(Order, "yes"), day)
    expect([await world.status(Order), events]).toEqual(["done", ["check", "same"]])
  })
})
