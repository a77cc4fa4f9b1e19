/** Each scenario runs on Shoal's engine and on Effect's own in-memory one, and must give the same result on both. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Layer, Schedule, Schema } from "effect"
import { TestClock } from "effect/testing"
import { Activity, DurableClock, DurableDeferred, Workflow, WorkflowEngine } from "effect/workflow"
import { createHash } from "node:crypto"
import { setImmediate } from "node:timers/promises"
import { afterAll, beforeAll, vi } from "vitest"
import * as Functions from "../../../src/sdk/Functions.ts"
import * as TestFunctions from "../../../src/testing/TestFunctions.ts"
import { Approval, approve, day, declare, isSupported, Recorder, statusOf } from "./World.ts"

type Engine = WorkflowEngine.WorkflowEngine
type Body = Effect.Effect<string, string, Engine | WorkflowEngine.WorkflowInstance | Scope>
type Scope = Effect.Services<typeof Effect.scope>
type Action = number | Effect.Effect<unknown, string, Engine>

const Main = declare("Main")
const Child = declare("Child")
const Fragile = declare("Fragile").annotate(Workflow.SuspendOnFailure, true)
const Other = DurableDeferred.make("Other", { success: Schema.String })

const epoch = new Date(7)

interface Scenario {
  readonly workflow?: typeof Main
  readonly body: (recorder: Recorder) => Body
  readonly child?: (recorder: Recorder, id: string) => Body
  /** Follow the start. A number advances the time. */
  readonly actions?: ReadonlyArray<Action>
  readonly result: unknown
  readonly events: string
}

const sleep = (duration: number, name = "sleep") => DurableClock.sleep({ name, duration })
const undoable = ({ act }: Recorder, name: string) => Workflow.withCompensation(act(name), () => act(`undo-${name}`))
const withId = (use: (id: string) => Effect.Effect<void, never, Engine>, workflow = Main, id = "a") =>
  Effect.flatMap(workflow.executionId({ id }), use)
const interrupt = withId((id) => Main.interrupt(id))
const race = (first: Body, second: Body) =>
  DurableDeferred.raceAll({ name: "race", success: Schema.String, error: Schema.String, effects: [first, second] })
const approvalOrTimeout = race(DurableDeferred.await(Approval), Effect.as(sleep(day), "timeout"))

/** Fails until it has run `times` times. */
const flaky = ({ events, note }: Recorder, times: number) =>
  Activity.make({
    name: "flaky",
    success: Schema.String,
    error: Schema.String,
    execute: Effect.flatMap(
      Activity.CurrentAttempt,
      (attempt) =>
        Effect.flatMap(note(`try${attempt}`), () => events.length < times ? Effect.fail("down") : Effect.succeed("up"))
    )
  })

