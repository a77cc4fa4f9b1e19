import { expect, it } from "@effect/vitest"
import { type Request, type Slot, StartQueue } from "../../../src/runtime/executor/pool/StartQueue.ts"
import * as SimulatedClock from "../../tools/SimulatedClock.ts"

/** Returns a queue whose only slot is taken. */
const setup = async () => {
  const clock = await SimulatedClock.make()
  const queue = new StartQueue({ clock, slots: 1, maxInstances: () => 5000 })
  const first = await queue.take({})
  const served: Array<string> = []
  const add = (name: string, request: Request = {}) =>
    queue.admit(request, () => queue.take(request)).then((slot) => {
      served.push(name)
      slot.release()
      return "served"
    }, ({ reason }) => reason)
  return { add, clock, first, queue, served }
}

it("serves the start with the most waiting calls first, and then the oldest", async () => {
  const { add, first, served } = await setup()
  let calls = 1
  const all = [add("none", { waiting: () => 0 }), add("old"), add("young"), add("popular", { waiting: () => calls })]
  calls = 5
  first.release()
  await Promise.all(all)
  expect(served).toEqual(["popular", "old", "young", "none"])
})

it("serves background starts last, unless a call is waiting for them", async () => {
  const { add, first, served } = await setup()
  const background = (calls: number) => ({ isBackground: true, waiting: () => calls })
  const all = [add("move", background(0)), add("deploy", { waiting: () => 0 }), add("joined", background(1))]
  first.release()
  await Promise.all(all)
  expect(served).toEqual(["joined", "deploy", "move"])
})

it("passes the slot of a background start to a start that a call is waiting for", async () => {
  const { add, clock, first, queue, served } = await setup()
  const background = { isBackground: true, waiting: () => 0 }
  first.release()
  await queue.take(background)
  void add("another move", background)
  await clock.advance(100)
  expect(served).toEqual([])
  expect(await add("visitor")).toBe("served")
})

it.each<[string, (nowMs: number) => ReturnType<Slot["measure"]>, number]>([
  ["waits for I/O", () => ({ cpuMs: 10, isRunnable: false }), 100],
  ["gets a tenth of a CPU", (nowMs) => ({ cpuMs: nowMs / 10, isRunnable: true }), 10_000],
  ["spins", (nowMs) => ({ cpuMs: nowMs, isRunnable: true }), 1000],
  ["cannot be measured", () => undefined, 1000]
])("admits the next start when one that %s has had its turn", async (_, measure, turnMs) => {
  const { add, clock, first, served } = await setup()
  const began = clock.now()
  first.measure = () => measure(clock.now() - began)
  const next = add("next")
  await clock.advance(turnMs - 1)
  expect(served).toEqual([])
  await clock.advance(1)
  expect(await next).toBe("served")
})

it("refuses the calls that would wait too long, but not a more wanted or a background start", async () => {
  const { add, first } = await setup()
  const all = Array.from({ length: 1000 }, () => add("cold"))
  expect(new Set(await Promise.all(all.slice(256)))).toEqual(new Set(["capacity"]))
  const others = [add("popular", { waiting: () => 2 }), add("background", { waiting: () => 0 })]
  first.release()
  expect(new Set(await Promise.all([...all.slice(0, 256), ...others]))).toEqual(new Set(["served"]))
})

it("drops a queued start when it is canceled or the queue closes", async () => {
  const { add, queue } = await setup()
  const controller = new AbortController()
  const [canceled, other] = [add("canceled", { signal: controller.signal }), add("other")]
  controller.abort()
  expect([await canceled, queue.length]).toEqual(["stopped", 1])
  queue.close()
  expect(await other).toBe("closed")
})
