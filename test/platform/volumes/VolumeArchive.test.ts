import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as VolumeArchive from "../../../src/platform/volumes/VolumeArchive.ts"

it.effect("holds an export while it is read slowly, and releases it once its reader stalls", () =>
  Effect.gen(function*() {
    let isHeld = true
    const pull = yield* Stream.toPull(VolumeArchive.whileRead(
      Effect.as(
        Effect.addFinalizer(() => Effect.sync(() => isHeld = false)),
        Stream.forever(Stream.succeed(Uint8Array.of(1)))
      )
    ))
    for (let minute = 0; minute < 10; minute++) yield* Effect.andThen(pull, TestClock.adjust("1 minute"))
    assert.isTrue(isHeld)
    yield* TestClock.adjust("5 minutes")
    assert.isFalse(isHeld)
    assert.propertyVal(yield* Effect.flip(pull), "message", "the download stalled")
  }))
