import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Result from "effect/Result"
import * as NodeKeyring from "../../../../src/library/cluster/keys/NodeKeyring.ts"
import * as Store from "../../../../src/library/cluster/Store.ts"
import * as NodeCipher from "../../../../src/library/member/NodeCipher.ts"
import * as ClusterKey from "../../../../src/library/membership/ClusterKey.ts"

const secret = (fill: number) => Result.getOrThrow(ClusterKey.make(new Uint8Array(32).fill(fill)))

/** Opens a keyring backed by `files`. */
const open = (files: Map<string, Uint8Array>, ...fills: ReadonlyArray<number>) =>
  NodeKeyring.make(fills.map(secret)).pipe(
    Effect.provide(Layer.merge(NodeCipher.layer, Layer.sync(Store.Store, () => Store.makeMemory(files))))
  )

describe("NodeKeyring", () => {
  it.effect("creates nothing without a key", () =>
    Effect.gen(function*() {
      const files = new Map<string, Uint8Array>()
      assert.isUndefined(yield* open(files))
      assert.strictEqual(files.size, 0)
    }))

  it.effect("survives a restart with no configured key", () =>
    Effect.gen(function*() {
      const files = new Map<string, Uint8Array>()
      const first = (yield* open(files, 1)) ?? assert.fail("no ring")
      const { id } = yield* first.install(secret(2))
      yield* first.use(id)
      const again = (yield* open(files)) ?? assert.fail("no ring")
      assert.deepStrictEqual(yield* again.list, yield* first.list)
    }))

  it.effect("is unchanged after a failed write", () =>
    Effect.gen(function*() {
      const store = Store.makeMemory(new Map())
      let full = false
      const failing = Store.Store.of({
        ...store,
        replace: (path, bytes) =>
          full
            ? new Store.StoreError({ operation: "replace", path, reason: "Full", detail: "no space" })
            : store.replace(path, bytes)
      })
      const ring = yield* NodeKeyring.make([secret(1)]).pipe(
        Effect.provide(Layer.merge(NodeCipher.layer, Layer.succeed(Store.Store, failing)))
      )
      full = true
      if (ring === undefined) return assert.fail("no ring")
      const error = yield* Effect.flip(ring.install(secret(2)))
      assert.strictEqual(error.reason, "not-saved")
      assert.lengthOf(ring.ring.keys(), 1)
    }))

  it.effect("accepts a key that looks misencoded, with a warning", () =>
    Effect.gen(function*() {
      const check = (given: ClusterKey.Secret) => {
        const lines: Array<string> = []
        const logger = Logger.layer([Logger.map(Logger.formatLogFmt, (line) => lines.push(line))])
        return Effect.map(Effect.provide(NodeKeyring.check([given]), logger), () => lines.join())
      }
      const parsed = (text: string) => Result.getOrThrow(ClusterKey.parse(text))
      const random = Buffer.from("ab8d1c0f5e72693449f0d7c86b1ea235", "hex")
      const hexadecimal = parsed(random.toString("hex"))
      const twice = parsed(Buffer.from(random.toString("base64")).toString("base64"))
      const encodedHex = parsed(Buffer.from(random.toString("hex")).toString("base64"))
      assert.match(yield* check(hexadecimal), /hexadecimal/)
      assert.match(yield* check(twice), /encoded twice/)
      assert.match(yield* check(encodedHex), /encoded twice/)
      assert.strictEqual(yield* check(parsed(random.toString("base64"))), "")
      for (
        const text of [
          Buffer.alloc(32, 0xab).toString("hex"),
          Buffer.from(Buffer.alloc(32, 7).toString("base64")).toString("base64")
        ]
      ) {
        assert.match(Result.getOrThrow(Result.flip(ClusterKey.parse(text))), /hexadecimal|encoded twice/)
      }
    }))

  it.effect("fails startup and names the file if it is corrupt", () =>
    Effect.gen(function*() {
      const files = new Map<string, Uint8Array>()
      yield* open(files, 1)
      const whole = files.get(NodeKeyring.path) ?? assert.fail("not written")
      const flipped = whole.slice()
      flipped[30] = (flipped[30] ?? 0) ^ 1
      for (const bytes of [whole.subarray(0, whole.length - 1), flipped, new Uint8Array(0), Store.seal(whole)]) {
        files.set(NodeKeyring.path, bytes)
        const exit = yield* Effect.exit(open(files, 1))
        assert.isTrue(Exit.isFailure(exit))
        const error = yield* Effect.flip(open(files, 1))
        assert.include(error.message, NodeKeyring.path)
      }
    }))
})
