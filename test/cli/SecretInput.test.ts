import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Readable } from "node:stream"
import * as PlainHttp from "../../src/cli/client/PlainHttp.ts"
import * as SecretInput from "../../src/cli/input/SecretInput.ts"

const read = (chunks: Iterable<Uint8Array>) => SecretInput.fromStream(() => Readable.from(chunks), "stdin")

describe("secret input", () => {
  it.effect("gives the same value however the file was saved", () =>
    Effect.gen(function*() {
      const windows = "\uFEFFä\r\nb\r\n"
      for (const bytes of [Buffer.from("ä\nb\n"), Buffer.from(windows), Buffer.from(windows, "utf16le")]) {
        assert.strictEqual(yield* read([bytes]), "ä\nb\n")
      }
      assert.strictEqual(yield* read([Buffer.from("ä\nb")]), "ä\nb")
      for (const text of ["ä", "ä\n", "ä\r\n\r\n"]) assert.strictEqual(yield* read([Buffer.from(text)]), "ä")
    }))

  it.effect("rejects empty, binary and endless input", () =>
    Effect.gen(function*() {
      const endless = function*() {
        while (true) yield Buffer.alloc(4096, "x")
      }
      assert.include((yield* Effect.flip(read([Buffer.from("\n")]))).message, "empty")
      assert.include((yield* Effect.flip(read([Buffer.of(0xc3, 0x28)]))).message, "base64")
      assert.include((yield* Effect.flip(read(endless()))).message, "limit")
    }))

  it("warns only about plain HTTP to another machine", () => {
    const warns = (url: string): boolean => PlainHttp.warningFor(new URL(url), "the secret") !== undefined
    assert.isTrue(["http://192.0.2.1:8080", "http://localhost.example"].every(warns))
    assert.isFalse(["https://shop.example", "http://localhost", "http://[::1]:8080", "http://127.0.0.1"].some(warns))
  })
})
