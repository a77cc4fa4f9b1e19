import { describe, expect, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"
import { SimCluster } from "./SimCluster.ts"

const ids = ["n1", "n2", "n3", "n4", "n5"]
const job = { name: "work", id: "event", isCustomId: true, reusesId: true, delay: Duration.hours(1) }

describe("a job with the ID of a cancelled one", () => {
  it.each(ids)("replaces every copy, and outlives its owner, if %s accepts it", (via) => {
    const cluster = new SimCluster({ seed: 1 })
    for (const id of ids) cluster.start(id)
    cluster.world.runFor(1000)
    const enqueue = (at: string, element: string) => cluster.run(at, (store) => store.enqueue({ ...job, element }))
    enqueue("n1", "old")
    cluster.run("n2", (store) => store.cancel(job.id))

    expect(enqueue(via, "new")).toMatchObject({ duplicate: false })
    const copies = [...cluster.tables.values()].filter((table) => table.get(job.id) !== undefined)
    expect(copies.map((table) => [table.get(job.id)?.state, table.element(job.id)]))
      .toEqual(Array.from({ length: 3 }, () => ["waiting", `"new"`]))
    for (const id of ids) expect(enqueue(id, "newer")).toMatchObject({ duplicate: true })

    cluster.kill("n1")
    cluster.world.runFor(30_000)
    const found = cluster.run("n5", (store) => store.get(job.id))
    expect(found).toMatchObject(Option.some({ state: "waiting", element: "new" }))
  })
})
