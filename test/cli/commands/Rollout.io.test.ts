import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Rollout from "../../../src/cli/commands/Rollout.ts"
import * as Failure from "../../../src/cli/Failure.ts"
import { Session } from "../../../src/cli/Session.ts"
import { answering } from "../fixtures/Answering.ts"
import * as Sessions from "../fixtures/Sessions.ts"

const none = { former: { calls: 0, errors: 0 }, next: { calls: 0, errors: 0 } }
const growing: Rollout.Rollout = {
  name: "hello",
  from: "b1".repeat(32),
  to: "9e".repeat(32),
  phase: "growing",
  paused: null,
  share: 10,
  shares: [10, 50],
  holdMs: 60_000,
  calls: 100,
  byHand: false,
  since: "2026-01-03T03:04:05.000Z",
  deadline: "2026-01-03T04:04:05.000Z",
  numbers: { former: { calls: 900, errors: 9 }, next: { calls: 30, errors: 0 } },
  verdict: null
}
const returned: Rollout.Rollout = {
  ...growing,
  phase: "over",
  share: 0,
  numbers: none,
  verdict: {
    outcome: "returned",
    reason: "errors",
    at: "2026-01-03T03:10:05.000Z",
    numbers: { former: { calls: 900, errors: 9 }, next: { calls: 100, errors: 20 } }
  }
}

const asked: Array<string> = []
const node = answering(({ body, method, url }) => {
  asked.push(`${method} ${url} ${body.toString()}`.trim())
  return { body: growing }
})

const run = Effect.fnUntraced(function*(flags: Omit<Rollout.Flags, "server" | "json" | "name">, json = false) {
  const { printed, session } = Sessions.make()
  yield* Effect.provideService(Rollout.rollout({ server: node.url, name: "hello", json, ...flags }), Session, session)
  return printed.stdout
})

describe("shoal rollout", () => {
  it.effect("shows traffic, calls and errors for both versions, and the next step", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual((yield* run({ action: undefined })).split("\n"), [
        "hello     9e9e9e9e9e9e receives 10% of traffic",
        "canary    9e9e9e9e9e9e: 0 of 30 calls failed (0.0%)",
        "baseline  b1b1b1b1b1b1: 9 of 900 calls failed (1.0%)",
        "next      advances to 50% after 100 calls if the canary performs as well as the baseline; the deadline is 2026-01-03 04:04:05Z",
        ""
      ])
      assert.deepStrictEqual(JSON.parse(yield* run({ action: "status" }, true)), growing)
    }))

  it.effect("sends valid actions and rejects invalid ones locally", () =>
    Effect.gen(function*() {
      asked.length = 0
      yield* run({ action: "promote", share: "30 %" })
      yield* run({ action: "abort" })
      const path = "/system/functions/hello/rollout"
      assert.deepStrictEqual(asked, [
        `POST ${path} {"action":"promote","share":30}`,
        `POST ${path} {"action":"abort"}`
      ])
      const wrong: ReadonlyArray<readonly [Parameters<typeof run>[0], RegExp]> = [
        [{ action: "undo" }, /unknown action "undo"; expected one of status, promote, pause, resume, abort/],
        [{ action: "abort", share: "3%" }, /--share can only be used with `promote`/],
        [{ action: "promote", share: "much" }, /--share: "much" is not a valid percentage; use a value such as 10%/]
      ]
      for (const [flags, message] of wrong) {
        const error = yield* Effect.flip(run(flags))
        assert.match(Failure.render(error), message)
        assert.strictEqual(Failure.exitCode(error), 2)
      }
      assert.lengthOf(asked, 2)
    }))

  it("shows why a rollout ended, with the deciding counts", () => {
    const text = Rollout.describe(returned, { color: false })
    assert.match(text, /^hello +b1b1b1b1b1b1 receives all traffic because the canary failed significantly more often/)
    assert.match(text, /canary +9e9e9e9e9e9e: 20 of 100 calls failed \(20\.0%\)/)
    const paused = Rollout.describe({ ...growing, phase: "paused", paused: "no-traffic" }, { color: false })
    assert.match(paused, /paused: not enough traffic to evaluate the canary/)
    assert.match(paused, /`shoal rollout hello promote` advances to 50%, `abort` rolls back/)
  })
})

describe("canary flags", () => {
  const steps = (flags: Rollout.StepFlags) => Effect.result(Rollout.parsePlan(flags))
  it.effect("accept common percentage formats", () =>
    Effect.gen(function*() {
      const shares = Effect.fnUntraced(function*(share: string) {
        const read = yield* steps({ share })
        return read._tag === "Success" ? read.success?.shares : read.failure.message
      })
      assert.deepStrictEqual(yield* shares("10%"), [10])
      assert.deepStrictEqual(yield* shares("10"), [10])
      assert.deepStrictEqual(yield* shares(" 0.5 % "), [0.5])
      assert.deepStrictEqual(yield* shares("10%,50%"), [10, 50])
      assert.deepStrictEqual(yield* shares("10%, 50%, 100%"), [10, 50])
      assert.deepStrictEqual(yield* shares("10% 50%"), [10, 50])
      assert.isUndefined(yield* shares("100%"))
      for (const wrong of ["", "0%", "101%", "-5%", "ten", "50%,10%", "1e1"]) {
        assert.match(String(yield* shares(wrong)), /--share: /)
      }
      const all = yield* steps({ share: "5%", hold: "90s", calls: "7", deadline: "2h", byHand: true })
      const expected = { shares: [5], holdMs: 90_000, calls: 7, byHand: true as const, deadlineMs: 7_200_000 }
      assert.deepStrictEqual(all._tag === "Success" ? all.success : all.failure.message, expected)
    }))

  it.effect("require --share, and produce no plan when omitted", () =>
    Effect.gen(function*() {
      assert.deepInclude(yield* steps({ byHand: false }), { _tag: "Success", success: undefined })
      for (const flags of [{ hold: "1m" }, { calls: "5" }, { deadline: "1h" }, { byHand: true }]) {
        assert.match(Failure.render(yield* Effect.flip(Rollout.parsePlan(flags))), /requires --share/)
      }
      assert.match(Failure.render(yield* Effect.flip(Rollout.parsePlan({ share: "5%", calls: "0" }))), /--calls: "0"/)
      assert.match(
        Failure.render(yield* Effect.flip(Rollout.parsePlan({ share: "5%", hold: "soon" }))),
        /--hold: "soon"/
      )
    }))
})
