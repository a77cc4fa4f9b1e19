import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "@effect/vitest"
import { Config, Data, Effect, ErrorReporter, Fiber, Layer, Logger, Option, Schema, Stream, Tracer } from "effect"
import { HttpRouter, HttpServerResponse } from "effect/http"
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiGroup } from "effect/http-api"
import { Rpc, RpcGroup } from "effect/rpc"
import { TestClock } from "effect/testing"
import { pbkdf2, randomBytes } from "node:crypto"
import { readFile } from "node:fs/promises"
import type * as Http from "node:http"
import { promisify } from "node:util"
import * as Job from "../../src/sdk/effect/Job.ts"
import * as KvNamespace from "../../src/sdk/effect/KvNamespace.ts"
import * as Functions from "../../src/sdk/Functions.ts"
import type * as Handler from "../../src/sdk/Handler.ts"
import type * as Kv from "../../src/sdk/kv/Kv.ts"
import * as TestFunctions from "../../src/testing/TestFunctions.ts"
import * as Platform from "../conformance/Platform.ts"

describe("the platform under TestFunctions", () => {
  let functions: TestFunctions.Harness
  beforeAll(async () => void (functions = await TestFunctions.start(Platform.project, { silent: true })))
  afterAll(() => functions.close())
  Platform.suite({
    fetch: (path, init) => functions.fetch(path, init),
    enqueue: (name, body) => functions.enqueue(name, body),
    job: async (id) => functions.jobs({ id }).map((job) => job.isCancelled ? { ...job, state: "cancelled" } : job)[0],
    logs: async (callId) => functions.logs({ callId }),
    restart: (name) => functions.restart(name),
    sleep: (ms) => functions.advance(ms)
  })
})

const open = async (handler: object, settings = {}, options: TestFunctions.Options = {}) => {
  const functions = await TestFunctions.start(
    { app: { handler, kv: ["DATA"], ...settings } },
    { silent: true, ...options }
  )
  onTestFinished(functions.close)
  return functions
}
const start = (handler: Handler.Fetch<{ DATA: Kv.Binding }>, settings?: object, options?: TestFunctions.Options) =>
  open(handler, settings, options)
const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))

