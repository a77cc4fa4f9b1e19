import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import type { ControlApi, GatewayApi } from "../../src/contract/LinkApi.ts"
import * as Manifest from "../../src/contract/Manifest.ts"
import type * as Link from "../../src/contract/protocol/Link.ts"
import { NotStarted, type Starter, StartupChecks } from "../../src/contract/StartupCheck.ts"
import * as Channel from "../../src/os/Channel.ts"
import { AdminHandler, type Request } from "../../src/platform/api/AdminHandler.ts"
import * as AdminWorld from "../platform/admin/AdminWorld.ts"
import { CatalogCluster } from "../platform/catalog/CatalogCluster.ts"

const manifest: Manifest.Manifest = {
  name: Manifest.FunctionName.make("hello"),
  version: "1".repeat(64),
  bundle: "b".repeat(64),
  size: 1,
  limits: Manifest.defaults,
  env: {},
  createdAt: 0
}

/** Sets up a gateway that responds with `outcome`, or never responds if it is omitted. */
const setup = (outcome?: Link.StartupResult, granted: Effect.Effect<void> = Effect.void) => {
  const [control, gateway] = Channel.pair<GatewayApi, ControlApi>()
  const told: Array<unknown> = []
  gateway.handle({
    startupCheck: (request, reply) => {
      told.push(request)
      reply.onCancel = (reason) => told.push({ live: reason === "live" })
      if (outcome !== undefined) queueMicrotask(() => reply.write(outcome))
    }
  })
  const gone = Deferred.makeUnsafe<void>()
  const leases: Array<string> = []
  const checks = new StartupChecks(control, {
    inOrder: Effect.runSync,
    requestLease: (version) => Effect.map(granted, () => leases.push(version))
  })
  const start = checks.starter(Deferred.await(gone))
  const starter = <A, E>(version: Manifest.Manifest, publish: (tookMs: number) => Effect.Effect<A, E>) =>
    Effect.scoped(Effect.flatMap(start(version), ({ tookMs }) => publish(tookMs)))
  return { checks, control, leases, starter, told, disconnect: Deferred.succeed(gone, undefined) }
}

describe("StartupCheck", () => {
  it.effect("publishes a version after it starts and notifies the gateway", () =>
    Effect.gen(function*() {
      const { starter, told } = setup({ _tag: "Started", tookMs: 7 })
      const tookMs = yield* starter(manifest, Effect.succeed)
      assert.strictEqual(tookMs, 7)
      assert.deepStrictEqual(told, [
        { manifest, domains: [] },
        { live: true }
      ])
    }))

  it.effect("starts the version at once, but publishes it only after requesting the start lease", () =>
    Effect.gen(function*() {
      const { leases, starter, told } = setup({ _tag: "Started", tookMs: 7 }, Effect.sleep("90 millis"))
      const deploy = yield* Effect.forkChild(starter(manifest, () => Effect.succeed([...leases])))
      yield* TestClock.adjust("50 millis")
      assert.deepStrictEqual(told, [{ manifest, domains: [] }])
      yield* TestClock.adjust("40 millis")
      assert.deepStrictEqual(yield* Fiber.join(deploy), [manifest.version])
    }))

  it.effect("takes the lease for another node's deploy, but not to prewarm", () =>
    Effect.gen(function*() {
      const { checks, leases } = setup({ _tag: "Started", tookMs: 7 })
      yield* checks.warm({ manifest, isPrewarm: true })
      assert.isEmpty(leases)
      yield* checks.warm({ manifest })
      assert.deepStrictEqual(leases, [manifest.version])
    }))

  it.effect("does not publish a version that fails to start", () =>
    Effect.gen(function*() {
      const outcome = { _tag: "NotStarted", reason: "crashed", message: "no", lines: ["a"], tookMs: 3 } as const
      const { starter, told } = setup(outcome)
      const error = yield* Effect.flip(
        starter(manifest, () => Effect.die("it was published"))
      )
      assert.deepInclude(error, { reason: "crashed", detail: "no", lines: ["a"], tookMs: 3 })
      assert.deepStrictEqual(told.at(-1), { live: false })
    }))

  it.effect("releases the instance when publishing fails", () =>
    Effect.gen(function*() {
      const { starter, told } = setup({ _tag: "Started", tookMs: 7 })
      yield* Effect.flip(starter(manifest, () => Effect.fail("too few copies")))
      assert.deepStrictEqual(told.at(-1), { live: false })
    }))

  it.effect("cancels on client disconnect unless publishing has begun", () =>
    Effect.gen(function*() {
      const { disconnect, starter, told } = setup()
      const waiting = yield* Effect.forkChild(
        starter(manifest, () => Effect.die("it was published")),
        { startImmediately: true }
      )
      yield* disconnect
      yield* Effect.flip(Fiber.join(waiting))
      assert.deepStrictEqual(told.at(-1), { live: false })

      const begun = yield* Deferred.make<void>()
      const done = yield* Deferred.make<string>()
      const second = setup({ _tag: "Started", tookMs: 7 })
      const publishing = yield* Effect.forkChild(
        second.starter(manifest, () => Effect.andThen(Deferred.succeed(begun, undefined), Deferred.await(done))),
        { startImmediately: true }
      )
      yield* Deferred.await(begun)
      yield* second.disconnect
      yield* Deferred.succeed(done, "live")
      assert.strictEqual(yield* Fiber.join(publishing), "live")
    }))

  it.effect("times out if the gateway does not respond", () =>
    Effect.gen(function*() {
      const { starter } = setup()
      const waiting = yield* Effect.forkChild(
        Effect.flip(starter(manifest, Effect.succeed)),
        { startImmediately: true }
      )
      yield* TestClock.adjust("18 seconds")
      assert.isUndefined(waiting.pollUnsafe(), "the instance may be waiting for a core")
      yield* TestClock.adjust("2 minutes")
      assert.deepInclude(yield* Fiber.join(waiting), { reason: "capacity" })
    }))

  it.effect("fails at once if the gateway has exited", () =>
    Effect.gen(function*() {
      const { control, starter } = setup()
      control.close()
      assert.deepInclude(yield* Effect.flip(starter(manifest, Effect.succeed)), { reason: "closed" })
    }))
})

