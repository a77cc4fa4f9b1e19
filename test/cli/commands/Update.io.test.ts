import { assert, beforeEach, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Update from "../../../src/cli/commands/Update.ts"
import * as Failure from "../../../src/cli/Failure.ts"
import { Session } from "../../../src/cli/Session.ts"
import * as Manifest from "../../../src/contract/Manifest.ts"
import { answering } from "../fixtures/Answering.ts"
import * as Sessions from "../fixtures/Sessions.ts"

const [before, after] = ["a".repeat(64), "b".repeat(64)]
const fresh = () => ({ running: 0, peak: 0, isBusy: true, sent: new Map<string, object>() })
let state = fresh()
beforeEach(() => void (state = fresh()))

const refuse = (status: number, reason: string) => ({
  status,
  body: { component: "admin", reason, retryable: status === 503, message: `refused as ${reason}` }
})

/** Only functions whose names start with `member` are in a group. */
const node = answering(async ({ body, method, url }) => {
  const name = url.split("/")[3] ?? ""
  const options = name.startsWith("member") ? { group: "main" } : {}
  if (method === "GET") return { body: { version: before, limits: Manifest.defaults, options } }
  if (name.startsWith("app")) return refuse(400, "unshareable")
  if (name === "busy" && state.isBusy) {
    state.isBusy = false
    return refuse(503, "no-capacity")
  }
  state.peak = Math.max(state.peak, ++state.running)
  await new Promise((resolve) => setTimeout(resolve, 5))
  state.running--
  const payload = JSON.parse(body.toString())
  state.sent.set(name, payload)
  return { body: { name, version: (payload.options ?? payload.reset) ? after : before, warnings: ["take care"] } }
})

const run = async (names: ReadonlyArray<string>, flags: Partial<Update.Flags>) => {
  const { printed, session } = Sessions.make()
  const all = { names, server: node.url, json: false, env: [], envFile: [], unset: [], reset: [], ...flags }
  const error = await Update.update(all).pipe(
    Effect.match({ onSuccess: () => undefined, onFailure: (error) => error }),
    Effect.provideService(Session, session),
    Effect.runPromise
  )
  return { ...printed, message: error?.message, code: error === undefined ? 0 : Failure.exitCode(error) }
}

describe("shoal update", () => {
  it("prints one object or one line for one function", async () => {
    assert.strictEqual((await run(["shop"], { group: "main" })).stdout, "updated shop (bbbbbbbbbbbb)\n")
    assert.strictEqual(JSON.parse((await run(["shop"], { group: "main", json: true })).stdout).version, after)
  })

  it("updates many functions a few at a time, and names those that failed", async () => {
    const names = Array.from({ length: 100 }, (_, i) => `f${i}`)
    const { code, stderr, stdout } = await run(["app1", "busy", ...names, "app2", "f0"], { group: "main" })
    assert.deepStrictEqual([code, state.sent.size], [1, 101])
    assert.isAtMost(state.peak, 4)
    assert.match(stdout, /\[103\/103\] .*\n101 updated, 0 unchanged, 2 failed\n$/)
    assert.match(stderr, /refused as unshareable.*\n +not updated: app1 app2\n/)
    assert.lengthOf(stderr.match(/take care/g) ?? [], 1)
  })

  it("lists the results in argument order with --json", async () => {
    const { code, stdout } = await run(["shop", "app", "blog"], { group: "main", json: true })
    const results: Array<{ name: string; reason?: string }> = JSON.parse(stdout)
    assert.deepStrictEqual(
      [code, results.map(({ name, reason = "ok" }) => `${name} ${reason}`)],
      [1, ["shop ok", "app unshareable", "blog ok"]]
    )
  })

  it("skips the reset of a setting that one of several functions lacks, unless it is misspelled", async () => {
    const { code, stdout } = await run(["member", "shop"], { reset: ["group"] })
    assert.deepStrictEqual([code, stdout.split("\n").at(-2)], [0, "1 updated, 1 unchanged, 0 failed"])
    await run(["member", "shop"], { reset: ["gruop", "memoryMb"] })
    assert.deepInclude(state.sent.get("shop"), { reset: ["gruop"] })
  })

  it("changes nothing after a usage error", async () => {
    for (const flags of [{}, { group: "Main" }, { health: "x" }, { domain: ["shop.test"] }]) {
      assert.strictEqual((await run(["shop", "blog"], flags)).code, 2)
    }
    assert.strictEqual((await run(["shop", "../x"], { group: "main" })).code, 2)
    assert.strictEqual(state.sent.size, 0)
  })
})
