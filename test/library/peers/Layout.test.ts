import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as Layout from "../../../src/library/peers/Layout.ts"

const library = Effect.provide(RpcSerialization.RpcSerialization, RpcSerialization.layerSchemaBinary())

/** Frames captured from Effect 4.1.0. Effect 4.2.1 produces the same bytes. */
const frames: ReadonlyArray<readonly [string, unknown]> = [
  ["1a21a71fbf488612ff6b0700026420020002015406010401610162", {
    _tag: "Request",
    id: 1,
    tag: "T",
    payload: Uint8Array.of(0x64, 0x20),
    headers: [["a", "b"]]
  }],
  ["0f21a71fbf488612ff6b010200020101", { _tag: "Exit", requestId: 1, exit: Uint8Array.of(1) }],
  ["0a21a71fbf488612ff6b03", { _tag: "Ping" }]
]

describe("The binary RPC layout", () => {
  it.effect("is compatible with Effect 4.1.0 in both directions", () =>
    Effect.gen(function*() {
      const serialization = yield* library
      assert.strictEqual(Layout.digest(serialization), "92eecfecdc835a31")
      for (const [frame, message] of frames) {
        const parser = serialization.makeUnsafe()
        assert.deepStrictEqual(parser.decode(Buffer.from(frame, "hex")), [message])
        assert.strictEqual(Buffer.from(parser.encode(message) as Uint8Array).toString("hex"), frame)
      }
    }))

  it.effect("gets a different digest when a message or payload encoding changes", () =>
    Effect.gen(function*() {
      const serialization = yield* library
      const known = Layout.digest(serialization)
      const withTag = (tag: string): typeof serialization => ({
        ...serialization,
        makeUnsafe: () => {
          const parser = serialization.makeUnsafe()
          return {
            ...parser,
            encode: (message) => {
              const bytes = parser.encode(message) as Uint8Array
              return (message as { readonly _tag: string })._tag === tag ? Uint8Array.of(...bytes, 0) : bytes
            }
          }
        }
      })
      for (const tag of ["Request", "Ack", "Interrupt", "Ping", "Eof", "Chunk", "Exit", "Defect", "Pong"]) {
        assert.notStrictEqual(Layout.digest(withTag(tag)), known, tag)
      }
      assert.strictEqual(Layout.digest(withTag("none")), known)
      const fingerprinted = yield* Effect.provide(
        RpcSerialization.RpcSerialization,
        RpcSerialization.layerSchemaBinary({ fingerprintPayloads: true })
      )
      assert.notStrictEqual(Layout.digest(fingerprinted), known)
    }))
})