const scenarios: Readonly<Record<string, Scenario>> = {
  "a replay repeats no activity, and keeps the types of results": {
    body: ({ act }) =>
      Effect.gen(function*() {
        const execute = Effect.as(act("inner"), epoch)
        const date = yield* Activity.make({ name: "date", success: Schema.Date, execute })
        yield* sleep(day)
        return `${date.getTime()}`
      }),
    actions: [day],
    result: "7",
    events: "inner"
  },
  "a second start joins the first": {
    body: ({ act }) => Effect.andThen(act("once"), DurableDeferred.await(Approval)),
    actions: [Main.execute({ id: "a" }, { discard: true }), approve(Main, "first"), approve(Main, "second")],
    result: "first",
    events: "once"
  },
  "a failure compensates in reverse order, once, after a suspension": {
    body: (recorder) =>
      Effect.andThen(Effect.all([undoable(recorder, "a"), sleep(day), undoable(recorder, "b")]), Effect.fail("no")),
    actions: [day],
    result: "failed: no",
    events: "a b undo-b undo-a"
  },
  "a defect is the result, and compensates": {
    body: (recorder) => Effect.andThen(undoable(recorder, "a"), Effect.die(new Error("bug"))),
    result: "failed: Error: bug",
    events: "a undo-a"
  },
  "a failed deferred fails its waiter": {
    body: () => Effect.catch(DurableDeferred.await(Approval), (error) => Effect.succeed(`caught ${error}`)),
    actions: [
      Effect.flatMap(
        DurableDeferred.tokenFromPayload(Approval, { workflow: Main, payload: { id: "a" } }),
        (token) => DurableDeferred.fail(Approval, { token, error: "refused" })
      )
    ],
    result: "caught refused",
    events: ""
  },
  "an ID that no execution can have is unknown": {
    body: () =>
      Effect.map(
        Effect.forEach(["", "x".repeat(200)], (id) => Child.poll(id)),
        (all) => all.map(({ _tag }) => _tag).join()
      ),
    result: "None,None",
    events: ""
  },
  "a timer does not fire early": {
    body: () => Effect.as(sleep(day), "woke"),
    actions: [day - 1],
    result: "waiting",
    events: ""
  },
  "a sleep outlasts the queue's longest delay": {
    body: () => Effect.as(sleep(100 * day), "woke"),
    actions: [100 * day],
    result: "woke",
    events: ""
  },
  "a signal wins a race, and the timer changes nothing": {
    body: ({ act }) => Effect.tap(approvalOrTimeout, (winner) => Effect.andThen(sleep(2 * day, "later"), act(winner))),
    actions: [approve(Main, "yes"), day, day],
    result: "yes",
    events: "yes"
  },
  "a timer wins a race, and a late signal changes nothing": {
    body: () => Effect.tap(approvalOrTimeout, sleep(day, "later")),
    actions: [day, approve(Main, "late"), day],
    result: "timeout",
    events: ""
  },
  "a signal ends a race against a running activity": {
    body: ({ note }) =>
      race(
        DurableDeferred.await(Approval),
        Activity.make({
          name: "slow",
          success: Schema.String,
          execute: Effect.as(Effect.andThen(Effect.sleep(9000), note("slow")), "slow")
        })
      ),
    actions: [1000, approve(Main, "yes"), 1000],
    result: "yes",
    events: ""
  },
  "parallel branches finish their activities before they suspend": {
    body: ({ note }) => {
      const slow = Activity.make({ name: "slow", execute: Effect.andThen(Effect.sleep(3000), note("slow")) })
      return Effect.as(Effect.all([sleep(day), slow], { concurrency: 2 }), "both")
    },
    actions: [5000, day],
    result: "both",
    events: "slow"
  },
  "one branch completes the deferred of another": {
    body: ({ act }) => {
      const producer = DurableDeferred.into(Effect.as(act("produce"), "value"), Other)
      return Effect.map(Effect.all([DurableDeferred.await(Other), producer], { concurrency: 2 }), String)
    },
    result: "value,value",
    events: "produce"
  },
  "an activity waits for a deferred": {
    body: () =>
      Activity.make({
        name: "wait",
        success: Schema.String,
        error: Schema.String,
        execute: DurableDeferred.await(Approval)
      }),
    actions: [approve(Main, "yes")],
    result: "yes",
    events: ""
  },
  "a retry numbers its attempts": {
    body: (recorder) => Effect.tap(Activity.retry(flaky(recorder, 3), { times: 5 }), sleep(day)),
    actions: [day],
    result: "up",
    events: "try1 try2 try3"
  },
  "a retry's schedule sleeps durably": {
    body: (recorder) => Activity.retry(flaky(recorder, 3), { schedule: Schedule.spaced(day) }),
    actions: [day],
    result: "waiting",
    events: "try1 try2"
  },
  "an interrupt compensates, and starts no further activity": {
    body: (recorder) => Effect.as(Effect.all([undoable(recorder, "a"), sleep(day), recorder.act("b")]), "done"),
    actions: [interrupt, day],
    result: "interrupted",
    events: "a undo-a"
  },
  "an interrupt of a finished execution changes nothing": {
    body: (recorder) => Effect.as(undoable(recorder, "a"), "done"),
    actions: [interrupt],
    result: "done",
    events: "a"
  },
  "an unsafe interrupt stops a running activity": {
    body: ({ note }) =>
      Effect.as(Activity.make({ name: "slow", execute: Effect.andThen(Effect.sleep(9000), note("slow")) }), "done"),
    actions: [
      1000,
      withId((id) => WorkflowEngine.WorkflowEngine.use((engine) => engine.interruptUnsafe(Main, id))),
      20_000
    ],
    result: "interrupted",
    events: ""
  },
  "a failure suspends on request, until a resume": {
    workflow: Fragile as never,
    body: (recorder) => Effect.tap(flaky(recorder, 2), Effect.void),
    actions: [approve(Fragile as never, "ignored"), day],
    result: "suspended",
    events: "try1"
  },
  "a resume runs the failed activity again": {
    workflow: Fragile as never,
    body: (recorder) => flaky(recorder, 2),
    actions: [withId((id) => Fragile.resume(id), Fragile as never)],
    result: "up",
    events: "try1 try1"
  },
  "children run in parallel, and their results reach the parent": {
    body: () => Effect.map(Effect.forEach(["x", "y"], (id) => Child.execute({ id }), { concurrency: 2 }), String),
    child: ({ act }, id) => Effect.as(Effect.andThen(sleep(id === "x" ? 2 * day : day), act(id)), id),
    actions: [day, day],
    result: "x,y",
    events: "y x"
  },
  "a child's failure is typed": {
    body: () => Effect.catch(Child.execute({ id: "x" }), (error) => Effect.succeed(`caught ${error}`)),
    child: () => Effect.fail("no"),
    result: "caught no",
    events: ""
  },
  "a parent gets the result of a child that has finished already": {
    body: () =>
      Effect.andThen(
        Effect.andThen(Child.execute({ id: "x" }, { discard: true }), sleep(day)),
        Child.execute({ id: "x" })
      ),
    child: ({ act }, id) => Effect.as(act(id), id),
    actions: [day],
    result: "x",
    events: "x"
  },
  "a parent's interrupt reaches its child": {
    body: () => Child.execute({ id: "x" }),
    child: (recorder) => Effect.andThen(undoable(recorder, "x"), DurableDeferred.await(Approval)),
    actions: [interrupt],
    result: "interrupted",
    events: "x undo-x"
  },
  "a parent's interrupt spares a detached child": {
    body: () =>
      Effect.andThen(Child.execute({ id: "x" }, { discard: true, detached: true }), DurableDeferred.await(Approval)),
    child: ({ act }) => Effect.as(Effect.andThen(sleep(day), act("x")), ""),
    actions: [interrupt, day],
    result: "interrupted",
    events: "x"
  },
  "a child's interrupt is a defect of its parent": {
    body: () => Effect.catchDefect(Child.execute({ id: "x" }), () => Effect.succeed("defect")),
    child: () => DurableDeferred.await(Approval),
    actions: [withId((id) => Child.interrupt(id), Child as never, "x")],
    result: "defect",
    events: ""
  }
}

