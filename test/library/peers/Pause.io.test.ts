/** A caller's own pause, on real sockets. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as NodeTransport from "../../../src/library/member/NodeTransport.ts"
import { Transport } from "../../../src/library/membership/Transport.ts"

const block = (ms: number): void => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)

describe("A dial", () => {
  it.live("succeeds although the event loop is blocked for longer than its timeout", () =>
    Effect.gen(function*() {
      const { dial, listen } = yield* Transport
      const { address } = yield* listen({ host: "127.0.0.1", port: 0 })
      const socket = yield* dial(address, { openTimeoutMs: 200 })

      // Timers are the first to run after this phase of the event loop, before any socket is polled.
      yield* Effect.callback<void>((resume) => void setImmediate(() => resume(Effect.void)))
      const opening = yield* Effect.forkChild(Effect.exit(socket.reader), { startImmediately: true })
      block(400)
      assert.strictEqual((yield* Fiber.join(opening))._tag, "Success")
    }).pipe(Effect.scoped, Effect.provide(NodeTransport.layer)))
})
