import { describe, expect, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as DomainPattern from "../../../src/platform/domains/DomainPattern.ts"
import * as DomainRecord from "../../../src/platform/domains/DomainRecord.ts"

describe("DomainPattern", () => {
  it.each([
    ["https://Shop.Example.com./", "shop.example.com"],
    ["*.example.com/Api/*", "*.example.com/Api"],
    ["bücher.example", "xn--bcher-kva.example"]
  ])("normalizes %s", (text, domain) => expect(DomainPattern.parse(text)).toEqual(Result.succeed(domain)))

  it.each([
    ["reserved", ["localhost", "localhost.", "127.0.0.1", "0x7f.1", "*.0.0.1", "[::1]"]],
    ["wildcard", ["*", "a.*.test", "a*.test"]],
    ["port", ["a.test:80"]],
    ["host name", ["", "a..test", "a b.test", "me@a.test", `${"a".repeat(64)}.test`]],
    ["path prefix", ["a.test//x", "a.test/../x", "a.test/x?y", `a.test${"/x".repeat(9)}`]]
  ])("rejects invalid input and mentions: %s", (cause, texts) => {
    for (const text of texts) expect(DomainPattern.parse(text)).toEqual(Result.fail(expect.stringContaining(cause)))
  })
})

describe("DomainRecord", () => {
  const { assign, merge } = DomainRecord

  it("keeps the earlier claim after a partition, and never revives a revoked one", () => {
    const [early, late] = [{ function: "z", since: 1 }, { function: "a", since: 2 }]
    const healed = merge(assign("a.test", undefined, late), assign("a.test", undefined, early))
    expect(healed.claims).toEqual([early, late])
    expect(merge(healed, assign("a.test", healed, late)).claims).toEqual([late])
    const removed = assign("a.test", healed)
    expect(merge(healed, removed).claims).toEqual([])
    expect([healed, removed, assign("a.test", removed, late)].reduce(merge).claims).toEqual([late])
  })

  it("converges regardless of the order and repetition of merges", () => {
    for (let seed = 1; seed <= 100; seed++) {
      const random = Prng.make(seed)
      const write = (): DomainRecord.DomainRecord => ({
        domain: "a.test",
        generation: Prng.below(random, 2),
        claims: [{ function: `f${Prng.below(random, 8)}`, since: Prng.below(random, 4) }]
      })
      const side = () => Array.from({ length: 1 + Prng.below(random, 8) }, write).reduce(merge)
      const [a, b, c] = [side(), side(), side()]
      expect(merge(merge(a, b), c), `seed ${seed}`).toEqual(merge(merge(c, b), merge(a, a)))
    }
  })
})
