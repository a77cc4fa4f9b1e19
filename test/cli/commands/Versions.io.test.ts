import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as KnownNames from "../../../src/cli/client/KnownNames.ts"
import * as Remove from "../../../src/cli/commands/Remove.ts"
import * as Versions from "../../../src/cli/commands/Versions.ts"
import * as Failure from "../../../src/cli/Failure.ts"
import { Session } from "../../../src/cli/Session.ts"
import { answering } from "../fixtures/Answering.ts"
import * as Sessions from "../fixtures/Sessions.ts"

const [blue, green] = ["b1".repeat(32), "9e".repeat(32)]
const described = {
  name: "hello",
  aliases: { live: green, stable: blue, rollout: blue },
  versions: [
    { version: blue, createdAt: "2026-01-02T03:04:05.000Z", warm: [] },
    { version: green, createdAt: "2026-01-03T03:04:05.000Z", warm: ["n2", "n1"] }
  ],
  previous: blue
}
const missing = (component: string, message: string) => ({ component, reason: "not-found", retryable: false, message })

let phase = "over"
let names: ReadonlyArray<string> = []

/** A fake node that behaves like an older release for the function `old`. */
const node = answering(({ body, method, url: target }) => {
  const url = target.replace("?stream=true", "") // like a node that does not stream its progress
  if (url === "/system/functions/hello" && method === "GET") return { body: described }
  if (url === "/system/functions/hello/rollout") return { body: { from: green, to: blue, share: 10, phase } }
  if (url === "/system/functions/old/rollback") return { status: 404, body: missing("admin", "nothing at /system") }
  if (url === "/system/functions/hello/versions/b1b1b1" && method === "DELETE") {
    return { body: { name: "hello", version: blue, removed: true, unconfirmed: ["n3"] } }
  }
  if (url.startsWith("/system/functions?")) return { body: names.map((name) => ({ name })) }
  if (url !== "/system/functions/hello/rollback") return { status: 404, body: missing("catalog", "no function x") }
  const { version } = JSON.parse(body.toString() || "{}")
  const unconfirmed = version === "b1" ? ["n3"] : []
  return { body: { name: "hello", version: version ?? blue, former: green, unconfirmed } }
})

const run = Effect.fnUntraced(function*<E>(
  command: (flags: { readonly server: string; readonly json: boolean }) => Effect.Effect<void, E, Session>,
  json = false
) {
  const { printed, session } = Sessions.make()
  yield* Effect.provideService(command({ server: node.url, json }), Session, session)
  return printed
})
const rollback = (name: string, to?: string) => (flags: { readonly server: string; readonly json: boolean }) =>
  Versions.rollback({ ...flags, name, to })

describe("shoal remove NAME@VERSION", () => {
  it.live("erases the version and names the nodes that still have it", () =>
    Effect.gen(function*() {
      const printed = JSON.stringify(
        yield* run((flags) => Remove.remove({ ...flags, names: ["hello@b1b1b1"], cancelJobs: false, yes: false }))
      )
      assert.include(printed, "erased hello@b1b1b1")
      assert.include(printed, "n3 did not respond")
    }))

  it.live("never takes a malformed version for the whole function", () =>
    Effect.forEach(["hello@", "hello@b1", "hello@../..", "hello@b1b1b1@", "@b1b1b1"], (name) =>
      Effect.map(
        Effect.flip(run((flags) => Remove.remove({ ...flags, names: [name], cancelJobs: false, yes: false }))),
        (error) => assert.instanceOf(error, Failure.UsageError)
      )))
})

describe("shoal versions", () => {
  it.effect("lists versions newest first, with their aliases and the rollback target", () =>
    Effect.gen(function*() {
      const { stdout } = yield* run((flags) => Versions.versions({ ...flags, name: "hello" }))
      assert.deepStrictEqual(stdout.split("\n"), [
        "VERSION       DEPLOYED              IN USE  WARM ON",
        "9e9e9e9e9e9e  2026-01-03 03:04:05Z  live    n1, n2",
        "b1b1b1b1b1b1  2026-01-02 03:04:05Z  stable  nowhere",
        "`shoal rollback hello` rolls back to b1b1b1b1b1b1",
        ""
      ])
      phase = "growing"
      const growing = yield* run((flags) => Versions.versions({ ...flags, name: "hello" }))
      assert.match(growing.stdout, /^b1b1b1b1b1b1 .*  stable, 10% of traffic  nowhere$/m)
      const json = yield* run((flags) => Versions.versions({ ...flags, name: "hello" }), true)
      assert.deepStrictEqual(JSON.parse(json.stdout), described)
    }))

  it.effect("validates the function name before contacting a node", () =>
    Effect.gen(function*() {
      for (const name of ["", "Hello", "a/b", "../x"]) {
        const error = yield* Effect.flip(run((flags) => Versions.versions({ ...flags, name })))
        assert.match(Failure.render(error), /is not a valid function name/)
      }
    }))
})

describe("shoal rollback", () => {
  it.effect("reports the restored and replaced versions", () =>
    Effect.gen(function*() {
      assert.strictEqual(
        (yield* run(rollback("hello"))).stdout,
        "rolled back hello to b1b1b1b1b1b1 from 9e9e9e9e9e9e\n"
      )
      assert.strictEqual((yield* run(rollback("hello", green))).stdout, "hello is already serving 9e9e9e9e9e9e\n")
      const { stdout } = yield* run(rollback("hello"), true)
      assert.deepInclude(JSON.parse(stdout), { version: blue, former: green })
    }))

  it.effect("accepts NAME@VERSION and lists nodes that did not confirm", () =>
    Effect.gen(function*() {
      const { stderr, stdout } = yield* run(rollback("hello@b1"))
      assert.match(stdout, /rolled back hello to b1 from/)
      assert.match(stderr, /n3 did not confirm the rollback in time/)
    }))

  it.effect("distinguishes an outdated node from an unknown function", () =>
    Effect.gen(function*() {
      const old = Failure.render(yield* Effect.flip(run(rollback("old"))))
      assert.match(old, /is too old for this command.*\n.*choose a newer node with --server URL/)
      const unknown = yield* Effect.flip(run(rollback("other")))
      assert.match(Failure.render(unknown), /no function x/)
      const explained = () => run((flags) => Effect.flatMap(KnownNames.explain(unknown, flags), Effect.fail))
      assert.match(Failure.render(yield* Effect.flip(explained())), /no function x.*\n.*Nothing is deployed yet/)
      names = ["api", "hello"]
      assert.match(Failure.render(yield* Effect.flip(explained())), /no function x.*\n.*Deployed: api, hello\./)
    }))
})
