import { assert, describe, it } from "@effect/vitest"
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import * as DiagramLayout from "../../../src/platform/dashboard/DiagramLayout.ts"

type Member = Pick<Schemas.Member, "id" | "role" | "status">

const cluster = (size: number): ReadonlyArray<Member> =>
  Array.from({ length: size }, (_, at) => ({
    id: `n${at}`,
    status: "alive",
    role: at === 3 ? "master" : at % 4 === 0 ? "replica" : "worker"
  }))

describe("DiagramLayout", () => {
  it("puts the master in front and keeps fish in bounds without overlap", () => {
    for (const size of [1, 2, 5, 9, 16, 40]) {
      const fish = DiagramLayout.of(cluster(size))
      assert.lengthOf(fish, size)
      if (size > 3) assert.strictEqual(fish.toSorted((a, b) => b.x - a.x)[0]?.id, "n3")
      for (const one of fish) {
        assert.isTrue(one.x > 0.02 && one.x < 0.98 && one.y > 0.02 && one.y < 0.98, JSON.stringify([size, one]))
        for (const other of fish) {
          const apart = Math.max(Math.abs(one.x - other.x) / one.room, Math.abs(one.y - other.y) / 0.12)
          if (one !== other) assert.isAbove(apart, 0.7, JSON.stringify([size, one, other]))
        }
      }
    }
  })

  it("puts failed members at the bottom and omits those that left", () => {
    const [a, b, c, d] = cluster(4)
    if (a === undefined || b === undefined || c === undefined || d === undefined) throw new Error("there are four")
    const fish = DiagramLayout.of([a, { ...b, status: "dead", role: null }, { ...c, status: "left", role: null }, d])
    assert.deepStrictEqual(fish.map(({ id }) => id), ["n3", "n0", "n1"])
    assert.strictEqual(fish.find(({ id }) => id === "n1")?.y, 0.9)
  })
})
