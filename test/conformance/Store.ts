/** The behavior that every `Store` implementation must provide. */
import { assert, layer } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Store from "../../src/library/cluster/Store.ts"

const bytes = (text: string) => new TextEncoder().encode(text)

/** The tests share one store, so each uses its own files. */
export const suiteWith = <E>(name: string, store: Layer.Layer<Store.Store, E>): void => {
  layer(store)(`${name} as a store`, (it) => {
    it.effect("reads the latest write, and nothing for a missing file", () =>
      Effect.gen(function*() {
        const files = yield* Store.Store
        assert.isTrue(Option.isNone(yield* files.read("replace/none")))
        yield* files.replace("replace/a", bytes("one"))
        yield* files.replace("replace/a", bytes("two"))
        assert.deepStrictEqual(yield* files.read("replace/a"), Option.some(bytes("two")))
      }))

    it.effect("appends to an existing file", () =>
      Effect.gen(function*() {
        const files = yield* Store.Store
        yield* files.append("append/log", bytes("a"))
        yield* files.append("append/log", bytes("bc"))
        assert.deepStrictEqual(yield* files.read("append/log"), Option.some(bytes("abc")))
      }))

    it.effect("removes files idempotently", () =>
      Effect.gen(function*() {
        const files = yield* Store.Store
        yield* files.replace("remove/a", bytes("x"))
        yield* files.remove("remove/a")
        yield* files.remove("remove/a")
        yield* files.remove("remove/never/there")
        assert.isTrue(Option.isNone(yield* files.read("remove/a")))
      }))

    it.effect("moves a file over another or into a new directory, and ignores a missing source", () =>
      Effect.gen(function*() {
        const files = yield* Store.Store
        yield* files.replace("move/a", bytes("a"))
        yield* files.replace("move/b", bytes("b"))
        yield* files.move("move/a", "move/b")
        assert.deepStrictEqual(yield* files.list("move/"), ["move/b"])
        yield* files.move("move/b", "moved/to/c")
        yield* files.move("move/b", "moved/to/c")
        assert.deepStrictEqual(yield* files.read("moved/to/c"), Option.some(bytes("a")))
        assert.deepStrictEqual(yield* files.list("move"), ["moved/to/c"])
        assert.strictEqual((yield* Effect.flip(files.move("moved/to/c", "../c"))).reason, "Path")
      }))

    it.effect("reads many files in order, with a separate error for each", () =>
      Effect.gen(function*() {
        const files = yield* Store.Store
        const contents = [new Uint8Array(0), bytes("small"), new Uint8Array(64 * 1024).fill(1), bytes("last")]
        const paths = contents.map((_, i) => `many/${i}`)
        for (const [i, content] of contents.entries()) yield* files.replace(paths[i] ?? "", content)
        const found: Array<unknown> = []
        yield* Store.readEach(
          files,
          [...paths, "many/none", "../many"],
          (path, read) =>
            Effect.sync(() =>
              void found.push([
                path,
                Result.isSuccess(read) ? Option.getOrUndefined(read.success) : read.failure.reason
              ])
            )
        )
        const expected = contents.map((content, i) => [paths[i], content])
        assert.deepStrictEqual(found, [...expected, ["many/none", undefined], ["../many", "Path"]])
      }))

    it.effect("lists by prefix, sorted", () =>
      Effect.gen(function*() {
        const files = yield* Store.Store
        for (const path of ["list/b", "list/a/2", "list/a/1", "listing"]) yield* files.replace(path, bytes(path))
        assert.deepStrictEqual(yield* files.list("list/"), ["list/a/1", "list/a/2", "list/b"])
        assert.deepStrictEqual(yield* files.list("list/a"), ["list/a/1", "list/a/2"])
        assert.deepStrictEqual(yield* files.list("none"), [])
      }))

    it.effect("rejects hidden paths and paths outside the directory", () =>
      Effect.gen(function*() {
        const files = yield* Store.Store
        for (
          const path of ["", "/etc/x", "../x", "a/../../x", "a//b", ".lock.1", "a/.b", "a\\b", "a\0", "x".repeat(300)]
        ) {
          const error = yield* Effect.flip(files.replace(path, bytes("x")))
          assert.strictEqual(error.reason, "Path", path)
          assert.strictEqual((yield* Effect.flip(files.read(path))).reason, "Path", path)
        }
      }))

    it.effect("rejects a file over the size limit", () =>
      Effect.gen(function*() {
        const files = yield* Store.Store
        const error = yield* Effect.flip(files.replace("large", new Uint8Array(Store.maxFileBytes + 1)))
        assert.strictEqual(error.reason, "TooLarge")
        yield* files.replace("full", new Uint8Array(Store.maxFileBytes))
        const more = yield* Effect.flip(files.append("full", bytes("x")))
        assert.strictEqual(more.reason, "TooLarge")
        assert.strictEqual(Option.getOrThrow(yield* files.read("full")).length, Store.maxFileBytes)
      }))

    it.effect("keeps one of two concurrent writes intact", () =>
      Effect.gen(function*() {
        const files = yield* Store.Store
        const texts = Array.from({ length: 20 }, (_, i) => String(i).repeat(5000))
        yield* Effect.forEach(texts, (text) => files.replace("race", bytes(text)), { concurrency: "unbounded" })
        const found = new TextDecoder().decode(Option.getOrThrow(yield* files.read("race")))
        assert.include(texts, found)
      }))
  })
}
