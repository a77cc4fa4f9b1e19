import { describe, expect, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Lazy from "../../../src/platform/lazy/Lazy.ts"

class Greeter extends Context.Service<Greeter, { readonly greet: Effect.Effect<string> }>()("test/Greeter") {}

describe("Lazy", () => {
  it.effect("builds a service once, on first use, and releases it with the layer", () =>
    Effect.gen(function*() {
      const events: Array<string> = []
      const record = (event: string) => Effect.sync(() => void events.push(event))
      const build = Effect.acquireRelease(Effect.as(record("built"), "hello"), () => record("released"))
      yield* Effect.gen(function*() {
        const context = yield* Layer.build(Lazy.layer(Greeter, build, (use) => ({ greet: use(Effect.succeed) })))
        const { greet } = Context.get(context, Greeter)
        yield* Effect.yieldNow
        expect(events).toEqual([])
        expect(yield* Effect.all([greet, greet], { concurrency: 2 })).toEqual(["hello", "hello"])
        expect(events).toEqual(["built"])
      }).pipe(Effect.scoped)
      expect(events).toEqual(["built", "released"])
    }))

  it.effect("finishes the build if its first caller is interrupted", () =>
    Effect.gen(function*() {
      const ready = yield* Latch.make()
      const { get } = yield* Lazy.make(Effect.as(ready.await, 1))
      yield* Fiber.interrupt(yield* Effect.forkChild(get, { startImmediately: true }))
      yield* ready.open
      expect(yield* get).toBe(1)
    }))

  it("makes imports synchronous by preloading them, including those that they declare", async () => {
    const withOuter = Lazy.fromImport(async () => ({ withInner: Lazy.fromImport(async () => ({ answer: 42 })) }))
    await Effect.runPromise(Lazy.preload)
    expect(Effect.runSync(withOuter(({ withInner }) => withInner(({ answer }) => Effect.succeed(answer))))).toBe(42)
  })
})
