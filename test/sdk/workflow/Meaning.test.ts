/** A workflow does what its code says, however often it is replayed. `simulation/workflow` generates more programs. */
import { describe, expect, it } from "@effect/vitest"
import { Clock, Duration, Effect, Layer, Queue, Random, Schema, Semaphore } from "effect"
import { Activity, DurableDeferred, Workflow } from "effect/workflow"
import { Order, order, sleep } from "./Shop.ts"
import { Approval, approve, day, declare, isSupported, play, Recorder, start } from "./World.ts"

const Child = declare("Child")
const hour = day / 24
const paid = DurableDeferred.await(Approval)
const pay = approve(Order, "paid")
const cancel = Effect.flatMap(Order.executionId({ id: "a" }), (id) => Order.interrupt(id))

type Step = Effect.Effect<unknown, string, Effect.Services<ReturnType<typeof undoable>>>

const then = (...steps: ReadonlyArray<Step>): Step => Effect.all(steps)
const all = (...steps: ReadonlyArray<Step>): Step => Effect.all(steps, { concurrency: "unbounded" })
const race = (...steps: ReadonlyArray<Step>): Step =>
  DurableDeferred.raceAll({
    name: "race",
    success: Schema.Void,
    error: Schema.String,
    effects: [Effect.asVoid(Effect.raceAll(steps))]
  })
const slow = ({ note }: Recorder, name: string, ms: number) =>
  Activity.make({ name, execute: Effect.all([note(name), Effect.sleep(ms), note(`${name}-done`)], { discard: true }) })
const undoable = ({ act }: Recorder, step: Activity.Activity) =>
  Workflow.withCompensation(step, () => act(`undo-${step.name}`))
const failing = ({ note }: Recorder, name: string) =>
  Activity.make({ name, error: Schema.String, execute: Effect.andThen(note(name), Effect.fail("no")) })
const lookUp = (ms: number) => Effect.promise(() => new Promise((resolve) => setTimeout(resolve, ms)))

const cases: Record<
  string,
  [body: (recorder: Recorder) => Step, actions: Array<Parameters<typeof play>[1]>, events: string, result?: string]
