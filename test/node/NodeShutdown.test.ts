import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as TestClock from "effect/testing/TestClock"
import * as NodeShutdown from "../../src/node/NodeShutdown.ts"

const stuck = Effect.uninterruptible(Effect.never)

/** Runs `shutdown` as a finalizer of an interrupted fiber, as a signal does, and returns the logged messages. */
const logsOf = Effect.fnUntraced(function*(shutdown: Effect.Effect<unknown>) {
  const logs: Array<string> = []
  const logger = Logger.layer([Logger.make(({ message }) => logs.push(String(message)))])
  const node = yield* Effect.forkChild(Effect.provide(Effect.ensuring(Effect.never, shutdown), logger))
  yield* Effect.yieldNow
  node.interruptUnsafe()
  yield* TestClock.adjust("59 seconds")
  const isEarly = node.pollUnsafe() !== undefined
  yield* TestClock.adjust("2 seconds")
  yield* Fiber.await(node)
  return { isEarly, logs }
})

describe("NodeShutdown", () => {
  it.effect("continues after a step that is stuck and cannot be interrupted", () =>
    Effect.gen(function*() {
      const { isEarly, logs } = yield* logsOf(
        Effect.andThen(NodeShutdown.step("flush logs", stuck), Effect.log("next"))
      )
      assert.isFalse(isEarly)
      assert.deepStrictEqual(logs, ["skipped a shutdown step that did not finish", "next"])
    }))

  it.effect("continues at once after a step that crashes", () =>
    Effect.gen(function*() {
      const crash = NodeShutdown.step("finish jobs", Effect.die("broken"))
      const { isEarly, logs } = yield* logsOf(Effect.andThen(crash, Effect.log("next")))
      assert.isTrue(isEarly)
      assert.deepStrictEqual(logs, ["skipped a shutdown step that did not finish", "next"])
    }))

  it.effect("stops waiting for a finalizer that never ends", () =>
    Effect.gen(function*() {
      const layer = Layer.effectDiscard(Effect.addFinalizer(() => stuck))
      const { isEarly, logs } = yield* logsOf(Effect.scoped(NodeShutdown.build(layer)))
      assert.isFalse(isEarly)
      assert.deepStrictEqual(logs, ["skipped a shutdown step that did not finish"])
    }))
})