describe("TestFunctions.start", () => {
  it("finishes cryptography and file operations before a timeout beside them", async () => {
    const work = async () => {
      const bytes = await promisify(pbkdf2)("a", randomBytes(8), 100_000, 32, "sha256")
      const key = await crypto.subtle.importKey("raw", bytes, "PBKDF2", false, ["deriveBits"])
      await crypto.subtle.deriveBits({ name: "PBKDF2", hash: "SHA-256", salt: bytes, iterations: 100_000 }, key, 256)
      await readFile(import.meta.filename)
      return 200
    }
    const functions = await start(async () =>
      new Response(null, { status: await Promise.race([work(), sleep(10).then(() => 504)]) })
    )
    await functions.enqueue("app", {})
    await functions.advance("1 minute")
    expect(functions.jobs()).toMatchObject([{ state: "succeeded", attempts: 1 }])
  })

  it("aborts a mocked fetch, and clears a timer by its ID", async () => {
    const handler = async () => {
      let hasFired = false
      clearTimeout(Number(setTimeout(() => hasFired = true, 1)))
      const error = await fetch("https://example.test", { signal: AbortSignal.timeout(1000) }).catch(({ name }) => name)
      return Response.json([error, hasFired, Date() === new Date().toString()])
    }
    const functions = await start(handler, {}, { fetch: () => sleep(3000).then(() => new Response()) })
    expect(await (await functions.fetch("app")).json()).toEqual(["TimeoutError", false, true])
  })

  it.each([{ idempotencyKey: "k" }, { ifVersion: null }, { metadata: 1 }])(
    "rejects an update with %j",
    async (options) => {
      const kv = (await start(() => new Response())).kv("DATA")
      await expect(kv.update("key", () => "", { keepTtl: false, ...options })).rejects.toMatchObject({
        code: "invalid"
      })
    }
  )

  it("fails a schedule that has no handler, even if a route matches", async () => {
    const app = Layer.merge(
      Functions.layerScheduled(() => Effect.void),
      HttpRouter.add("*", "*", HttpServerResponse.empty())
    )
    const functions = await open(Functions.run(app), { schedule: [{ cron: "0 1 * * *", path: "/nightly" }] })
    await functions.advance("12 hours")
    expect(functions.jobs()).toMatchObject([{ state: "dead" }])
    expect(functions.logs({ level: "error" })[0]?.text).toContain("the schedule for /nightly has no handler")
  })

  it("gives each concurrent test its own time and variables, and restores the globals", async () => {
    const globals = () => [Date, Date.now, setTimeout, fetch, console.log, process.env]
    const before = globals()
    const handler = () => sleep(5000).then(() => Response.json([new Date(), process.env["TEAM_COLOR"]]))
    const both = [await start(handler, { env: { TEAM_COLOR: "red" } }), await start(handler, {}, { now: 0 })]
    expect(await Promise.all(both.map(async ({ fetch }) => (await fetch("app")).json())))
      .toEqual([["2030-01-01T00:00:05.000Z", "red"], ["1970-01-01T00:00:05.000Z", null]])
    expect(process.env["TEAM_COLOR"]).toBeUndefined()

    for (const { close } of both) await close()
    for (const [index, value] of globals().entries()) expect(value).toBe(before[index])
  })

  it("holds the time for real work, also in waitUntil", async () => {
    const hash = () => promisify(pbkdf2)("a", "b", 30_000, 32, "sha256")
    const functions = await start(
      async (_, { DATA }, context) => {
        await hash()
        context.waitUntil(hash().then(() => DATA.put("at", new Date().toISOString())))
        return new Response()
      },
      {},
      { patience: "1 minute" }
    )
    await functions.enqueue("app", {}, { delayMs: 1000 })
    await functions.advance("1 day")
    expect(await functions.kv("DATA").get("at")).toBe("2030-01-01T00:00:01.000Z")
  })

  it("times out a call that hangs", async () => {
    const functions = await start(() => new Promise(() => {}), {}, { patience: 10 })
    expect((await functions.fetch("app")).status).toBe(504)
    expect(functions.logs().map(({ level }) => level)).toEqual(["warn", "error"])
  })

  it("fails if a job enqueues itself forever", async () => {
    const functions = await start(async (_, __, { enqueue }) => new Response(await enqueue("app")))
    await functions.fetch("app")
    await expect(functions.settle()).rejects.toThrow(/app at \/ seems to enqueue itself forever/)
  })

  it("can pass time without running the schedules, which then go on", async () => {
    const functions = await start(() => new Response(), { schedule: "* * * * *" })
    await functions.advance("90 days", { schedules: false })
    expect(functions.jobs()).toEqual([])
    await functions.advance("3 minutes")
    expect(functions.jobs({ state: "succeeded" })).toHaveLength(3)
  })

  it("exposes a write that is not safe to repeat", async () => {
    const functions = await start(async (_, { DATA }, { callId }) => {
      await DATA.increment("unsafe")
      return Response.json(await DATA.increment("safe", 1, { idempotencyKey: callId }))
    })
    const counts = async () => [...(await functions.kv("DATA").get(["unsafe", "safe"])).values()]
    const id = await functions.enqueue("app")
    functions.failStore({ applied: true, times: 1 })
    await functions.advance("1 minute")
    await functions.redeliver(id)
    expect(await counts()).toEqual(["3", "1"])

    await functions.advance("1 hour")
    await functions.redeliver(id)
    expect(await counts()).toEqual(["4", "2"])
  })

  it("limits concurrent jobs, and skips overlapping runs", async () => {
    const slow = () => sleep(90_000).then(() => new Response())
    const limits = { timeoutMs: 100_000 }
    const scheduled = await start(slow, { schedule: "* * * * *", limits })
    await scheduled.advance("10 minutes")
    expect(scheduled.jobs()).toHaveLength(5)

    const queued = await start(slow, { jobs: { concurrency: 1 }, limits })
    for (let count = 0; count < 3; count++) await queued.enqueue("app")
    await queued.advance("2 minutes")
    expect(queued.jobs().map(({ state }) => state)).toEqual(["succeeded", "running", "waiting"])
  })

  it("runs a node:http listener, whose event stream outlasts the timeout", async () => {
    const functions = await open((req: Http.IncomingMessage, res: Http.ServerResponse) => {
      res.writeHead(200, { "content-type": "text/event-stream" }).write(req.url)
      setTimeout(() => res.end("!"), 45_000)
    })
    expect(await (await functions.fetch("app/events?a=1")).text()).toBe("/events?a=1!")
  })

  it("sends other requests to a mock", async () => {
    const functions = await start(
      () => fetch("https://mail.invalid/send"),
      {},
      { fetch: ({ url }) => new Response(url) }
    )
    expect(await (await functions.fetch("app")).text()).toBe("https://mail.invalid/send")
  })

  it.each([
    [{ schedul: "@daily" }, /did you mean "schedule"/],
    [{ schedule: "61 * * * *" }, /61/],
    [{ secrets: ["KEY"] }, /pass the secret KEY/],
    [{ handler: { other: 1 } }, /no handler/],
    [{ handler: Functions.run(Layer.effectDiscard(Config.String("DATABASE_URL"))) }, /DATABASE_URL/],
    [{ handler: Functions.run(Layer.effectDiscard(Effect.sleep("1 hour"))) }, /start did not finish/]
  ])(
    "names the cause of a failed start: %j",
    (settings, message) => expect(start(() => new Response(), settings)).rejects.toThrow(message)
  )

  it("fails if a finalizer hangs", async () => {
    const handler = Functions.run(Layer.effectDiscard(Effect.addFinalizer(() => Effect.never)))
    const { close } = await TestFunctions.start({ app: { handler } }, { silent: true, patience: 10 })
    await expect(close()).rejects.toThrow("a finalizer of app did not finish within 2000 ms")
  })
})