> = {
  "a branch that a caught failure has ended stays ended": [
    (r) =>
      then(
        Effect.catch(all(then(paid, r.act("ship")), then(sleep(hour), failing(r, "check"))), () => r.act("refund")),
        sleep(3 * hour)
      ),
    [2 * hour, pay],
    "check refund"
  ],
  "a timer stays the winner of an ordinary race": [
    (r) => then(Effect.flatMap(Effect.race(paid, Effect.as(sleep(hour), "late")), r.act), sleep(3 * hour)),
    [2 * hour, pay],
    "late"
  ],
  "a branch goes on after a hash": [
    (r) => all(then(r.act("a"), Activity.idempotencyKey("mail"), r.act("mail")), paid),
    [],
    "a mail",
    "waiting"
  ],
  "a branch goes on after a slow promise": [(r) => all(then(lookUp(5000), r.act("mail")), paid), [], "mail", "waiting"],
  "a slow promise does not change a race in a replay": [
    (r) =>
      then(
        Effect.race(then(r.act("a"), lookUp(3000)), then(sleep(9000), r.act("late"))),
        sleep(hour),
        r.act("b"),
        sleep(hour)
      ),
    [],
    "a b"
  ],
  "timers do not restart an activity": [
    (r) => race(slow(r, "work", 5000), then(...Array.from({ length: 10 }, () => sleep(2000)))),
    [],
    "work work-done"
  ],
  "a cancelled charge finishes, and is refunded": [
    (r) => all(undoable(r, slow(r, "charge", 9000)), then(sleep(3000), sleep(hour))),
    [1000, cancel],
    "charge charge-done undo-charge",
    "interrupted"
  ],
  "a child beats a running activity": [(r) => race(Child.execute({ id: "a" }), slow(r, "slow", 9000)), [], "slow"],
  "a finalizer waits for its section": [
    (r) => then(r.act("lock"), Effect.ensuring(then(sleep(5000), r.act("work")), r.act("unlock"))),
    [],
    "lock work unlock"
  ],
  "a cancellation runs a finalizer": [(r) => Effect.ensuring(paid, r.act("unlock")), [cancel], "unlock", "interrupted"],
  "a compensation inside a race outlasts it": [
    (r) => then(race(undoable(r, r.act("book")), sleep(hour)), sleep(hour), Effect.fail("no")),
    [],
    "book undo-book",
    "failed: no"
  ],
  "a compensation behind a pause is found": [
    (r) => all(then(undoable(r, slow(r, "ask", 2000)), paid), then(Effect.sleep(500), undoable(r, r.act("charge")))),
    [hour, cancel],
    "ask charge ask-done undo-ask undo-charge",
    "interrupted"
  ],
  "each turn of a loop runs": [(r) => then(r.act("a"), sleep(hour), r.act("a"), sleep(hour), r.act("a")), [], "a a a"],
  "a timeout stands in a replay": [
    (r) => then(Effect.timeoutOption(slow(r, "slow", 9000), 3000), sleep(hour), r.act("next")),
    [],
    "slow next"
  ],
  "the time is the same in a replay": [
    (r) =>
      Effect.flatMap(
        Clock.currentTimeMillis,
        (now) => then(sleep(hour), r.act(new Date(now).toISOString().slice(0, 13)))
      ),
    [],
    "2030-01-01T00"
  ],
  "a branch gets a lock that a sleeping branch has released": [
    (r) =>
      Effect.flatMap(
        Semaphore.make(1),
        (lock) => all(lock.withPermit(then(sleep(hour), r.act("a"))), lock.withPermit(r.act("b")))
      ),
    [],
    "a b"
  ],
  "a value that passes through a queue arrives in every replay": [
    (r) =>
      Effect.gen(function*() {
        const queue = yield* Queue.unbounded<string>()
        let next = "dun"
        yield* Effect.forkChild(Effect.andThen(r.act("pay"), Queue.offer(queue, "ship")))
        yield* Effect.forkChild(Effect.map(Queue.take(queue), (value) => next = value))
        yield* slow(r, "pack", 500)
        yield* then(r.act(next), sleep(hour))
      }),
    [],
    "pack pay pack-done ship"
  ],
  "a duration and a random number are the same in a replay": [
    (r) =>
      Effect.gen(function*() {
        const [took] = yield* Effect.timed(slow(r, "probe", 2000))
        const named = Activity.make({ name: `${yield* Random.next}`, execute: r.note("once") })
        yield* then(r.act(Duration.toMillis(took) > 1000 ? "slow" : "fast"), named, sleep(hour))
      }),
    [],
    "probe probe-done slow once"
  ],
  "a timeout inside an activity ends its durable wait": [
    (r) => then(Activity.make({ name: "ask", execute: Effect.ignore(Effect.timeout(paid, 20_000)) }), r.act("next")),
    [],
    "next"
  ],
  "a fiber that outlives its activity does not hold the run": [
    (r) =>
      then(
        Activity.make({ name: "pool", execute: Effect.asVoid(Effect.forkDetach(lookUp(day / 2))) }),
        sleep(hour),
        r.act("next")
      ),
    [],
    "next"
  ],
  "work in an activity outlasts that activity's own timer": [
    (r) =>
      Activity.make({
        name: "outer",
        execute: Effect.race(Effect.andThen(Effect.sleep(3000), r.note("work")), sleep(9000))
      }),
    [],
    "work"
  ],
  "a result that cannot be stored compensates": [
    (r) =>
      then(
        undoable(r, r.act("a")),
        Activity.make({ name: "b", success: Schema.String, execute: Effect.succeed("x".repeat(300_000)) })
      ),
    [],
    "a undo-a",
    "failed: WorkflowLimitError"
  ]
}