describe("deploying through the admin API", () => {
  const started = () => {
    const cluster = new CatalogCluster({ seed: 1, ids: ["a", "b", "c"] })
    cluster.world.runFor(100)
    cluster.reign(4, "a", { replicas: ["b"] })
    cluster.world.runFor(100)
    const deploy = (code: string, starter: Starter, alias?: string): Readonly<Record<string, unknown>> => {
      const admin = AdminWorld.layer(cluster, "c")
      const bundle = Buffer.from(code).toString("base64")
      const request: Request = {
        method: "POST",
        path: "/system/functions",
        query: "",
        body: Buffer.from(JSON.stringify({ service: "hello", bundle, ...(alias === undefined ? {} : { alias }) })),
        callId: "call-1"
      }
      const { body, status } = cluster.get(Effect.scoped(
        Effect.flatMap(Layer.build(admin), (context) => Context.get(context, AdminHandler).handle(request, starter))
      ))
      return { ...JSON.parse(Buffer.from(body as Uint8Array).toString()), status }
    }
    const live = () => cluster.get(cluster.catalog("b").list).map(({ aliases }) => Object.keys(aliases))
    return { deploy, live }
  }
  const starts: Starter = () => Effect.succeed({ tookMs: 12 })
  const fails = (reason: string, detail: string, exitCode?: number): Starter => (manifest) =>
    Effect.fail(new NotStarted({ manifest, reason, detail, exitCode, lines: ["loading"], tookMs: 40 }))

  it("reports the node and the startup time", () => {
    const { deploy } = started()
    const answer = deploy("1", starts)
    assert.deepInclude(answer, { status: 200, name: "hello", nodes: ["a", "b", "c"] })
    assert.deepInclude(answer, { started: { node: "c", tookMs: 12 } })
  })

  it("rejects a failing version with its error, location and logs, and changes nothing", () => {
    const { deploy, live } = started()
    const stack = "TypeError: x is not a function\n    at Object.<anonymous> (/home/ada/hello.ts:3:9)"
    const first = deploy("1", fails("import-failed", stack))
    assert.deepInclude(first, {
      status: 422,
      component: "executor",
      reason: "start-failed",
      callId: "call-1",
      retryable: false,
      message: "hello does not start: TypeError: x is not a function (/home/ada/hello.ts:3:9)",
      name: "hello",
      node: "c",
      cause: "import-failed",
      serving: null
    })
    assert.deepInclude(first, { source: { file: "/home/ada/hello.ts", line: 3, column: 9 }, lines: ["loading"] })
    assert.deepStrictEqual(live(), [])
    const { version } = deploy("2", starts)
    const exited = fails("crashed", "it exited with code 3", 3)
    assert.deepInclude(deploy("3", exited), { status: 422, serving: version, exitCode: 3 })
    assert.deepInclude(deploy("4", fails("crashed", "it exited with code 3"), "canary"), { status: 422, serving: null })
    assert.deepStrictEqual(live(), [["live"]])
  })

  it("does not blame the function when the node is at capacity", () => {
    const { deploy, live } = started()
    const answer = deploy("1", fails("capacity", "64 instances run already"))
    assert.deepInclude(answer, { status: 503, reason: "no-capacity", retryable: true })
    assert.deepInclude(deploy("1", fails("closed", "the node is shutting down")), { status: 503, reason: "draining" })
    assert.deepStrictEqual(live(), [])
  })
})
