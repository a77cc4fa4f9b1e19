/** Tests placement decisions on fixed and seeded clusters. */
import { assert, describe, it } from "@effect/vitest"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Placement from "../../../src/platform/placement/Placement.ts"
import { idleLoad, manifestOf } from "../../runtime/gateway/Fakes.ts"

const cluster = (...nodes: ReadonlyArray<Partial<Placement.Node>>): ReadonlyArray<Placement.Node> =>
  nodes.map((node, i) => ({ ...idleLoad, id: `n${i + 1}`, ...node }))

const deployForty = (nodes: ReadonlyArray<Placement.Node>): ReadonlyArray<number> => {
  const counts = new Map<string, number>()
  for (let i = 0; i < 40; i++) Placement.increment(counts, Placement.choose(nodes, manifestOf("f"), counts)?.id ?? "")
  return nodes.map(({ id }) => counts.get(id) ?? 0)
}

const countsOf = (plan: Placement.Reservations, name: string) => [...plan.nodes.values()].map((_) => _.get(name) ?? 0)

/** Returns the first property that `reserve` violates. */
const check = (reserve: typeof Placement.reserve): string | undefined => {
  for (let seed = 1; seed <= 200; seed++) {
    const random = Prng.make(seed)
    const upTo = (max: number) => 1 + Prng.below(random, max)
    let nodes = cluster(...Array.from({ length: upTo(8) }, () => ({ totalMb: 512 * upTo(12) })))
    const manifests = Array.from(
      { length: upTo(10) },
      (_, i) => manifestOf(`f${i}`, { minInstances: upTo(12), memoryMb: 64 * upTo(4) })
    )
    let previous = ""
    for (let round = 0; round < 12; round++) {
      const plan = reserve(nodes, manifests)
      for (const { limits, name } of manifests) {
        const total = countsOf(plan, name).reduce((a, b) => a + b, plan.missing.get(name) ?? 0)
        if (total !== limits.minInstances) return `seed ${seed}: wrong total`
      }
      for (const { id, totalMb } of nodes) {
        const used = manifests.reduce(
          (sum, { limits, name }) => sum + limits.memoryMb * (plan.nodes.get(id)?.get(name) ?? 0),
          0
        )
        if (used > totalMb / 2) return `seed ${seed}: over budget`
      }
      const current = manifests.map(({ name }) => countsOf(plan, name)).join()
      if (round >= 6 && current !== previous) return `seed ${seed}: still moving`
      previous = current
      nodes = nodes.map((node) => ({ ...node, spareCores: upTo(8), reserved: [...plan.nodes.get(node.id) ?? []] }))
    }
  }
  return undefined
}

describe("Placement", () => {
  it("spreads functions in proportion to the scarcer of CPU and memory", () => {
    assert.deepStrictEqual(deployForty(cluster({}, {}, {}, {})), [10, 10, 10, 10])
    assert.deepStrictEqual(deployForty(cluster({}, { spareCores: 6 })), [10, 30])
    assert.deepStrictEqual(deployForty(cluster({ spareCores: 64, freeMb: 1024 }, { spareCores: 6 })), [10, 30])
    assert.deepStrictEqual(deployForty(cluster({ isFull: true }, { freeMb: 100 }, {})), [0, 0, 40])
  })

  it("reserves distinct nodes before doubling up", () => {
    const plan = Placement.reserve(cluster({}, { spareCores: 64 }, {}), [manifestOf("f", { minInstances: 4 })])
    assert.deepStrictEqual(countsOf(plan, "f"), [1, 2, 1])
  })

  it("reserves a single instance once, on the node that receives its calls", () => {
    const manifest = { ...manifestOf("f", { minInstances: 3 }), options: { singleInstance: true as const } }
    const plan = Placement.reserve(cluster({ spareCores: 64, reserved: [["f", 1]] }, { isOldest: true }, {}), [
      manifest
    ])
    assert.deepStrictEqual(countsOf(plan, "f"), [0, 1, 0])
    assert.isEmpty(plan.missing)
  })

  it("caps an oversized minimum without starving a small one", () => {
    const manifests = [manifestOf("a", { minInstances: 10_000, instances: 256 }), manifestOf("b", { minInstances: 2 })]
    const plan = Placement.reserve(cluster({}, {}), manifests)
    assert.deepStrictEqual(countsOf(plan, "b"), [1, 1])
    assert.deepStrictEqual([...plan.missing], [["a", 10_000 - 2 * 31]])
  })

  it("settles on reservations within budget while the load changes", () => {
    assert.isUndefined(check(Placement.reserve))
  })

  it("catches mutants that ignore existing reservations or memory", () => {
    const mutant = (fields: Partial<Placement.Node>) =>
      check((nodes, manifests) => Placement.reserve(nodes.map((node) => ({ ...node, ...fields })), manifests)) ?? ""
    assert.include(mutant({ reserved: [] }), "still moving")
    assert.include(mutant({ totalMb: Infinity }), "over budget")
  })
})
