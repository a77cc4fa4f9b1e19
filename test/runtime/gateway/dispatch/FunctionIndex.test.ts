import { assert, describe, it } from "@effect/vitest"
import * as Manifest from "../../../../src/contract/Manifest.ts"
import type * as Link from "../../../../src/contract/protocol/Link.ts"
import * as FunctionIndex from "../../../../src/runtime/gateway/dispatch/FunctionIndex.ts"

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
const functions = FunctionIndex.make()
FunctionIndex.update(functions, { functions: [hello], removed: [] })

describe("FunctionIndex", () => {
  it("finds the live version, an alias, a version and an unambiguous prefix of one", () => {
    assert.strictEqual(FunctionIndex.resolve(functions, "hello", undefined), two)
    assert.strictEqual(FunctionIndex.resolve(functions, "hello", "canary"), one)
    assert.strictEqual(FunctionIndex.resolve(functions, "hello", `@${one.version}`), one)
    assert.strictEqual(FunctionIndex.resolve(functions, "hello", `@${two.version.slice(0, 12)}`), two)
  })

  it("finds nothing for unknown references or short or ambiguous prefixes", () => {
    for (const ref of ["beta", "gone", "toString", "@222222", "@111111", "@1"]) {
      assert.isUndefined(FunctionIndex.resolve(functions, "hello", ref), ref)
    }
    assert.isUndefined(FunctionIndex.resolve(functions, "other", undefined))
    assert.isUndefined(FunctionIndex.resolve(FunctionIndex.make(), "hello", undefined))
  })

  it("applies updates and drops removed versions", () => {
    const changing = FunctionIndex.make()
    FunctionIndex.update(changing, { functions: [hello, { ...hello, name: "other", manifests: [] }], removed: [] })
    assert.deepStrictEqual([...changing.versions.values()], [one, two])
    FunctionIndex.update(changing, {
      functions: [{ name: "hello", aliases: { live: one.version }, manifests: [one] }],
      removed: ["other", "never there"]
    })
    assert.strictEqual(FunctionIndex.resolve(changing, "hello", undefined), one)
    assert.deepStrictEqual([...changing.versions.values()], [one])
    FunctionIndex.update(changing, { functions: [], removed: ["hello"] })
    assert.deepStrictEqual(changing, FunctionIndex.make())
  })
})

describe("a canary rollout", () => {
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
  const functions = FunctionIndex.make()
  const divide = (share: number, live = "a") => {
    const split = { from: digest("a"), to: digest("b"), share, stage: `s${share}` }
    const aliases = { live: digest(live), rollout: digest("b") }
    const hello = { name: "hello", aliases, manifests: [former, next], split }
    FunctionIndex.update(functions, { functions: [hello], removed: [] })
  }
  const isNext = (key?: string): boolean => FunctionIndex.choose(functions, "hello", key)?.manifest === next

  it("gives the canary an exact share of unkeyed calls", () => {
    for (const share of [1, 333, 1000, 5000, 9999]) {
      divide(share)
      for (const calls of [1, 7, 100, 12_345]) {
        divide(share)
        const got = Array.from({ length: calls }, () => isNext()).filter(Boolean).length
        assert.isAtMost(Math.abs(got - calls * share / 10_000), 1, `${got} of ${calls} at ${share}`)
      }
    }
  })

  it("keeps keys on the canary as its share grows", () => {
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

  it("counts both versions separately until another version goes live", () => {
    divide(5000)
    assert.sameMembers([isNext(), isNext()], [true, false])
    const counted = new Set([1, 2, 3, 4].map(() => FunctionIndex.choose(functions, "hello", undefined)?.counted))
    assert.sameMembers([...counted], ["s5000/former", "s5000/next"])
    divide(5000, "b")
    assert.deepStrictEqual(FunctionIndex.choose(functions, "hello", "k"), { manifest: next, counted: undefined })
    assert.isUndefined(FunctionIndex.choose(functions, "other", "k"))
  })

  it("does not affect calls that specify a version", () => {
    divide(9999)
    assert.strictEqual(FunctionIndex.resolve(functions, "hello", "live"), former)
    assert.strictEqual(FunctionIndex.resolve(functions, "hello", "rollout"), next)
  })
})
