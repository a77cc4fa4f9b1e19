import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as SecretRotation from "../../../src/cli/commands/SecretRotation.ts"
import * as Failure from "../../../src/cli/Failure.ts"
import { Session } from "../../../src/cli/Session.ts"
import type { Rotation } from "../../../src/platform/secrets/SecretSchemas.ts"
import * as Sessions from "../fixtures/Sessions.ts"

const left = (instances: number, { startupMs = 10_000, unconfirmed = [] as Array<string> } = {}): Rotation => ({
  isFinished: instances <= 0 && unconfirmed.length === 0,
  outdated: instances <= 0 ? [] : [{ function: "shop", version: "v", node: "n1", instances, startupMs }],
  unconfirmed,
  started: instances <= 0 ? ["shop"] : [],
  updatedAt: 1
})
const refused = new Failure.CommandError({ message: "connection refused" })

/** Watches a rotation whose state is a function of the time in seconds. */
const watch = Effect.fnUntraced(function*(at: (seconds: number) => Rotation | Failure.CommandError) {
  const { printed, session } = Sessions.make()
  const seconds = Effect.map(Clock.currentTimeMillis, (now) => now / 1000)
  const fetch = Effect.gen(function*() {
    const state = at(yield* seconds)
    return "_tag" in state ? yield* state : state
  })
  const fiber = yield* SecretRotation.watch({ name: "KEY", json: false, updatedAt: 1, fetch }).pipe(
    Effect.match({ onSuccess: () => "finished", onFailure: Failure.render }),
    Effect.zip(seconds),
    Effect.provideService(Session, { ...session, terminal: { ...session.terminal, interactive: true } }),
    Effect.forkChild
  )
  yield* TestClock.adjust("10 minutes")
  const [outcome, took] = yield* Fiber.join(fiber)
  return { outcome, took, stdout: printed.stdout }
})

describe("watching a gradual rotation", () => {
  it.effect("fails if the nodes forget a function that never started, as when its node stops", () =>
    Effect.gen(function*() {
      const { outcome } = yield* watch((seconds) => seconds < 5 ? left(1) : { ...left(0), started: [] })
      assert.match(outcome, /shop \(on n1\) stopped, and did not start with the new value/)
    }))

  it.effect("fails if another value replaces its own", () =>
    Effect.gen(function*() {
      const { outcome, took } = yield* watch((seconds) => seconds < 5 ? left(1) : { ...left(0), updatedAt: 2 })
      assert.match(outcome, /KEY was changed again/)
      assert.strictEqual(took, 5)
    }))

  it.effect("fails if a function has stopped and does not start with the new value", () =>
    Effect.gen(function*() {
      const outdated = left(1).outdated.map((pool) => ({ ...pool, instances: 0 }))
      const { outcome } = yield* watch(() => ({ ...left(1), outdated }))
      assert.match(outcome, /shop \(on n1\) stopped, and did not start with the new value.*Do not revoke/s)
    }))

  it.effect("continues for as long as instances are replaced, and shows how many are left", () =>
    Effect.gen(function*() {
      const { outcome, stdout, took } = yield* watch((seconds) => left(5 - Math.floor(seconds / 30)))
      assert.deepStrictEqual([outcome, took], ["finished", 150])
      assert.include(stdout, "rotating KEY: 3 instances left")
    }))

  it.effect("fails without progress, and names the function, its node and the remedies", () =>
    Effect.gen(function*() {
      const { outcome, took } = yield* watch(() => left(1))
      assert.strictEqual(took, 40)
      assert.match(outcome, /shop \(on n1\).*`shoal logs shop`.*`shoal secret set KEY` again without --gradual/s)
    }))

  it.effect("allows for a long startup timeout", () =>
    Effect.gen(function*() {
      const { outcome } = yield* watch((seconds) => left(seconds < 120 ? 1 : 0, { startupMs: 120_000 }))
      assert.strictEqual(outcome, "finished")
    }))

  it.effect("does not take a node that answers only at times for progress", () =>
    Effect.gen(function*() {
      const { outcome, took } = yield* watch((seconds) =>
        seconds % 2 === 1 ? left(2) : left(0, { unconfirmed: ["n1"] })
      )
      assert.strictEqual(took, 41)
      assert.include(outcome, "no progress")
    }))

  it.effect("names a node that never responds", () =>
    Effect.gen(function*() {
      assert.match((yield* watch(() => left(0, { unconfirmed: ["n3"] }))).outcome, /n3 did not respond.*shoal forget/s)
    }))

  it.effect("survives a restart of the node", () =>
    Effect.gen(function*() {
      assert.strictEqual((yield* watch((seconds) => seconds < 20 ? refused : left(0))).outcome, "finished")
    }))

  it.effect("reports that the secret was set if the node stays unreachable", () =>
    Effect.gen(function*() {
      assert.match((yield* watch(() => refused)).outcome, /KEY was set, but .*connection refused/)
    }))
})
