import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { JobStore } from "../../../src/platform/jobs/store/JobStore.ts"
import * as ProjectWorld from "./ProjectWorld.ts"

const fn = (kv: object | undefined, ...domains: Array<string>) => ({ code: "1", domains, options: { kv } })
const own = { DATA: true }
const site = "shop.test"

/** Deploys each step with `--prune`, and returns the response to the last one. */
const run = (steps: ReadonlyArray<ProjectWorld.Functions>, filled = ["old/DATA"]) => {
  const world = ProjectWorld.make({ filled })
  for (const step of steps.slice(0, -1)) expect(world.deploy(step, { prune: true }).status).toBe(200)
  const before = world.digest()
  const { body, status } = world.deploy(steps.at(-1) ?? {}, { prune: true })
  if (status !== 200) expect(world.digest()).toBe(before)
  return { ...world, body, status }
}

describe("a deploy that would put an empty namespace in the place of keys", () => {
  it.each<[string, Array<ProjectWorld.Functions>, object]>([
    ["a domain moves to a copy", [{ old: fn(own, site) }, { old: fn(own), next: fn(own, site) }], { domain: site }],
    [
      "a domain moves to a function of the deploy before",
      [{ old: fn(own, site) }, { old: fn(own, site), next: fn({ USERS: true }) }, { next: fn({ USERS: true }, site) }],
      { domain: site }
    ],
    ["a worker is renamed", [{ old: fn(own) }, { next: fn(own) }], {}],
    ["a worker is added, and then the old one pruned", [
      { old: fn(own) },
      { old: fn(own), next: fn(own) },
      { next: fn(own) }
    ], {}],
    ["a server is pruned, and its domain returns with a new one", [
      { old: fn(own, site), a: "1" },
      { a: "1" },
      { a: "1", next: fn(own, site) }
    ], { domain: site }],
    ["a binding is renamed", [{ old: fn(own) }, { old: fn({ USERS: true }) }], {
      to: "old",
      binding: "USERS",
      namespace: "./DATA"
    }],
    ["a binding becomes shared", [{ old: fn(own) }, { old: fn({ DATA: "all" }) }], { to: "old", binding: "DATA" }]
  ])("stops if %s", (_, steps, loss) => {
    const { body, deploy } = run(steps)
    expect(body).toMatchObject({ reason: "data-left-behind", losses: [{ from: "old", to: "next", ...loss }] })
    expect(deploy(steps.at(-1) ?? {}, { prune: true, startEmpty: true }).status).toBe(200)
    expect(deploy(steps.at(-1) ?? {}, { prune: true }).status).toBe(200)
  })

  it.each<[string, Array<ProjectWorld.Functions>]>([
    ["a function is added after the prune", [{ old: fn(own), a: "1" }, { a: "1" }, { a: "1", next: fn(own) }]],
    ["a binding is added after the removal", [{ old: fn(own) }, { old: fn(undefined) }, { old: fn({ USERS: true }) }]],
    ["a binding is added, and then another removed", [
      { old: fn(own) },
      { old: fn({ ...own, USERS: true }) },
      { old: fn({ USERS: true }) }
    ]],
    ["the neighbor is older than the deploy before", [
      { old: fn(own) },
      { old: fn(own), next: fn(own) },
      { old: fn(own), next: fn(own), a: "1" },
      { next: fn(own), a: "1" }
    ]],
    ["a domain moves between neighbors", [{ old: fn(own, site), a: fn(own) }, { old: fn(own), a: fn(own, site) }]]
  ])("only warns if %s", (_, steps) => {
    expect(run(steps).body).toHaveProperty(
      "warnings",
      expect.arrayContaining([expect.stringMatching(/rename.*old.DATA/)])
    )
  })

  it.each<[string, Array<ProjectWorld.Functions>, Array<string>?]>([
    ["the old namespace is empty too", [{ old: fn(own, site) }, { next: fn(own, site) }], []],
    ["the keys were copied", [{ old: fn(own) }, { old: fn({ USERS: true }) }], ["old/DATA", "old/USERS"]],
    ["the binding keeps its namespace", [{ old: fn(own) }, { old: fn({ USERS: "./DATA" }) }]],
    ["a binding is only added", [{ old: fn(own) }, { old: fn({ ...own, CACHE: true }) }]],
    ["a binding is only removed", [{ old: fn({ ...own, CACHE: true }) }, { old: fn({ CACHE: true }) }]],
    ["the pruned function always had a neighbor", [{ old: fn(own), a: fn(own) }, { a: fn(own) }]],
    ["the new function has another binding", [{ old: fn(own) }, { next: fn({ CACHE: true }) }]],
    ["a domain moves to a function without data", [
      { old: fn(own, site), a: "1" },
      { old: fn(own), a: fn(undefined, site) }
    ]],
    ["both share the namespace", [{ old: fn({ DATA: "all" }, site) }, { next: fn({ DATA: "all" }, site) }], ["all"]]
  ])("passes if %s", (_, steps, filled) => expect(run(steps, filled).status).toBe(200))

  it("names every namespace, and guesses no binding among several", () => {
    const steps = [{ old: fn({ A: true, B: true }) }, { old: fn({ C: true, D: true }) }]
    expect(run(steps, ["old/A", "old/B"]).body).toHaveProperty("losses", [
      { from: "old", to: "old", namespace: "./A" },
      { from: "old", to: "old", namespace: "./B" }
    ])
  })

  it("warns about a rename without a prune", () => {
    const { deploy } = run([{ old: fn(own) }])
    expect(deploy({ next: fn(own) }).body).toMatchObject({ warnings: [expect.stringContaining(`"name": "old"`)] })
  })

  it("lets an environment prune a function beside one that has a binding of that name", () => {
    const { deploy } = ProjectWorld.make({ filled: ["old--staging--shop/DATA"] })
    const staging = (...names: Array<string>) =>
      deploy(Object.fromEntries(names.map((name) => [`${name}--staging--shop`, fn(own)])), {
        preview: "staging",
        isEnvironment: true,
        prune: true
      }).status
    expect([staging("old", "a"), staging("a", "next"), staging("a")]).toEqual([200, 409, 200])
  })

  it("does not call a binding removed if it keeps its namespace", () => {
    expect(run([{ old: fn(own) }, { old: fn({ USERS: "./DATA" }) }]).body).toMatchObject({
      warnings: [],
      leftBehind: []
    })
  })

  it("cannot bind another function's namespace", () => {
    for (const to of ["old/DATA", "./../old/DATA", "./"]) expect(run([{ next: fn({ USERS: to }) }]).status).toBe(400)
  })
})