// An execution's ID is a digest. On the thread pool, it could take any number of turns of the event loop.
beforeAll(() => {
  vi.spyOn(crypto.subtle, "digest").mockImplementation(async (algorithm, data) => {
    const hash = createHash(typeof algorithm === "string" ? algorithm : algorithm.name)
    return new Uint8Array(hash.update(data as Uint8Array).digest()).buffer
  })
})
afterAll(() => void vi.restoreAllMocks())

const settleMemory = Effect.promise(async () => {
  for (let turn = 0; turn < 20; turn++) await setImmediate()
})

const engines = {
  "Effect's engine": (handlers: Layer.Layer<never, never, Engine>) => ({
    layer: Layer.provideMerge(handlers, WorkflowEngine.layerMemory),
    settle: settleMemory
  }),
  "Shoal's engine": (handlers: Layer.Layer<never, never, Engine>) => {
    const handler = Functions.run(Layer.provide(handlers, Functions.layerWorkflows("FLOWS")))
    const functions = TestFunctions.layer({ app: { handler, kv: ["FLOWS"] } }, { silent: true })
    return {
      layer: Layer.orDie(Layer.provide(Functions.layerWorkflows("FLOWS"), functions)),
      settle: TestClock.adjust(0)
    }
  }
}

describe.runIf(isSupported).each(Object.entries(engines))("%s", (_, makeEngine) => {
  for (const [title, { actions = [], body, child, events, result, workflow = Main }] of Object.entries(scenarios)) {
    it.effect(title, () => {
      const recorder = new Recorder()
      const { layer, settle } = makeEngine(Layer.merge(
        workflow.toLayer(() => body(recorder)),
        Child.toLayer(({ id }) => child?.(recorder, id) ?? Effect.succeed(id))
      ))
      return Effect.gen(function*() {
        for (const action of [workflow.execute({ id: "a" }, { discard: true }), ...actions]) {
          yield* typeof action === "number" ? TestClock.adjust(action) : action
          yield* settle
        }
        expect([yield* statusOf(workflow), recorder.events.join(" ")]).toEqual([result, events])
      }).pipe(Effect.provide(layer))
    })
  }

  it.effect("a caller waits for the result, through a suspension", () => {
    const { layer, settle } = makeEngine(Main.toLayer(() => DurableDeferred.await(Approval)))
    return Effect.gen(function*() {
      const caller = yield* Effect.forkChild(Main.execute({ id: "a" }))
      yield* Effect.all([settleMemory, settle, approve(Main, "yes"), settle])
      expect([yield* Fiber.join(caller), yield* Main.execute({ id: "a" })]).toEqual(["yes", "yes"])
    }).pipe(Effect.provide(layer))
  })
})