describe("TestFunctions.layer", () => {
  const Counts = KvNamespace.counters("DATA")
  const Count = Job.make("count", { payload: Schema.String })
  const handler = Functions.run(Layer.merge(
    Functions.layerScheduled(({ time }) => Count.enqueue(String(time.epochMilliseconds), { delay: "10 minutes" })),
    Count.toLayer((key) => Effect.delay(Counts.increment(key, 1, { timeToLive: "1 day" }), "5 seconds"))
  ))
  const hourly = TestFunctions.layer({ app: { handler, kv: ["DATA"], schedule: "0 * * * *" } })

  it.effect("runs schedules, jobs and expiry under TestClock", () =>
    Effect.gen(function*() {
      const functions = yield* TestFunctions.TestFunctions
      yield* TestClock.setTime(Date.UTC(2030, 0))
      const late = yield* Effect.forkChild(Effect.delay(Count.enqueue("late"), "90 minutes"))
      yield* TestClock.adjust("3 days")

      expect(yield* functions.jobs({ id: yield* Fiber.join(late) })).toMatchObject([{
        runAt: Date.UTC(2030, 0, 1, 1, 30)
      }])
      expect(yield* functions.jobs({ schedule: "0 * * * *", state: "succeeded" })).toHaveLength(72)
      expect(yield* Stream.runCount(Counts.keys())).toBe(24)
    }).pipe(Effect.provide(hourly)))

  it.effect("fails a job's step, after which the job is retried", () =>
    Effect.gen(function*() {
      const id = yield* Count.enqueue("n")
      const failure = yield* TestFunctions.failStep(1, { once: true })
      yield* TestClock.adjust("1 minute")
      expect([failure.isReached, yield* Counts.get("n")]).toEqual([true, Option.some(1)])
      expect(yield* (yield* TestFunctions.TestFunctions).jobs({ id })).toMatchObject([{ attempts: 2 }])
    }).pipe(Effect.provide(hourly)))

  it.effect("lists a cancelled job only on request", () =>
    Effect.gen(function*() {
      const { jobs } = yield* TestFunctions.TestFunctions
      const id = yield* Count.enqueue("n", { delay: "1 day" })
      yield* Count.cancel(id)
      expect([yield* jobs({ state: "dead" }), yield* jobs({ isCancelled: true })]).toMatchObject([[], [{ id }]])
    }).pipe(Effect.provide(hourly)))

  it.effect("acts as one of several functions", () =>
    Effect.gen(function*() {
      expect((yield* Effect.flip(Counts.get("n"))).message).toContain("a/DATA or b/DATA")
      yield* Effect.provide(Count.enqueue("n"), Functions.layerAs("b"))
      yield* TestClock.adjust("5 seconds")
      const counts = ["a", "b"].map((name) => Effect.provide(Counts.get("n"), Functions.layerAs(name)))
      expect(yield* Effect.all(counts)).toEqual([Option.none(), Option.some(1)])
    }).pipe(Effect.provide(TestFunctions.layer({ a: { handler, kv: ["DATA"] }, b: { handler, kv: ["DATA"] } }))))
})

