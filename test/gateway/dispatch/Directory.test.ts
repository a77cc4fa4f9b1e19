import { assert, describe, it } from "@effect/vitest"
import * as Manifest from "../../../src/functions/Manifest.ts"
import type * as Link from "../../../src/functions/protocol/Link.ts"
import * as Directory from "../../../src/gateway/dispatch/Directory.ts"

const manifest = (version: string): Link.Version => ({
  name: Manifest.FunctionName.make("hello"),
  version,
  bundle: "b".repeat(64),
  size: 1,
  limits: Manifest.defaults,
  env: {},
  createdAt: 0
})
const one = manifest("1".repeat(64))
const two = manifest(`${"1".repeat(10)}${"2".repeat(54)}`)
const hello = {
  name: "hello",
  aliases: { live: two.version, canary: one.version, gone: "f".repeat(64) },
  manifests: [one, two]
}
const directory = Directory.make()
Directory.update(directory, { functions: [hello], removed: [] })

describe("Directory", () => {
  it("finds the live version, an alias, a version and an unambiguous prefix of one", () => {
    assert.strictEqual(Directory.resolve(directory, "hello", undefined), two)
    assert.strictEqual(Directory.resolve(directory, "hello", "canary"), one)
    assert.strictEqual(Directory.resolve(directory, "hello", `@${one.version}`), one)
    assert.strictEqual(Directory.resolve(directory, "hello", `@${two.version.slice(0, 12)}`), two)
  })

  it("finds nothing for unknown names, aliases and versions, and for a prefix that is short or of two versions", () => {
    for (const ref of ["beta", "gone", "toString", "@222222", "@111111", "@1"]) {
      assert.isUndefined(Directory.resolve(directory, "hello", ref), ref)
    }
    assert.isUndefined(Directory.resolve(directory, "other", undefined))
    assert.isUndefined(Directory.resolve(Directory.make(), "hello", undefined))
  })

  it("takes in what changes, and forgets the versions that a function no longer has", () => {
    const changing = Directory.make()
    Directory.update(changing, { functions: [hello, { ...hello, name: "other", manifests: [] }], removed: [] })
    assert.deepStrictEqual([...changing.versions.values()], [one, two])
    Directory.update(changing, {
      functions: [{ name: "hello", aliases: { live: one.version }, manifests: [one] }],
      removed: ["other", "never there"]
    })
    assert.strictEqual(Directory.resolve(changing, "hello", undefined), one)
    assert.deepStrictEqual([...changing.versions.values()], [one])
    Directory.update(changing, { functions: [], removed: ["hello"] })
    assert.deepStrictEqual(changing, Directory.make())
  })
})

describe("a release in steps", () => {
  const digest = (letter: string): string => letter.repeat(64)
  const version = (letter: string): Link.Version => ({
    name: Manifest.FunctionName.make("hello"),
    version: digest(letter),
    bundle: digest(letter),
    size: 1,
    limits: Manifest.defaults,
    env: {},
    createdAt: 0
  })
  const [former, next] = [version("a"), version("b")]
  const directory = Directory.make()
  const divide = (share: number, live = "a") => {
    const split = { from: digest("a"), to: digest("b"), share, stage: `s${share}` }
    const aliases = { live: digest(live), rollout: digest("b") }
    const hello = { name: "hello", aliases, manifests: [former, next], split }
    Directory.update(directory, { functions: [hello], removed: [] })
  }
  const isNext = (key?: string): boolean => Directory.choose(directory, "hello", key)?.manifest === next

  it("gives the next version its share of calls without a key, to a call", () => {
    for (const share of [1, 333, 1000, 5000, 9999]) {
      divide(share)
      for (const calls of [1, 7, 100, 12_345]) {
        divide(share)
        const got = Array.from({ length: calls }, () => isNext()).filter(Boolean).length
        assert.isAtMost(Math.abs(got - calls * share / 10_000), 1, `${got} of ${calls} at ${share}`)
      }
    }
  })

  it("keeps each key that has reached the next version there while the share grows", () => {
    const keys = Array.from({ length: 1000 }, (_, i) => `user-${i}`)
    let moved: ReadonlyArray<string> = []
    for (const share of [100, 1000, 2500, 5000, 9000]) {
      divide(share)
      const there = keys.filter(isNext)
      for (const key of moved) assert.include(there, key)
      assert.isAtMost(Math.abs(there.length - share / 10), 60)
      moved = there
    }
  })

  it("counts the calls of both versions apart, and says nothing once another version is live", () => {
    divide(5000)
    assert.sameMembers([isNext(), isNext()], [true, false])
    const counted = new Set([1, 2, 3, 4].map(() => Directory.choose(directory, "hello", undefined)?.counted))
    assert.sameMembers([...counted], ["s5000/former", "s5000/next"])
    divide(5000, "b")
    assert.deepStrictEqual(Directory.choose(directory, "hello", "k"), { manifest: next, counted: undefined })
    assert.isUndefined(Directory.choose(directory, "other", "k"))
  })

  it("leaves calls for a certain version alone", () => {
    divide(9999)
    assert.strictEqual(Directory.resolve(directory, "hello", "live"), former)
    assert.strictEqual(Directory.resolve(directory, "hello", "rollout"), next)
  })
})
