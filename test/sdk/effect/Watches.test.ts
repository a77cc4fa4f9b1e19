import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Option, Queue, Schema, Stream } from "effect"
import { TestClock } from "effect/testing"
import * as KvNamespace from "../../../src/sdk/effect/KvNamespace.ts"
import type { Context } from "../../../src/sdk/Handler.ts"
import type { Transactional } from "../../../src/sdk/kv/Namespace.ts"
import * as TestFunctions from "../../../src/testing/TestFunctions.ts"

const Seats = KvNamespace.counters("SHOP", { prefix: "seats/" })
const platform = TestFunctions.layer({ app: { handler: () => new Response(), kv: ["SHOP"] } })

describe("KvNamespace.watch", () => {
  it.effect("emits typed values, and an expiry in virtual time", () =>
    Effect.gen(function*() {
      const seen = yield* Queue.unbounded<Option.Option<number>>()
      const fiber = yield* Effect.forkChild(Stream.runForEach(Seats.watch("a"), (left) => Queue.offer(seen, left)))
      expect(yield* Queue.take(seen)).toEqual(Option.none())
      yield* Seats.set("a", 3, { timeToLive: "1 hour" })
      expect(yield* Queue.take(seen)).toEqual(Option.some(3))
      yield* TestClock.adjust("1 hour")
      expect(yield* Queue.take(seen)).toEqual(Option.none())
      yield* Fiber.interrupt(fiber)
    }).pipe(Effect.provide(platform)))

  it.effect("fails for a value of another type, and in a transaction", () =>
    Effect.gen(function*() {
      yield* KvNamespace.make("SHOP", Schema.String).set("seats/a", "many")
      const first = Stream.runHead(Seats.watch("a"))
      expect((yield* Effect.flip(first)).code).toBe("schema")
      expect((yield* Effect.flip(KvNamespace.transaction("SHOP", first))).code).toBe("invalid")
    }).pipe(Effect.provide(platform)))
})

describe("a watch under TestFunctions", () => {
  const start = async (ends: Array<string>) => {
    const handler = (request: Request, { SHOP }: { readonly SHOP: Transactional }) => {
      async function* events() {
        for await (const value of SHOP.watch("key")) yield Buffer.from(`${value};`)
        ends.push(new URL(request.url).pathname)
      }
      return new Response(ReadableStream.from(events()), { headers: { "content-type": "text/event-stream" } })
    }
    return TestFunctions.start({ app: { handler, kv: ["SHOP"] } })
  }
  const read = async (reader: ReadableStreamDefaultReader | undefined) =>
    String(Buffer.from((await reader?.read())?.value))

  it("is not taken for a hang while a call waits for it", async () => {
    const handler = async (_: Request, { SHOP }: { readonly SHOP: Transactional }) => {
      for await (const value of SHOP.watch("key")) if (value === null) break
      return new Response("expired")
    }
    await using functions = await TestFunctions.start({ app: { handler, kv: ["SHOP"] } })
    await functions.kv("SHOP").put("key", "", { expirationTtl: 20 })
    const responses = await Promise.all([functions.fetch("app"), functions.fetch("app")])
    expect(await Promise.all(responses.map((response) => response.text()))).toEqual(["expired", "expired"])
    expect(functions.logs()).toEqual([])
  })

  it("ends with its call, unless a task still runs", async () => {
    const seen: Array<unknown> = []
    const handler = async (request: Request, { SHOP }: { readonly SHOP: Transactional }, context: Context) => {
      const watch = SHOP.watch("key")
      await watch.next()
      const rest = watch.next().then(({ done, value }) => seen.push(done ? "ended" : value))
      if (request.url.endsWith("/task")) context.waitUntil(rest)
      return new Response()
    }
    await using functions = await TestFunctions.start({ app: { handler, kv: ["SHOP"] } })
    for (const path of ["app/task", "app"]) await functions.fetch(path)
    await functions.kv("SHOP").put("key", "new")
    await functions.settle()
    expect(seen).toEqual(["ended", "new"])
  })

  it("ends its response in order for a restart, and fails it for an outage", async () => {
    await using functions = await start([])
    const ended = (await functions.fetch("app")).text()
    await functions.restart("app")
    expect(await ended).toBe("null;")

    const failed = (await functions.fetch("app")).text().catch(() => "failed")
    await functions.advance("1 second")
    functions.failStore()
    await functions.advance("15 seconds")
    expect(await Promise.race([failed, Promise.resolve("open")])).toBe("failed")
  })

  it("ends when its visitor has gone, although its generator is waiting", async () => {
    const ends: Array<string> = []
    await using functions = await start(ends)
    const gone = (await functions.fetch("app/gone")).body?.getReader()
    const kept = (await functions.fetch("app/kept")).body?.getReader()
    expect([await read(gone), await read(kept)]).toEqual(["null;", "null;"])

    await gone?.cancel()
    await functions.settle()
    expect(ends).toEqual(["/gone"])
    await functions.kv("SHOP").put("key", "new")
    expect(await read(kept)).toBe("new;")
  })
})

describe("an instance's watchers", () => {
  it("are limited by its memory across its bindings, and one that ends makes room", async () => {
    const handler = async (_: Request, { A, B }: Readonly<Record<"A" | "B", Transactional>>) => {
      const watchers = Array.from({ length: 6400 }, () => A.watch("key"))
      await Promise.all(watchers.map((watcher) => watcher.next()))
      const refused = await B.watch("key").next().catch(({ code }) => code)
      await watchers[0]?.return?.()
      return Response.json([refused, await B.watch("key").next()])
    }
    await using functions = await TestFunctions.start({ app: { handler, kv: ["A", "B"], limits: { memoryMb: 64 } } })
    expect(await (await functions.fetch("/function/app")).json()).toEqual(["overloaded", { done: false, value: null }])
  })
})
