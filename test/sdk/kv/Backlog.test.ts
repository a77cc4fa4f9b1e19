import { expect, it } from "@effect/vitest"
import { Backlog, type Waiting } from "../../../src/sdk/kv/Backlog.ts"
import { mulberry32 } from "../../../src/testing/World.ts"

type Item = Waiting & { readonly id: number }

it("keeps the order of one large burst, but lets a later operation pass it", () => {
  const backlog = new Backlog<Item>()
  for (let id = 0; id < 100; id++) backlog.add({ id, since: 0, units: 1, key: `${id}` })
  const take = () => backlog.take(3, 2000).map(({ id }) => id)
  expect(take()).toEqual([0, 1, 2])
  backlog.add({ id: 100, since: 2000, units: 1, key: "new" })
  backlog.add({ id: 101, since: 2000, units: 1, key: "50" })
  expect(take()).toEqual([100, 3, 4])
})

it("keeps the order of late operations that all fit", () => {
  const backlog = new Backlog<Item>()
  for (const id of [0, 1]) backlog.add({ id, since: 2000 * id, units: 1, key: undefined })
  expect(backlog.take(3, 2000).map(({ id }) => id)).toEqual([0, 1])
})

it.each([1, 2, 3])("sends each operation once, and a key's writes in order (seed %i)", (seed) => {
  const random = mulberry32(seed)
  const backlog = new Backlog<Item>()
  const sent: Array<Item & { readonly waited: number }> = []
  for (let now = 0; now < 5000 || backlog.length > 0; now++) {
    const key = random() < 0.5 ? undefined : `${Math.floor(2000 * random())}`
    if (now < 5000) backlog.add({ id: now, since: now, units: 1 + Math.floor(3 * random()), key })
    if (now % 50 === 0) sent.push(...backlog.take(10, now).map((item) => ({ ...item, waited: now - item.since })))
  }

  expect(sent.map(({ id }) => id).sort((a, b) => a - b)).toEqual([...Array(5000).keys()])
  const writes = [...Map.groupBy(sent.filter(({ key }) => key), ({ key }) => key).values()]
  expect(writes.filter((same) => same.some(({ id }, at) => id < (same[at - 1]?.id ?? 0)))).toEqual([])
  const overloaded = sent.filter(({ since, waited }) => since + waited > 2000 && since + waited < 5000)
  const share = overloaded.filter(({ waited }) => waited < 1000).length / overloaded.length
  expect(share).toSatisfy((value: number) => value > 0.35 && value < 0.55)
})