describe("a function with waiting jobs", () => {
  const make = (counts: object) => {
    const queue = { queue: "fulfil", waiting: 0, running: 0, succeeded: 0, dead: 0, cancelled: 0, ...counts }
    const world = ProjectWorld.make({
      jobs: Layer.mock(JobStore)({ kind: "embedded", counts: () => Effect.succeed([queue]) })
    })
    world.deploy({ a: "1" })
    world.deploy({ a: "1", fulfil: "1" })
    return world
  }

  it.each([{ waiting: 2 }, { held: 1 }])("is not pruned (%j)", (counts) => {
    const { deploy, state } = make(counts)
    const renamed = { a: "1", fulfilment: "1" }
    expect(deploy(renamed, { prune: true }).body).toMatchObject({
      reason: "data-left-behind",
      from: "fulfil",
      to: "fulfilment"
    })
    expect(state()).toEqual({ a: "1", fulfil: "1" })
    expect([deploy(renamed).status, deploy(renamed, { prune: true, startEmpty: true }).status]).toEqual([200, 200])
  })

  it("is pruned once its jobs are only running or finished", () => {
    expect(make({ running: 1, dead: 1 }).deploy({ a: "1" }, { prune: true }).status).toBe(200)
  })

  it("is removed by a rollback, with a warning in its plan", () => {
    const { rollback, state } = make({ waiting: 2 })
    expect(rollback({ dryRun: true }).body).toMatchObject({
      warnings: [expect.stringContaining("2 pending jobs of fulfil")]
    })
    rollback()
    expect(state()).toEqual({ a: "1" })
  })
})

it("names the domains that move, and the variables that stay behind", () => {
  const { deploy, setEnv } = ProjectWorld.make()
  deploy({ old: fn(undefined, site) })
  setEnv("old", { KEY: "1" })
  expect(deploy({ next: fn(undefined, site) }, { prune: true }).body).toMatchObject({
    warnings: ["domains move: shop.test (from old to next)", "variables of `shoal env` stay behind: KEY of old"]
  })
})
