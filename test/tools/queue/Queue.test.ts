import { describe, expect, it } from "@effect/vitest"
import { setImmediate as tick } from "node:timers/promises"
import * as Plan from "./Plan.ts"
import * as Queue from "./Queue.ts"
import * as Report from "./Report.ts"
import type { Task } from "./Task.ts"

const task = (id: string, options: Partial<Task> = {}): Task => ({
  id,
  suite: "suite",
  levels: [],
  kind: "processes",
  access: "offline",
  needs: [],
  command: () => ["true"],
  ...options
})

const costing = (seconds: Record<string, number>) =>
  Object.fromEntries(Object.entries(seconds).map(([id, wall]) => [id, { wall, cpu: wall }]))

const idsOf = (jobs: ReadonlyArray<Plan.Job>) => jobs.map(({ tasks }) => tasks.map(({ id }) => id).join(""))

describe("a plan", () => {
  it("batches short files of one kind, and starts the longest job first", () => {
    const tasks = ["a", "b", "c", "d"].map((id) => task(id, { file: id, access: id === "d" ? "online" : "offline" }))
    expect(idsOf(Plan.jobsOf(tasks, costing({ a: 2, b: 500, c: 3, d: 1 })))).toEqual(["b", "ac", "d"])
  })

  it("divides the jobs by cost", () => {
    const costs = costing({ a: 90, b: 40, c: 30, d: 20 })
    const jobs = Plan.jobsOf(Object.keys(costs).map((id) => task(id)), costs)
    expect([1, 2].map((index) => idsOf(Plan.shardOf(jobs, { index, count: 2 })))).toEqual([["a"], ["b", "c", "d"]])
  })
})

describe("the queue", () => {
  const kinds = {
    x: { kind: "exclusive" },
    n: { access: "online" },
    p: {},
    c: { kind: "compute" }
  } as const
  const tasks = Object.entries(kinds).flatMap(([name, options]) => [1, 2, 3, 4].map((n) => task(name + n, options)))

  /** Returns the jobs that were running at each start. */
  const drain = async (options: Partial<Queue.Options>) => {
    const running = new Set<string>()
    const moments: Array<string> = []
    const unstarted = await Queue.drain(Plan.jobsOf(tasks, {}), {
      lanes: 3,
      hasNamespaces: true,
      install: async () => true,
      run: async ({ name }) => {
        moments.push([...running.add(name)].join(" "))
        await tick()
        running.delete(name)
      },
      ...options
    })
    const most = (pattern: RegExp) => Math.max(...moments.map((moment) => moment.match(pattern)?.length ?? 0))
    return { moments, most, unstarted }
  }

  it("fills the lanes of both kinds, with one job on the machine's network", async () => {
    const { moments, most, unstarted } = await drain({})
    expect([most(/[np]/g), most(/c/g), most(/\d/g), most(/n/g)]).toEqual([3, 3, 6, 1])
    expect([moments.length, unstarted.length]).toEqual([16, 0])
  })

  it("runs exclusive jobs alone", async () => {
    expect((await drain({})).moments.filter((moment) => moment.includes("x"))).toEqual(["x1", "x2", "x3", "x4"])
  })

  it("runs one job with processes at a time if there are no namespaces", async () => {
    expect((await drain({ hasNamespaces: false })).most(/[np]/g)).toBe(1)
  })

  it("fails the jobs that need a package that could not be installed", async () => {
    const { most, unstarted } = await drain({ install: async () => false })
    expect(most(/[npx]/g)).toBe(0)
    expect(Report.conclude({ results: [], unstarted, declared: tasks }).total.failed).toBe(12)
  })

  it("fails a suite whose tests were all skipped", () => {
    const counts = { passed: 0, failed: 0, skipped: 1 }
    const results = Plan.jobsOf(tasks, {}).map((job) => ({
      job,
      counts,
      log: "",
      cost: { wall: 0, cpu: 0 },
      passed: {}
    }))
    expect(Report.conclude({ results, unstarted: [], declared: tasks }).total.failed).toBe(1)
  })
})
