import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { execFileSync } from "node:child_process"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Folder from "../../../../src/platform/backup/offsite/Folder.ts"

const temporary = Effect.acquireRelease(
  Effect.sync(() => Fs.mkdtempSync(`${tmpdir()}/shoal-folder-`)),
  (directory) => Effect.sync(() => Fs.rmSync(directory, { recursive: true }))
)

it.effect("stores a file once, and leaves nothing after a failure", () =>
  Effect.gen(function*() {
    const { list, put, read } = yield* Folder.open(yield* temporary)
    const content = randomBytes(700_000)
    yield* put("a", Stream.succeed(content))
    assert.include((yield* Effect.flip(put("a", Stream.empty))).message, "EEXIST")
    assert.strictEqual(yield* Effect.flip(put("b", Stream.concat(Stream.succeed(content), Stream.fail("cut")))), "cut")
    assert.isTrue(content.equals(yield* Stream.mkUint8Array(read("a"))))
    assert.deepStrictEqual(yield* list, ["a"])
  }))

it.effect("gives up calls that block in the kernel, without holding this process's threads", () =>
  Effect.gen(function*() {
    const directory = yield* temporary
    execFileSync("mkfifo", [`${directory}/stuck`])
    const { list, read } = yield* Folder.open(directory)
    yield* list
    const reading = Effect.forkChild(Effect.flip(Stream.runDrain(read("stuck"))), { startImmediately: true })
    const readers = yield* Effect.replicateEffect(reading, 8)
    assert.deepStrictEqual(yield* Effect.promise(() => Fs.promises.readdir(directory)), ["stuck"])
    yield* TestClock.adjust("1 minute")
    for (const reader of readers) assert.include((yield* Fiber.join(reader)).message, "did not respond for 60 seconds")
    assert.deepStrictEqual(yield* (yield* Folder.open(directory)).list, ["stuck"])
  }))
