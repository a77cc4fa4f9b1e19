import { describe, expect, it } from "@effect/vitest"
import * as Commits from "../../../src/sdk/kv/Commits.ts"
import { KvError } from "../../../src/sdk/kv/KvError.ts"

const now = 1e12
const decode = (body: unknown) => Commits.decode("n", Buffer.from(JSON.stringify(body)), now)

/** Returns whole numbers below a bound. */
const makeRandom = (seed: number) => (bound: number): number => {
  seed = Math.imul(seed, 1_664_525) + 1_013_904_223 >>> 0
  return Math.floor(seed / 2 ** 32 * bound)
}

const generate = (random: ReturnType<typeof makeRandom>) => {
  const pick = <A>(...choices: ReadonlyArray<A>): A => choices[random(choices.length)] as A
  const key = () => pick("a", "\0", "é/😀", `"metadata"`, "__proto__")
  const lifetime = () => pick({}, { expirationTtl: (1 + random(9999)) / 1000 }, { expiration: 4e9 + random(99) })
  const base64 = () => Buffer.from(Array.from({ length: random(9) }, () => random(256))).toString("base64")
  const write = () =>
    pick<object>(
      { op: "delete", key: key() },
      { op: "increment", key: key(), by: random(99) - 50, ...lifetime() },
      { op: "put", key: key(), value: key(), keepTtl: pick(true, false), ...lifetime() },
      { op: "put", key: key(), base64: base64(), metadata: pick<unknown>(0, false, "", [1], { a: key() }) }
    )
  return {
    checks: Array.from({ length: random(4) }, () => ({ key: key(), version: pick(null, "1.a") })),
    writes: Array.from({ length: random(5) }, write)
  }
}

describe("a commit's JSON", () => {
  it("means the same after a round trip", () => {
    for (let seed = 1; seed <= 500; seed++) {
      const commit = decode(generate(makeRandom(seed)))
      expect(Commits.decode("n", Commits.encode(commit), now), `seed ${seed}`).toEqual(commit)
    }
  })

  it("is decoded, or rejected with a KvError, after any damage", () => {
    const pieces = ["null", "[]", "{}", "-1", "1e999", `""`, "true", `"op"`, ",", "\\ud800"]
    let rejected = 0
    for (let seed = 1; seed <= 3000; seed++) {
      const random = makeRandom(seed)
      const tokens = JSON.stringify(generate(random)).match(/"(?:\\.|[^"])*"|[\w.-]+|./gsu) ?? []
      tokens.splice(random(tokens.length), 1, pieces[random(pieces.length)] ?? "")
      try {
        Commits.decode("n", Buffer.from(tokens.join("")), now)
      } catch (error) {
        expect(error, `seed ${seed}`).toBeInstanceOf(KvError)
        rejected++
      }
    }
    expect(rejected).toBeGreaterThan(2000)
  })

  it.each<[unknown, RegExp]>([
    [{ check: [] }, /fields can be checks/],
    [{ checks: [{ key: "a" }] }, /needs a "version"/],
    [{ writes: [{ op: "put", key: "a", value: "", ttl: 1 }] }, /expirationTtl/],
    [{ writes: [{ op: "put", key: "a", value: 1 }] }, /as text/],
    [{ writes: [{ op: "put", key: "a", base64: "%" }] }, /base64/],
    [{ writes: [{ op: "touch", key: "a" }] }, /"op"/],
    [{ claim: { id: "a", ms: 1001 } }, /up to 1000/]
  ])("names the mistake in %j", (body, message) => expect(() => decode(body)).toThrow(message))

  it("takes the ETag of a missing key as null", () => {
    expect(decode({ checks: [{ key: "a", version: `"none"` }] }).checks).toEqual([{ key: "a", version: null }])
  })

  it("takes an ETag as a version, and keeps every digit of metadata", () => {
    const text = String.raw`{"checks":[{"key":"a","version":"\"1.a\""}],
      "writes":[{"op":"put","key":"a","value":"","metadata":12345678901234567890}]}`
    expect(Commits.decode("n", Buffer.from(text), now))
      .toMatchObject({ checks: [{ version: "1.a" }], writes: [{ metadata: "12345678901234567890" }] })
  })
})
