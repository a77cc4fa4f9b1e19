import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as MembersFile from "../../../src/library/hooks/MembersFile.ts"
import * as Member from "../../../src/library/swim/Member.ts"

const folder = Effect.acquireRelease(
  Effect.sync(() => Fs.mkdtempSync(Path.join(Os.tmpdir(), "members-"))),
  (path) => Effect.sync(() => Fs.rmSync(path, { recursive: true, force: true }))
)

/** A fake membership that emits one snapshot with one member. */
const membership = (id: string): Parameters<typeof MembersFile.keep>[0] => {
  const members: ReadonlyArray<Member.Member> = [{
    id: Member.id(id),
    bootId: 1,
    address: { host: "10.0.0.1", port: 7946 },
    status: "alive",
    incarnation: 0,
    startedAt: 1,
    meta: new Uint8Array(0)
  }]
  const snapshot = { _tag: "Snapshot", members, items: [] } as const
  return { members: Effect.succeed(members), changes: Stream.concat(Stream.succeed(snapshot), Stream.never) }
}

const idsIn = (file: string): ReadonlyArray<string> =>
  (JSON.parse(Fs.readFileSync(file, "utf8")) as ReadonlyArray<{ readonly id: string }>).map(({ id }) => id)

describe("The members file", () => {
  it.effect("is retried after a failed write, even if membership has not changed", () =>
    Effect.gen(function*() {
      const file = Path.join(yield* folder, "later", "members.json")
      const keeping = yield* Effect.forkChild(MembersFile.keep(membership("a"), file))
      yield* TestClock.adjust("1 minute")
      Fs.mkdirSync(Path.dirname(file))
      while (!Fs.existsSync(file)) {
        yield* TestClock.adjust("1 second")
        yield* Effect.promise(() => new Promise((done) => setImmediate(done)))
      }
      assert.deepStrictEqual(idsIn(file), ["a"])
      yield* Fiber.interrupt(keeping)
    }))

  it.effect("follows symlinks and keeps its mode and group", () =>
    Effect.gen(function*() {
      const root = yield* folder
      const [file, link, dangling] = ["real.json", "link.json", "new.json"].map((name) => Path.join(root, name))
      if (file === undefined || link === undefined || dangling === undefined) throw new Error("three names")
      Fs.writeFileSync(file, "")
      Fs.chmodSync(file, 0o640)
      const isRoot = process.getuid?.() === 0
      if (isRoot) Fs.chownSync(file, 0, 12_345)
      Fs.symlinkSync("real.json", link)
      yield* MembersFile.write(membership("a"), link)
      assert.deepStrictEqual(idsIn(file), ["a"])
      assert.isTrue(Fs.lstatSync(link).isSymbolicLink())
      assert.strictEqual(Fs.statSync(file).mode & 0o777, 0o640)
      if (isRoot) assert.strictEqual(Fs.statSync(file).gid, 12_345)
      Fs.rmSync(file)
      Fs.symlinkSync("fresh.json", dangling)
      yield* MembersFile.write(membership("b"), dangling)
      assert.deepStrictEqual(idsIn(Path.join(root, "fresh.json")), ["b"])
      assert.deepStrictEqual(Fs.readdirSync(root).filter((name) => name.endsWith(".tmp")), [])
    }))
})