describe.runIf(isSupported)("a replay", () => {
  it.each(Object.entries(cases))("%s", async (_, [body, actions, events, result = "done"]) => {
    const recorder = new Recorder()
    const child = Child.toLayer(() => Effect.as(sleep(100), "child"))
    await using world = await start(
      Layer.merge(Order.toLayer(() => Effect.as(body(recorder), "done")), child),
      {},
      { transaction: 3 }
    )
    await play(world, order, ...actions, day)
    expect([await world.status(Order), recorder.events.join(" ")]).toEqual([expect.stringContaining(result), events])
  })

  it("gives each execution its turn at a shared lock", async () => {
    const recorder = new Recorder()
    const lock = Semaphore.makeUnsafe(1)
    await using world = await start(
      Order.toLayer(() => Effect.as(all(lock.withPermit(slow(recorder, "ask", 6000)), paid), ""))
    )
    await play(
      world,
      Effect.forEach(["a", "b", "c", "d", "e"], (id) => Order.execute({ id }, { discard: true })),
      120_000
    )
    expect(recorder.events.filter((each) => each === "ask-done")).toHaveLength(5)
  })

  it.each<[string, (a: Step) => Step, (a: Step) => Step]>([
    ["removes", (a) => Effect.timeoutOption(a, 10_000), (a) => a],
    ["adds", (a) => a, (a) => then(Effect.timeoutOption(new Recorder().act("screen"), 10_000), a)]
  ])("keeps a sleep's deadline if a deploy %s a timeout", async (_, before, after) => {
    const { act, events } = new Recorder()
    const version = (first: Step) =>
      Order.toLayer(() => Effect.as(all(then(first, Effect.sleep(30 * day), act("delete")), paid), ""))
    await using world = await start(version(before(act("a"))))
    await play(world, order, hour)
    await world.deploy(version(after(act("a"))))
    await play(world, pay, 29 * day)
    expect(events).toEqual(["a"])
    await world.advance(day)
    expect(events).toEqual(["a", "delete"])
  })

  it.each<[string, (remind: Step) => ReadonlyArray<Step>, (remind: Step) => ReadonlyArray<Step>]>([
    ["removes a reminder", (remind) => [paid, remind], () => [paid]],
    ["adds a reminder", () => [paid], (remind) => [paid, remind]],
    ["adds a first step", () => [paid], () => [then(new Recorder().act("first"), paid)]]
  ])("keeps a race's deadline if a deploy %s", async (_, before, after) => {
    const remind = then(Effect.sleep(day), Effect.never)
    const version = (steps: ReadonlyArray<Step>) =>
      Order.toLayer(() => Effect.as(race(...steps, Effect.sleep(30 * day)), "late"))
    await using world = await start(version(before(remind)))
    const id = String(await world.call(order))
    await world.advance(hour)
    await world.deploy(version(after(remind)))
    await play(world, Order.resume(id), 29 * day)
    expect(await world.status(Order)).toBe("waiting")
    await world.advance(day)
    expect(await world.status(Order)).toBe("late")
  })

  it("keeps the result of a race while another execution holds its lock", async () => {
    const { act, events } = new Recorder()
    const lock = Semaphore.makeUnsafe(1)
    const decided = Effect.flatMap(Effect.timeoutOption(lock.withPermit(act("charge")), 5000), ({ _tag }) => act(_tag))
    await using world = await start(Order.toLayer(() => Effect.andThen(decided, paid)))
    await play(world, order, hour)
    Effect.runSync(lock.take(1))
    await play(world, pay, 40_000)
    Effect.runSync(lock.release(1))
    await world.advance(120_000)
    expect([await world.status(Order), events]).toEqual(["paid", ["charge", "Some"]])
  })

  it("repeats no interrupt or poll", async () => {
    const body = Effect.gen(function*() {
      const id = yield* Child.executionId({ id: "a" })
      const before = yield* Child.poll(id)
      yield* Effect.all([Child.interrupt(id), Child.execute({ id: "a" }, { discard: true }), sleep(hour)])
      return before._tag
    })
    await using world = await start(Layer.merge(Order.toLayer(() => body), Child.toLayer(() => paid)))
    await play(world, order, day)
    expect([await world.status(Order), await world.status(Child)]).toEqual(["None", "waiting"])
  })

  it("finishes and refunds a charge whose instance stops while it is cancelled", async () => {
    const recorder = new Recorder()
    const body = then(undoable(recorder, slow(recorder, "charge", 5000)), recorder.act("ship"))
    await using world = await start(Order.toLayer(() => Effect.as(body, "done")))
    await play(world, order, 1000, cancel)
    await world.restart("app")
    await world.advance(hour)
    expect([await world.status(Order), recorder.events.join(" ")]).toEqual([
      "interrupted",
      "charge charge charge-done undo-charge"
    ])
  })

  it("lets a deadline beat a late signal, although the run stopped just after it began", async () => {
    const recorder = new Recorder()
    const deadline = Effect.race(paid, Effect.as(sleep(hour), "late"))
    const handlers = Order.toLayer(() =>
      Effect.zipWith(deadline, slow(recorder, "work", 9000), (winner) => winner, { concurrent: true })
    )
    await using world = await start(handlers)
    await play(world, order)
    await world.deploy(Layer.empty)
    await play(world, 2 * hour, pay, hour)
    await world.deploy(handlers)
    await world.advance(hour)
    expect(await world.status(Order)).toBe("late")
  })
})

