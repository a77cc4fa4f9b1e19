import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as JobRecord from "../../../src/platform/jobs/store/JobRecord.ts"
import { JobStore, JobStoreError } from "../../../src/platform/jobs/store/JobStore.ts"
import * as JobTable from "../../../src/platform/jobs/store/JobTable.ts"
import * as Ledger from "../../../src/platform/jobs/store/Ledger.ts"
import * as ProjectWorld from "./ProjectWorld.ts"

/** The project has `cart` and `mail`. They, and the unrelated `bank`, have one job each. */
const make = () => {
  const ledger = new Ledger.Ledger(JobTable.makeMemory(), { ...Ledger.defaultLimits, self: "a" })
  const groups = [`["a"]`]
  const network = { isDown: false, isSplit: false }
  const world = ProjectWorld.make({
    jobs: Layer.mock(JobStore)({
      kind: "embedded",
      isPartial: Effect.sync(() => network.isSplit),
      counts: () =>
        network.isDown
          ? Effect.fail(new JobStoreError({ reason: "Unavailable", message: "the store is down" }))
          : Effect.succeed(ledger.counts(groups)),
      list: (filter) => Effect.sync(() => ledger.list({ filter, groups }).map(JobRecord.toJob)),
      cancel: (id) =>
        Effect.sync(() =>
          Option.map(
            Option.fromUndefinedOr(ledger.change({ id, action: "cancel", now: 100 })),
            ({ changed, record }) => ({ changed, job: JobRecord.toJob(record) })
          )
        )
    })
  })
  world.deploy({ cart: "1", mail: "1" })
  world.deployAlone("bank", "1")

  let count = 0
  const enqueue = (queue: string) => {
    const at = ++count
    const times = { createdAt: at, updatedAt: at, runAt: at }
    const version = { holders: ["a"], generation: 0, term: 0, revision: 0 }
    ledger.add({ id: `j${at}`, queue, state: "waiting", attempts: 0, element: "null", ...times, ...version })
  }
  for (const queue of ["cart", "mail", "bank"]) enqueue(queue)

  return {
    ...world,
    enqueue,
    network,
    remove: (cancelJobs: boolean) => world.ask("b", "DELETE", "/system/projects/shop", { cancelJobs }),
    waiting: () => ledger.counts(groups).filter(({ waiting }) => waiting > 0).map(({ queue }) => queue).sort()
  }
}

describe("removing a project with its jobs", () => {
  it("fails while a node is unreachable, and cancels that node's jobs when repeated", () => {
    const { enqueue, network, remove, state, waiting } = make()
    network.isSplit = true
    for (const { body, status } of [remove(true), remove(true)]) {
      expect(status).toBe(503)
      expect(JSON.stringify(body)).toContain("may still run on a node that is unreachable")
    }
    expect([state(), waiting()]).toEqual([{ bank: "1" }, ["bank"]])

    network.isSplit = false
    enqueue("mail")
    expect(remove(true).body).toMatchObject({ removed: false, cancelledJobs: 1 })
    expect(waiting()).toEqual(["bank"])
  })

  it("works after a removal that kept them, except for a name that is in use again", () => {
    const { deployAlone, remove, waiting } = make()
    remove(false)
    remove(false)
    expect(waiting()).toEqual(["bank", "cart", "mail"])

    deployAlone("mail", "other")
    expect(remove(true).body).toMatchObject({ cancelledJobs: 1 })
    expect(waiting()).toEqual(["bank", "mail"])
  })

  it("covers every function that a rollback can bring back, but no namesake of one", () => {
    const { ask, deploy, deployAlone, enqueue, remove, waiting } = make()
    deploy({ cart: "1", mail: "1", pay: "1" })
    remove(false)
    deploy({ cart: "2" })
    deployAlone("pay", "other")
    enqueue("pay")
    ask("b", "DELETE", "/system/functions", { functionName: "pay" })

    expect(remove(true).body).toMatchObject({ functions: ["cart"], cancelledJobs: 2 })
    expect(waiting()).toEqual(["bank", "pay"])
  })

  it("only reports those of a name that another project has taken over", () => {
    const { ask, deploy, enqueue, remove, waiting } = make()
    deploy({ cart: "1", mail: "1", pay: "1" })
    deploy({ cart: "1", mail: "1" }, { prune: true })
    deploy({ pay: "other" }, { project: "blog" })
    enqueue("pay")
    ask("b", "DELETE", "/system/projects/blog", {})

    expect(remove(true).body).toMatchObject({ warnings: [expect.stringContaining("shoal remove pay --cancel-jobs")] })
    expect(waiting()).toEqual(["bank", "pay"])
  })

  it("fails for a preview too while a node is unreachable", () => {
    const { ask, deploy, enqueue, network, waiting } = make()
    deploy({ "cart--next--shop": "2" }, { preview: "next" })
    enqueue("cart--next--shop")
    network.isSplit = true
    const { body } = ask("b", "DELETE", "/system/projects/shop", { preview: "next", cancelJobs: true })
    expect(JSON.stringify(body)).toContain("may still run on a node that is unreachable")
    expect(waiting()).toEqual(["bank", "cart", "mail"])
  })

  it("covers the functions that a failed attempt has taken", () => {
    const { network, remove, state, waiting } = make()
    network.isDown = true
    expect(remove(true).status).toBe(503)
    expect([state(), waiting()]).toEqual([{ bank: "1" }, ["bank", "cart", "mail"]])

    network.isDown = false
    expect(remove(true).body).toMatchObject({ removed: true, cancelledJobs: 2 })
    expect(waiting()).toEqual(["bank"])
  })
})
