import { expect, it } from "@effect/vitest"
import * as Prng from "../../../../src/library/swim/Prng.ts"
import * as Patch from "../../../../src/runtime/executor/sql/Patch.ts"
import { pageBytes } from "../../../../src/sdk/sql/Format.ts"

const copyOf = (page: Buffer): Buffer => Buffer.from(new Uint8Array(page).buffer)

const change = (random: Prng.Prng, page: Buffer): Buffer => {
  const next = copyOf(page)
  for (let count = Prng.below(random, 2 ** Prng.below(random, 11)); count > 0; count--) {
    const start = Prng.below(random, pageBytes)
    next.fill(
      Prng.below(random, 256),
      start,
      Math.min(pageBytes, start + 1 + Prng.below(random, 2 ** Prng.below(random, 7)))
    )
  }
  return next
}

it("leads to the last page from the first, and from any page in between", () => {
  for (let seed = 1; seed <= 100; seed++) {
    const random = Prng.make(seed)
    const pages: Array<Buffer> = [Buffer.alloc(pageBytes)]
    while (pages.length < 5) pages.push(change(random, pages.at(-1) ?? expect.unreachable()))
    const patches = pages.slice(1).map((page, at) => Patch.diff(7, pages[at] ?? expect.unreachable(), page))
    expect(Math.max(...patches.map(({ length }) => length)), `seed ${seed}`).toBeLessThanOrEqual(pageBytes + 8)

    const receipts = [["a", `"é"`], ["b", null]] as const
    const segment = Patch.decode(Patch.encode({ receipts }, patches))
    expect(segment.receipts).toEqual(receipts)
    for (const start of pages.map(copyOf)) {
      Patch.apply(segment.patch, (number) => number === 7 ? start : expect.unreachable())
      expect(start.equals(pages.at(-1) ?? expect.unreachable()), `seed ${seed}`).toBe(true)
    }
  }
})

it("ends on any damaged segment, and never writes outside a page", () => {
  const random = Prng.make(1)
  const patch = Patch.diff(0, Buffer.alloc(pageBytes), Buffer.alloc(pageBytes).fill(1, 100, 200).fill(2, 4000))
  const memory = Buffer.alloc(3 * pageBytes)
  let applied = 0
  for (let round = 0; round < 3000; round++) {
    const value = Patch.encode({ receipts: [] }, [patch])
    value[Prng.below(random, 32)] = Prng.below(random, 256)
    try {
      Patch.apply(Patch.decode(value).patch, () => memory.subarray(pageBytes, 2 * pageBytes))
      applied++
    } catch (error) {
      expect(error).toBeInstanceOf(Error)
    }
  }
  expect(applied).toBeGreaterThan(100)
  expect(memory.fill(0, pageBytes, 2 * pageBytes).every((byte) => byte === 0)).toBe(true)
})
