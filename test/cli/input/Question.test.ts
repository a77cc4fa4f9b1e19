import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { PassThrough } from "node:stream"
import { setImmediate } from "node:timers/promises"
import * as Question from "../../../src/cli/input/Question.ts"
import { Session } from "../../../src/cli/Session.ts"

it.effect.each([
  { typed: "", answer: false },
  { typed: "\0", answer: false },
  { typed: "y", answer: false },
  { typed: "n\n", answer: false },
  { typed: "y\n", answer: true }
])("never waits forever after the input $typed", ({ answer, typed }) =>
  Effect.gen(function*() {
    const input = new PassThrough()
    const session = { input: () => input, printError: () => Effect.void } as never
    const asking = Effect.provideService(Question.confirm("Go?", "1 minute"), Session, session)
    const fiber = yield* Effect.forkChild(asking, { startImmediately: true })
    input.write(typed)
    yield* Effect.promise(() => setImmediate())
    yield* TestClock.adjust("2 minutes")
    expect(yield* Fiber.join(fiber)).toEqual(answer)
  }))