describe("Functions.serve", () => {
  it("keeps the logger, reporter and tracer of an RPC handler", async () => {
    const seen: Array<unknown> = []
    const spans: Array<Tracer.Span> = []
    const tracer = Tracer.make({ span: (options) => spans[spans.length] = new Tracer.NativeSpan(options) })
    const Mail = RpcGroup.make(Rpc.make("Send"))
    const handlers = Mail.toLayer({ Send: () => Effect.andThen(Effect.log("sending"), Effect.die(new Error("down"))) })
      .pipe(
        Layer.provide([
          Logger.layer([Logger.make(({ message }) => seen.push(message))]),
          ErrorReporter.layer([ErrorReporter.make(({ error }) => seen.push(error.message))])
        ]),
        Layer.merge(Layer.succeed(Tracer.Tracer, tracer))
      )
    const functions = await open(Functions.serve(Mail, handlers))
    const headers = { traceparent: `00-${"a".repeat(32)}-${"b".repeat(16)}-01` }
    await (await functions.fetch("app", { method: "POST", body: Platform.rpc("Send"), headers })).text()

    expect([seen, functions.logs()]).toMatchObject([[["sending"], "down"], [{ level: "error" }]])
    expect(spans.map(({ traceId }) => traceId)).toEqual(["a".repeat(32), "a".repeat(32)])
  })

  it("logs the fields of a tagged error without a message", async () => {
    class Declined extends Data.TaggedError("Declined")<{ readonly reason: string }> {}
    const functions = await open(
      Functions.run(HttpRouter.add("GET", "/", Effect.die(new Declined({ reason: "stolen" }))))
    )

    await functions.fetch("app")
    expect(functions.logs()).toMatchObject([{ text: expect.stringContaining(`Declined {"reason":"stolen"}`) }])
  })

  it("logs a defect of an HttpApi once, and neither a declared error nor a bad request", async () => {
    const endpoint = HttpApiEndpoint.get("get", "/:n", { params: { n: Schema.FiniteFromString }, error: Schema.String })
    const Api = HttpApi.make("a").add(HttpApiGroup.make("a").add(endpoint))
    const handlers = HttpApiBuilder.group(
      Api,
      "a",
      (_) => _.handle("get", ({ params }) => params.n ? Effect.die("bug") : Effect.fail("declared"))
    )
    const functions = await open(Functions.serve(Api, handlers))

    const responses = await Promise.all(["0", "1", "x", "a/b"].map((path) => functions.fetch(`app/${path}`)))
    expect(responses.map(({ status }) => status)).toEqual([500, 500, 400, 404])
    expect(functions.logs()).toMatchObject([{ callId: responses[1]?.headers.get("x-call-id") }])
  })
})
