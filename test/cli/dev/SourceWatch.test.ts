import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as fs from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { afterAll } from "vitest"
import * as SourceWatch from "../../../src/cli/dev/SourceWatch.ts"

const root = fs.mkdtempSync(join(tmpdir(), "shoal-watch-"))
afterAll(() => fs.rmSync(root, { recursive: true, force: true }))

let folders = 0
const folderOf = (files: Readonly<Record<string, string>>): string => {
  const folder = join(root, String(++folders))
  for (const [name, text] of Object.entries(files)) {
    fs.mkdirSync(join(folder, name, ".."), { recursive: true })
    fs.writeFileSync(join(folder, name), text)
  }
  return folder
}

/** Advances the clock while letting disk I/O complete. */
const pass = Effect.fnUntraced(function*(steps: number) {
  for (let step = 0; step < steps; step++) {
    yield* TestClock.adjust("20 millis")
    yield* Effect.promise(() => fs.promises.stat(root))
  }
})

/** Advances the clock until the watcher fires. A scan can outlast any number of steps, and sleeps afterward. */
const passUntilDone = Effect.fnUntraced(function*(changed: Fiber.Fiber<void>) {
  while (changed.pollUnsafe() === undefined) yield* pass(1)
  yield* Fiber.join(changed)
})

/** Checks that the watcher fires after a change, and not before. */
const notices = Effect.fnUntraced(
  function*(files: ReadonlyArray<string>, change: () => void) {
    const watch = yield* SourceWatch.make(new Map())
    yield* watch.follow(files)
    const changed = yield* Effect.forkChild(watch.changed)
    yield* pass(50)
    assert.isUndefined(changed.pollUnsafe(), "before the change")
    yield* Effect.sync(change)
    yield* passUntilDone(changed)
    const again = yield* Effect.forkChild(watch.changed)
    yield* pass(50)
    assert.isUndefined(again.pollUnsafe(), "after the change")
  },
  Effect.scoped
)

describe("SourceWatch", () => {
  const ways: ReadonlyArray<readonly [string, (file: string, folder: string) => void]> = [
    ["written in place", (file) => fs.writeFileSync(file, "new")],
    ["replaced by another", (file) => {
      fs.writeFileSync(`${file}~`, "new")
      fs.renameSync(`${file}~`, file)
    }],
    ["moved away and written anew", (file) => {
      fs.renameSync(file, `${file}~`)
      fs.writeFileSync(file, "new")
      fs.rmSync(`${file}~`)
    }],
    ["put back with its old time", (file) => {
      const { atime, mtime } = fs.statSync(file)
      fs.writeFileSync(file, "bbb")
      fs.utimesSync(file, atime, mtime)
    }],
    ["deleted", (file) => fs.rmSync(file)],
    ["deleted with its folder and brought back", (file, folder) => {
      fs.rmSync(folder, { recursive: true })
      fs.mkdirSync(folder)
      fs.writeFileSync(file, "aaa")
    }]
  ]
  for (const [way, change] of ways) {
    it.effect(`notices a file that is ${way}`, () => {
      const folder = folderOf({ "a.ts": "aaa" })
      return notices([join(folder, "a.ts")], () => change(join(folder, "a.ts"), folder))
    })
  }

  it.effect("detects a retargeted symlink and a change to its target", () =>
    Effect.gen(function*() {
      const folder = folderOf({ "one/a.ts": "a", "two/a.ts": "a" })
      const link = join(folder, "current")
      fs.symlinkSync("one", link)
      yield* notices([join(link, "a.ts")], () => fs.writeFileSync(join(folder, "one/a.ts"), "new"))
      yield* notices([join(link, "a.ts")], () => {
        fs.rmSync(link)
        fs.symlinkSync("two", link)
      })
    }))

  it.effect("detects a change among hundreds of files, and inside node_modules", () =>
    Effect.gen(function*() {
      const names = Array.from({ length: 400 }, (_, at) => `lib/${at % 20}/${at}.ts`)
      const dependency = "node_modules/dep/index.js"
      const folder = folderOf(Object.fromEntries([...names, dependency].map((name) => [name, "a"])))
      const files = [...names, dependency].map((name) => join(folder, name))
      yield* notices(files, () => fs.writeFileSync(join(folder, "lib/7/307.ts"), "new"))
      yield* notices(files, () => fs.writeFileSync(join(folder, dependency), "new"))
    }))

  it.effect("reports a change in a package to every watcher that shares it", () =>
    Effect.gen(function*() {
      const file = join(folderOf({ "node_modules/dep/index.js": "a" }), "node_modules/dep/index.js")
      const packages: SourceWatch.PackageFiles = new Map()
      const start = Effect.gen(function*() {
        const watch = yield* SourceWatch.make(packages)
        yield* watch.follow([file])
        return yield* Effect.forkScoped(watch.changed)
      })
      const changes = yield* Effect.replicateEffect(Effect.tap(start, pass(3)), 3)
      fs.writeFileSync(file, "new")
      yield* Effect.forEach(changes, passUntilDone)
    }).pipe(Effect.scoped))

  it.effect("waits for a file that is emptied before it is written", () =>
    Effect.gen(function*() {
      const folder = folderOf({ "a.ts": "a", "empty.ts": "" })
      const watch = yield* SourceWatch.make(new Map())
      yield* watch.follow([join(folder, "a.ts"), join(folder, "empty.ts")])
      const changed = yield* Effect.forkChild(watch.changed)
      fs.writeFileSync(join(folder, "a.ts"), "")
      yield* pass(10)
      assert.isUndefined(changed.pollUnsafe())
      fs.writeFileSync(join(folder, "a.ts"), "new")
      yield* passUntilDone(changed)
    }).pipe(Effect.scoped))

  it.effect("reports when the set of watched files changes", () =>
    Effect.gen(function*() {
      const folder = folderOf({ "a.ts": "a", "b.ts": "b" })
      const watch = yield* SourceWatch.make(new Map())
      assert.isTrue(yield* watch.follow([join(folder, "a.ts")]))
      assert.isFalse(yield* watch.follow([join(folder, "a.ts")]))
      assert.isTrue(yield* watch.follow([join(folder, "a.ts"), join(folder, "b.ts")]))
    }).pipe(Effect.scoped))
})
