import { expect, it } from "@effect/vitest"
import { MemoryBudget } from "../../../src/runtime/executor/pool/MemoryBudget.ts"
import * as SimulatedClock from "../../tools/SimulatedClock.ts"
import * as Fakes from "../gateway/Fakes.ts"

const never = new Promise<never>(() => {})

const setup = async () => {
  const clock = await SimulatedClock.make()
  const machine = { totalMb: 1000, availableMb: 900 }
  const budget = new MemoryBudget(clock, () => machine, () => 0)
  const stopped: Array<string> = []
  const start = (name: string, memoryMb: number, ready: Promise<void> = Promise.resolve()) =>
    budget.admit(Fakes.manifestOf(name, { memoryMb: 1024 }), (track) => {
      machine.availableMb -= memoryMb
      track({ memoryMb, reason: undefined, exited: never, abort: () => void stopped.push(name) })
      return ready
    })
  return { budget, clock, machine, start, stopped }
}

it("stops a starting instance before a larger one that has just become ready", async () => {
  const { clock, start, stopped } = await setup()
  await start("ready", 500)
  void start("starting", 390, never)
  await clock.until(() => stopped.length > 0)
  expect(stopped).toEqual(["starting"])
})

it("measures every instance again before it picks the one to stop", async () => {
  const { budget, clock, machine, start, stopped } = await setup()
  await start("other", 100)
  await budget.admit(Fakes.manifestOf("quiet"), async (track) => {
    const remeasure = () => resident.memoryMb = 790
    const resident = {
      memoryMb: 10,
      reason: undefined,
      exited: never,
      abort: () => void stopped.push("quiet"),
      remeasure
    }
    track(resident)
  })
  machine.availableMb = 10
  await clock.until(() => stopped.length > 0)
  expect(stopped).toEqual(["quiet"])
})

it("sizes the copy of an unmeasured version by the instance that already runs", async () => {
  const { start } = await setup()
  await start("large", 500)
  await expect(start("large", 500)).rejects.toMatchObject({ reason: "capacity", missingMb: 200 })
})

it("waits for a new instance's real size instead of refusing by its estimate", async () => {
  const { clock, start } = await setup()
  await start("large", 745)
  await start("small", 15)
  const next = start("next", 15)
  await clock.advance(600)
  await expect(next).resolves.toBeUndefined()
})

it("lets waiting starts share a measurement, and admits the most wanted one first", async () => {
  const clock = await SimulatedClock.make()
  let reads = 0
  const read = () => {
    reads++
    return { totalMb: 1000, availableMb: 200 }
  }
  const budget = new MemoryBudget(clock, read, () => 0)
  const admitted: Array<number> = []
  const first = Promise.withResolvers<void>()
  for (const calls of Array(100).keys()) {
    budget.admit({ ...Fakes.manifestOf(`f${calls}`, { memoryMb: 128 }), waiting: () => calls }, () => {
      admitted.push(calls)
      return calls === 0 ? first.promise : never
    }).catch(() => {})
  }
  reads = 0
  await clock.advance(1000)
  first.resolve()
  await clock.advance(50)
  expect(admitted).toEqual([0, 99])
  expect(reads).toBeLessThan(100)
})
