/** Tests the command against the real admin route, backed by an in-memory upgrade record. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { beforeEach } from "vitest"
import * as Upgrade from "../../../src/cli/commands/Upgrade.ts"
import * as Failure from "../../../src/cli/Failure.ts"
import { Session } from "../../../src/cli/Session.ts"
import * as AdminReleases from "../../../src/platform/admin/UpgradeRoutes.ts"
import * as AdminRouter from "../../../src/platform/api/AdminRouter.ts"
import * as MemoryUpgrades from "../../platform/admin/MemoryUpgrades.ts"
import { answering, type Asked } from "../fixtures/Answering.ts"
import * as KvPair from "../fixtures/KvPair.ts"
import * as Sessions from "../fixtures/Sessions.ts"

let memory = MemoryUpgrades.make()
/** State changes to apply, one before each response. */
let events: Array<() => void> = []
let store: ReturnType<typeof KvPair.responses> = {}

const answer = ({ body, method, url }: Asked) => {
  const asked = { method, path: url, query: "", body, callId: "1" }
  if (asked.path === "/system/release") events.shift()?.()
  return Effect.flatMap(AdminRouter.make(AdminReleases.make(memory.upgrades)), ({ handle }) => handle(asked))
}

const node = answering((asked) =>
  asked.url in store ? { status: 200, body: store[asked.url] } : Effect.runPromise(answer(asked))
)
const missing = { component: "admin", reason: "not-found", callId: "", retryable: false, message: "nothing at" }
const old = answering(() => ({ status: 404, body: missing }))
beforeEach(() => {
  memory = MemoryUpgrades.make()
  events = []
  store = {}
})

const run = (action?: string, more: Partial<Upgrade.Flags> = {}) => {
  const { printed, session } = Sessions.make()
  const flags = { server: node.url, action, version: undefined, follow: false, json: false, ...more }
  return Effect.provideService(Upgrade.upgrade(flags), Session, session).pipe(
    Effect.map(() => printed.stdout),
    Effect.mapError((error) => ({ error, stdout: printed.stdout }))
  )
}

const launch = { id: "0".repeat(16), replaces: "b", name: "b.b", version: "1.3.0", at: MemoryUpgrades.start }

