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
  return { clock, start, stopped }
}

it("stops a starting instance before a larger one that has just become ready", async () => {
  const { clock, start, stopped } = await setup()
  await start("ready", 500)
  void start("starting", 390, never)
  await clock.until(() => stopped.length > 0)
  expect(stopped).toEqual(["starting"])
})

it("sizes the copy of an unmeasured version by the instance that already runs", async () => {
  const { start } = await setup()
  await start("large", 500)
  await expect(start("large", 500)).rejects.toMatchObject({ reason: "capacity", missingMb: 200 })
})