describe.runIf(isSupported)("a recorded compensation", () => {
  const version = (...steps: ReadonlyArray<Step>) => Order.toLayer(() => Effect.as(then(...steps), "done"))

  it("runs behind the steps that a deploy has added", async () => {
    const r = new Recorder()
    const rest = [undoable(r, r.act("charge")), paid, r.act("ship")]
    await using world = await start(version(...rest))
    await play(world, order)
    await world.deploy(version(r.act("screen"), Effect.sleep(50), r.act("score"), ...rest))
    await play(world, cancel, pay, hour)
    expect([await world.status(Order), r.events.join(" ")]).toEqual(["interrupted", "charge screen score undo-charge"])
  })

  it.each<[string, (r: Recorder) => Step]>([
    ["removed its step", () => Effect.void],
    ["removed it", (r) => r.act("charge")],
    ["added a long wait", (r) => then(sleep(day, "new"), undoable(r, r.act("charge")))]
  ])("keeps a cancellation stuck until a rollback, if a deploy has %s", async (_, changed) => {
    const r = new Recorder()
    const original = version(undoable(r, r.act("charge")), paid, r.act("ship"))
    await using world = await start(original)
    const id = String(await world.call(order))
    await world.settle()
    await world.deploy(version(changed(r), paid, r.act("ship")))
    await play(world, cancel, pay, 2 * day)
    expect([(await world.executions.read({ workflow: "Order", id }))?.problem, r.events])
      .toEqual([expect.stringMatching(/does not reach the compensation.*--force/), ["charge"]])

    await world.deploy(original)
    await world.advance(hour)
    expect([await world.status(Order), r.events]).toEqual(["interrupted", ["charge", "undo-charge"]])
  })

  it("is not missed if a deploy removes a step without one", async () => {
    const r = new Recorder()
    const rest = [undoable(r, r.act("charge")), paid, Effect.fail("no")]
    await using world = await start(version(r.act("old"), ...rest))
    await play(world, order)
    await world.deploy(version(...rest))
    await play(world, pay)
    expect([await world.status(Order), r.events.join(" ")]).toEqual(["failed: no", "old charge undo-charge"])
  })
})