describe("shoal upgrade", () => {
  it.live("shows an available release and how to apply it", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual((yield* run()).split("\n"), [
        "running  1.2.0",
        "source   releases (minor)",
        "found    1.3.0; run `shoal upgrade apply` to install it",
        "upgrade  none yet",
        ""
      ])
    }))

  it.live("shows progress, nodes, calls, the next step and the available commands", () =>
    Effect.gen(function*() {
      yield* run("apply", { version: "1.3.0" })
      const failed = { ...launch, name: "c.b", state: "failed", detail: "x" } as const
      memory.change(() => ({ launches: [{ ...launch, state: "ready" }, failed] }))
      const text = yield* run("status")
      assert.deepStrictEqual(text.split("\n"), [
        "running   1.2.0",
        "source    releases (minor)",
        "upgrade   1.3.0 receives 10% of calls",
        "canary    1.3.0: 0 of 30 calls failed (0.0%)",
        "baseline  1.2.0: 9 of 900 calls failed (1.0%)",
        "next      advance to all nodes after 100 healthy calls; roll back to 1.2.0 at 2026-01-31 13:01:00Z otherwise",
        "          `shoal upgrade promote` upgrades all nodes to 1.3.0",
        "          `shoal upgrade pause` pauses the upgrade at the current traffic split",
        "          `shoal upgrade abort` rolls back to 1.2.0",
        "",
        "NODE  REPLACES  RELEASE  STATE   SINCE                 DETAIL",
        "b.b   b         1.3.0    ready   2026-01-31 12:00:00Z",
        "c.b   b         1.3.0    failed  2026-01-31 12:00:00Z  x",
        "",
        "2026-01-31 12:01:00Z  upgrading from 1.2.0 to 1.3.0",
        ""
      ])
      assert.strictEqual(JSON.parse(yield* run("status", { json: true })).release.to, "1.3.0")
    }))

  it.live("follows only new steps after an action, and lists the options when paused", () =>
    Effect.gen(function*() {
      yield* run("apply")
      const over = () => memory.change(({ release }) => ({ release: { ...release, phase: "over" } }))
      events = [() => {}, () => {}, over]
      assert.deepStrictEqual((yield* run("pause", { follow: true })).split("\n"), [
        "2026-01-31 12:02:00Z  pause requested by an operator",
        "1.3.0 is held at 10% of calls: paused by an operator; next: roll back to 1.2.0 at 2026-01-31 13:01:00Z",
        "  `shoal upgrade resume` resumes the upgrade",
        "  `shoal upgrade promote` upgrades all nodes to 1.3.0",
        "  `shoal upgrade abort` rolls back to 1.2.0",
        "1.3.0 has replaced 1.2.0; next: finalize the upgrade after an hour; until then you can roll back to 1.2.0",
        ""
      ])
    }))

  it.live("ends by naming the node that an embedded store with two holders depends on", () =>
    Effect.gen(function*() {
      yield* run("apply")
      memory.change(({ release }) => ({ release: { ...release, phase: "over" } }))
      store = KvPair.responses("b")
      assert.match(yield* run("status", { follow: true }), /\n.*the key-value store stops if b fails.*\n$/)
      assert.notInclude(yield* run("status", { follow: true, json: true }), "key-value")

      store = KvPair.responses("b", "postgres")
      assert.notInclude(yield* run("status", { follow: true }), "key-value")
    }))

  it.live("follows an upgrade to completion and fails if it is aborted", () =>
    Effect.gen(function*() {
      yield* run("apply")
      const at = MemoryUpgrades.start + 120_000
      const numbers = { former: { calls: 900, errors: 9 }, next: { calls: 100, errors: 20 } }
      const verdict = { outcome: "returned", reason: "errors", at, numbers } as const
      const over = () =>
        memory.change(({ release, steps }) => ({
          release: { ...release, phase: "over", verdict },
          steps: [...steps, { at, text: "1.3.0 was given up" }]
        }))
      events = [() => {}, over]
      const { error, stdout } = yield* Effect.flip(run("status", { follow: true }))
      assert.deepStrictEqual(stdout.split("\n"), [
        "2026-01-31 12:01:00Z  upgrading from 1.2.0 to 1.3.0",
        "the first 1.3.0 nodes are starting; next: advance to all nodes after 100 healthy calls; roll back to " +
        "1.2.0 at 2026-01-31 13:01:00Z otherwise",
        "2026-01-31 12:02:00Z  1.3.0 was given up",
        "1.2.0 is serving; 1.3.0 was rolled back, because its error rate was significantly higher than the previous release's; next: " +
        "1.3.0 will not be retried automatically",
        ""
      ])
      assert.match(Failure.render(error), /1\.3\.0 was rolled back, because .*\n.*`shoal upgrade retry` to try again/)
      assert.strictEqual(Failure.exitCode(error), 1)
    }))

  it.live("reports the node's errors and rejects invalid actions locally", () =>
    Effect.gen(function*() {
      const failure = (action: string, more?: Partial<Upgrade.Flags>) =>
        Effect.map(Effect.flip(run(action, more)), ({ error }) => [Failure.exitCode(error), Failure.render(error)])
      assert.deepStrictEqual(yield* failure("pause"), [
        1,
        "shoal: no upgrade is in progress (admin: no-release, call ID 1)"
      ])
      events = [() => assert.fail("the node was asked")]
      assert.match(String(yield* failure("undo")), /^2,shoal: unknown action "undo"; expected one of status, apply/)
      assert.match(String(yield* failure("abort", { version: "1" })), /^2,shoal: "1": only `apply` takes a version/)
    }))

  it.live("suggests a fix when the node is too old", () =>
    Effect.gen(function*() {
      for (const follow of [false, true]) {
        const { error } = yield* Effect.flip(run("status", { server: old.url, follow }))
        assert.match(Failure.render(error), /is too old for this command.*\n.*`shoal members` shows/)
      }
    }))
})
