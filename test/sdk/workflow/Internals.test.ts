/** The engine's assumptions about Effect's runtime. */
import { describe, expect, it } from "@effect/vitest"
import { Context, Effect, Exit, Latch, Scope } from "effect"
import { Workflow, WorkflowEngine } from "effect/workflow"
import * as Internals from "../../../src/sdk/workflow/effect/Internals.ts"
import { declare, isSupported } from "./World.ts"

const { WorkflowInstance } = WorkflowEngine
const parked = Internals.park<void>(() => {})
const external = Effect.promise(() => new Promise(() => {}))

describe.runIf(isSupported)("Effect", () => {
  it.each(
    [
      ["a yield", Effect.andThen(Effect.yieldNow, parked), "computing"],
      ["parked branches", Effect.all([parked, Effect.race(parked, Effect.never)], { concurrency: 2 }), undefined],
      ["a promise in a branch", Effect.all([parked, Effect.race(parked, external)], { concurrency: 2 }), "external"],
      [
        "a promise in the background",
        Effect.andThen(Effect.forkChild(external, { startImmediately: true }), parked),
        "background"
      ],
      ["a latch", Latch.makeUnsafe().await, "background"]
    ] as const
  )("tells a supervisor about %s", (_, effect, work) => {
    const fibers = new Internals.Fibers(() => {})
    const root = Effect.runForkWith(Context.make(Internals.Supervisor, fibers))(effect as Effect.Effect<unknown>)
    expect(fibers.work()).toBe(work)
    root.interruptUnsafe()
  })

  const register = (instance: WorkflowEngine.WorkflowInstance["Service"], events: Array<string>) =>
    Workflow.withCompensation(Effect.void, () => Effect.sync(() => events.push("undo"))).pipe(
      Effect.provideService(WorkflowInstance, { ...instance }),
      Effect.scoped
    )

  it.effect("keeps compensations in the instance's scope, and skips those of its copies once it is abandoned", () =>
    Effect.gen(function*() {
      const instance = WorkflowInstance.initial(declare("Order"), "a")
      const events: Array<string> = []
      for (const count of [0, 1, 2]) {
        expect(Internals.countFinalizers(instance.scope)).toBe(count)
        yield* register(instance, events)
      }
      yield* Scope.addFinalizer(instance.scope, Effect.sync(() => events.push("release")))
      yield* Internals.abandon(instance)
      expect(events).toEqual(["release"])
    }))

  it.effect("compensates instead of suspending once an instance is ending", () =>
    Effect.gen(function*() {
      const instance = WorkflowInstance.initial(declare("Order").annotate(Workflow.SuspendOnFailure, true), "a")
      const events: Array<string> = []
      Internals.beginEnding(instance)
      const body = Effect.andThen(register(instance, events), Effect.fail("no"))
      const result = yield* Effect.provideService(Workflow.intoResult(body), WorkflowInstance, instance)
      expect([result._tag === "Complete" && Exit.isFailure(result.exit), events]).toEqual([true, ["undo"]])
    }))
})
