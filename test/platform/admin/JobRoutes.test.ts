import { describe, expect, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import * as JobLink from "../../../src/contract/protocol/JobLink.ts"
import * as WorkflowJob from "../../../src/contract/protocol/WorkflowJob.ts"
import * as JobRoutes from "../../../src/platform/admin/JobRoutes.ts"
import * as AdminRouter from "../../../src/platform/api/AdminRouter.ts"
import * as Findings from "../../../src/platform/health/doctor/Findings.ts"
import * as JobCheck from "../../../src/platform/health/doctor/JobCheck.ts"
import * as EmbeddedStore from "../../../src/platform/jobs/store/EmbeddedStore.ts"
import { AttemptFailed, JobStore } from "../../../src/platform/jobs/store/JobStore.ts"

const setUp = Effect.gen(function*() {
  const store = yield* JobStore
  const { handle } = yield* AdminRouter.make(
    JobRoutes.make(store, { isRemoved: () => false, list: Effect.succeed([]) })
  )
  const ask = (url: string, method = "GET") => {
    const [path = "", query = ""] = url.split("?")
    return Effect.map(handle({ method, path, query, body: undefined }), ({ body, headers, status }) => ({
      status,
      next: headers?.["X-Shoal-Next"],
      json: body instanceof Uint8Array ? JSON.parse(new TextDecoder().decode(body)) : undefined
    }))
  }
  const add = (id: string, request: Partial<JobLink.Request> = {}) =>
    store.enqueue({
      name: "work",
      id,
      isCustomId: true,
      element: JobLink.encodeRequest({ url: "/", headers: [], body: "", ...request })
    })
  return { add, ask, store }
})

const take = (store: JobStore["Service"]) =>
  store.take({ name: "work", maxAttempts: 1, retryDelay: () => Effect.succeed(Duration.zero) })

const refusal = { reason: "job-state", message: expect.stringContaining("`shoal workflows cancel ID`") }

describe("the job routes", () => {
  it.effect("page through jobs, newest first, and reject invalid filters", () =>
    Effect.gen(function*() {
      const { add, ask } = yield* setUp
      for (const id of ["a", "b:1", "c"]) yield* Effect.andThen(add(id), TestClock.adjust(1))
      const first = yield* ask("/system/jobs?limit=2")
      expect(first.json).toMatchObject([{ id: "c", state: "waiting" }, { id: "b:1" }])
      expect(yield* ask(`/system/jobs?limit=2&after=${first.next}`)).toMatchObject({
        json: [{ id: "a" }],
        next: undefined
      })
      expect((yield* ask("/system/jobs/b%3A1/cancel", "POST")).json).toMatchObject({ state: "cancelled" })
      expect((yield* ask("/system/jobs?state=cancelled")).json).toMatchObject([{ id: "b:1" }])
      expect((yield* ask("/system/jobs?function=other")).json).toEqual([])
      expect((yield* ask("/system/jobs/unknown")).json).toMatchObject({ reason: "no-job" })
      for (const query of ["limit=0", "limit=1001", "limit=x", "state=failed", "after=x"]) {
        expect((yield* ask(`/system/jobs?${query}`)).status, query).toBe(400)
      }
    }).pipe(Effect.provide(EmbeddedStore.layerMemory)))

  it.effect("do not report a cancellation that an unreachable node has missed", () =>
    Effect.gen(function*() {
      const store = yield* JobStore
      const cancel = (id: string) =>
        Effect.map(store.cancel(id), Option.map((each) => ({ ...each, isUnconfirmed: true })))
      const { add, ask } = yield* Effect.provideService(setUp, JobStore, { ...store, cancel })
      yield* add("a")
      expect(yield* ask("/system/jobs/a/cancel", "POST")).toMatchObject({ status: 503 })
    }).pipe(Effect.provide(EmbeddedStore.layerMemory)))

  it.effect("do not list, cancel or retry a workflow's job", () =>
    Effect.gen(function*() {
      const { add, ask } = yield* setUp
      yield* add("mail")
      yield* add("timer", { url: WorkflowJob.path })
      expect((yield* ask("/system/jobs")).json).toMatchObject([{ id: "mail" }])
      for (const action of ["cancel", "retry"]) {
        expect((yield* ask(`/system/jobs/timer/${action}`, "POST")).json).toMatchObject(refusal)
      }
      expect((yield* ask("/system/jobs/timer")).json).toMatchObject({ state: "waiting" })
    }).pipe(Effect.provide(EmbeddedStore.layerMemory)))

  it.effect("count a workflow's jobs only on request, although the doctor sees them", () =>
    Effect.gen(function*() {
      const { add, ask, store } = yield* setUp
      for (const id of ["fired", "timer"]) yield* add(id, { url: WorkflowJob.path })
      yield* Effect.scoped(take(store))
      yield* TestClock.adjust("6 minutes")

      expect([(yield* ask("/system/queues")).json, (yield* ask("/system/jobs")).json]).toEqual([[], []])
      expect((yield* ask("/system/jobs/fired")).json).toMatchObject({ state: "succeeded", error: null })
      const none = { function: "work", waiting: 0, running: 0, succeeded: 0, dead: 0, cancelled: 0, lagMs: 0 }
      expect((yield* ask("/system/queues?workflows=true")).json)
        .toEqual([{ ...none, waiting: 1, succeeded: 1, lagMs: 360_000 }])
      expect(Findings.of(yield* JobCheck.examine(store, () => false))).toMatchObject([{ isWell: false }])

      yield* add("mail")
      yield* store.cancel("mail")
      expect((yield* ask("/system/queues")).json).toEqual([{ ...none, cancelled: 1 }])
      expect((yield* ask("/system/queues?workflows=1")).status).toBe(400)
    }).pipe(Effect.provide(EmbeddedStore.layerMemory)))

  it.effect("show a workflow's dead job, which can be retried but not cancelled", () =>
    Effect.gen(function*() {
      const { add, ask, store } = yield* setUp
      yield* add("timer", { url: WorkflowJob.path })
      const failure = new AttemptFailed({ message: "gone", final: true })
      yield* Effect.exit(Effect.scoped(Effect.andThen(take(store), Effect.fail(failure))))
      yield* TestClock.adjust("1 second")

      expect((yield* ask("/system/queues")).json).toMatchObject([{ dead: 1 }])
      expect((yield* ask("/system/jobs")).json).toMatchObject([{ id: "timer", error: "gone" }])
      expect((yield* ask("/system/jobs/timer/cancel", "POST")).json).toMatchObject(refusal)
      expect((yield* ask("/system/jobs/timer/retry", "POST")).json).toMatchObject({ state: "waiting" })
      expect((yield* ask("/system/jobs")).json).toEqual([])
    }).pipe(Effect.provide(EmbeddedStore.layerMemory)))

  it.effect("hide everything in a request that may be a credential", () =>
    Effect.gen(function*() {
      const { add, ask } = yield* setUp
      yield* add("a", {
        url: "/a=b?token=hunter2&flag",
        headers: [["content-type", "image/png"], ["x-vendor-signature", "hunter2"]],
        body: "/w==",
        callback: "https://hooks.test/hunter2?key=hunter2"
      })
      expect((yield* ask("/system/jobs/a")).json.request).toEqual({
        ref: null,
        path: "/a=b?token=[hidden]&flag",
        headers: { "content-type": "image/png", "x-vendor-signature": "[hidden]" },
        body: "/w==",
        bodyEncoding: "base64",
        callback: "https://hooks.test"
      })
    }).pipe(Effect.provide(EmbeddedStore.layerMemory)))
})

describe("the doctor's job check", () => {
  it.effect("is silent without jobs, and reports jobs that fall behind", () =>
    Effect.gen(function*() {
      const { add, store } = yield* setUp
      expect(Findings.of(yield* JobCheck.examine(store, () => false))).toEqual([])
      yield* add("a")
      expect(Findings.of(yield* JobCheck.examine(store, () => false))).toMatchObject([{ isWell: true }])
      yield* TestClock.adjust("6 minutes")
      expect(Findings.of(yield* JobCheck.examine(store, () => false))).toMatchObject([{
        isWell: false,
        text: "the jobs of work are 6 minutes behind"
      }])
    }).pipe(Effect.provide(EmbeddedStore.layerMemory)))

  it("reports dead letters", () => {
    const queue = { function: "work", waiting: 0, running: 0, succeeded: 5, dead: 2, cancelled: 0, lagMs: 0 }
    expect(Findings.of(JobCheck.evaluate([queue], () => false))).toMatchObject([{
      isWell: false,
      text: "work has 2 dead jobs"
    }])
    expect(JobCheck.evaluate([{ ...queue, dead: 0 }], (name) => name === "work")).toEqual([])
    expect(JobCheck.evaluate([{ ...queue, dead: 2 }], (name) => name === "work")).toMatchObject([
      { isWarning: true, message: "work was removed, and has 2 dead jobs" }
    ])
  })
})
