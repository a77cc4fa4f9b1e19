import { expect, it } from "@effect/vitest"
import { setImmediate as nextTurn } from "node:timers/promises"
import { Admission } from "../../../../src/runtime/gateway/http/Admission.ts"
import * as SimulatedClock from "../../../tools/SimulatedClock.ts"

it("starts a quiet function's call at once, and a flood in order over short turns", async () => {
  const admission = new Admission(await SimulatedClock.make(), 900)
  const [busy, quiet, started] = [{}, {}, Array.of<number>()]
  let refused = 0
  for (let at = 0; at < 1000; at++) {
    if (admission.admit(busy)) started.push(at)
    else if (admission.isFull) refused++
    else admission.defer(busy, () => started.push(at))
  }
  const startedInTurn = async () => -started.length + await nextTurn().then(() => started.length)
  expect([started.length, refused, admission.admit(quiet)]).toEqual([48, 52, true])
  expect(await startedInTurn()).toBe(48)
  admission.accepted()
  expect(await startedInTurn()).toBe(4)
  expect([admission.admit(busy), admission.admit(quiet)]).toEqual([false, true])
  await SimulatedClock.settle()
  expect(started).toEqual(Array.from({ length: 948 }, (_, at) => at))
  expect(admission.admit(busy)).toBe(true)
})

it("delays refusals only while there are many, and only a bounded number", async () => {
  const clock = await SimulatedClock.make()
  const admission = new Admission(clock, 300)
  let sent = 0
  for (let at = 0; at < 450; at++) admission.refuse(() => sent++)
  await clock.advance(999)
  expect(sent).toBe(150)
  await clock.advance(1)
  admission.refuse(() => sent++)
  expect(sent).toBe(451)
})
