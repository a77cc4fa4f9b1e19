import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as fs from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { afterAll } from "vitest"
import * as DeployBundle from "../../../src/cli/deploy/DeployBundle.ts"
import * as DevFunctions from "../../../src/cli/dev/DevFunctions.ts"
import type * as DevView from "../../../src/cli/dev/DevView.ts"
import { CommandError } from "../../../src/cli/Failure.ts"
import { type BundlerModule, Session } from "../../../src/cli/Session.ts"
import * as FakeBundler from "../fixtures/FakeBundler.ts"
import * as Sessions from "../fixtures/Sessions.ts"

const folder = fs.mkdtempSync(join(tmpdir(), "shoal-dev-functions-"))
afterAll(() => fs.rmSync(folder, { recursive: true, force: true }))

/** Watches a file and deploys it to a fake cluster, where its contents determine the outcome. */
const follow = Effect.fnUntraced(
  function*(name: string, text: string, bundler: BundlerModule = FakeBundler, beforeWatching = () => {}) {
    const path = join(folder, `${name}.ts`)
    const save = (next: string) => Effect.sync(() => fs.writeFileSync(path, next))
    yield* save(text)
    const deploys = yield* Queue.unbounded<string>()
    const events = yield* Queue.unbounded<DevView.Event>()
    const around: DevFunctions.Dependencies = {
      packageFiles: new Map(),
      show: (event) => event.event === "saved" ? Effect.void : Queue.offer(events, event),
      deploy: Effect.fnUntraced(function*({ code, assets }) {
        const deployed = Buffer.from(assets?.index ?? code).toString()
        yield* Queue.offer(deploys, deployed)
        if (deployed.startsWith("hangs")) return yield* Effect.never
        if (deployed.startsWith("throws")) return yield* new CommandError({ message: `${name} does not start` })
        return { name, version: deployed, started: { node: "n1", tookMs: 5 } }
      })
    }
    const session = Session.of({ ...Sessions.make().session, loadBundler: Effect.succeed(bundler) })
    const bundle = yield* Effect.provideService(DeployBundle.make(path), Session, session)
    const running = yield* Effect.provideService(DevFunctions.start(around, { path, bundle }), Session, session)
    yield* Effect.all([Queue.takeAll(deploys), Queue.takeAll(events)])
    beforeWatching()
    yield* Effect.forkScoped(Effect.provideService(DevFunctions.follow(around, running), Session, session))
    const next = Effect.map(
      Queue.take(events),
      (event) => event.event === "deployed" ? event.version : event.event === "broken" ? event.message : event.event
    )
    return { save, next, deploys }
  }
)

describe("a function in shoal dev", () => {
  it.live("is redeployed on save only if it changed", () =>
    Effect.gen(function*() {
      const { deploys, next, save } = yield* follow("saved", "one")
      yield* save("two")
      assert.strictEqual(yield* next, "two")
      yield* save("two")
      yield* save("three")
      assert.strictEqual(yield* next, "three")
      assert.deepStrictEqual(yield* Queue.takeAll(deploys), ["two", "three"])
    }).pipe(Effect.scoped))

  it.live("is redeployed if its local variables change before it is watched", () =>
    Effect.gen(function*() {
      const { next } = yield* follow(
        "early",
        "one",
        FakeBundler,
        () => fs.writeFileSync(join(folder, ".env.local"), "A=1")
      )
      assert.strictEqual(yield* next, "one")
    }).pipe(Effect.scoped))

  it.live("is reported as broken if it fails to compile or start, and as live once fixed", () =>
    Effect.gen(function*() {
      const { deploys, next, save } = yield* follow("mended", "good")
      yield* save("throws")
      assert.match(yield* next, /does not start/)
      yield* save("SYNTAX ERROR")
      assert.match(yield* next, /mended\.ts:1:1 unexpected token/)
      yield* save("good")
      assert.strictEqual(yield* next, "good")
      assert.deepStrictEqual(yield* Queue.takeAll(deploys), ["throws", "good"])
    }).pipe(Effect.scoped))

  it.live("is reported as broken even if each build writes a file", () =>
    Effect.gen(function*() {
      const { next, save } = yield* follow("built", "good", {
        ...FakeBundler,
        bundle: (path) =>
          Effect.tapError(FakeBundler.bundle(path), () => Effect.sync(() => fs.appendFileSync(path, " ")))
      })
      yield* save("SYNTAX ERROR")
      assert.match(yield* next, /unexpected token/)
    }).pipe(Effect.scoped))

  it.live("is retried only when saved again", () =>
    Effect.gen(function*() {
      const { deploys, next, save } = yield* follow("again", "good")
      yield* save("throws")
      assert.match(yield* next, /does not start/)
      yield* save("throws")
      assert.match(yield* next, /does not start/)
      yield* save("good")
      assert.strictEqual(yield* next, "good")
      assert.deepStrictEqual(yield* Queue.takeAll(deploys), ["throws", "throws", "good"])
    }).pipe(Effect.scoped))

  it.live("is redeployed when an asset changes", () =>
    Effect.gen(function*() {
      const code = new Uint8Array(1)
      const { next, save } = yield* follow("files", "one", {
        ...FakeBundler,
        bundle: (path) =>
          Effect.map(FakeBundler.bundle(path), ({ code: index }) => ({
            code,
            assets: {
              index,
              parts: new Map(),
              files: 2,
              bytes: 2,
              sizes: new Map(),
              recipe: { source: "", entry: "", files: [] },
              listing: []
            }
          }))
      })
      yield* save("two")
      assert.strictEqual(yield* next, "two")
    }).pipe(Effect.scoped))

  it.live("abandons a hanging deploy on the next save", () =>
    Effect.gen(function*() {
      const { deploys, next, save } = yield* follow("hanging", "one")
      yield* save("hangs")
      assert.strictEqual(yield* Queue.take(deploys), "hangs")
      yield* save("works")
      assert.strictEqual(yield* next, "works")
    }).pipe(Effect.scoped))

  it.live("recovers when its deleted file is restored", () =>
    Effect.gen(function*() {
      const { next, save } = yield* follow("returning", "one")
      fs.rmSync(join(folder, "returning.ts"))
      assert.match(yield* next, /ENOENT/)
      yield* save("one")
      assert.strictEqual(yield* next, "one")
    }).pipe(Effect.scoped))
})
