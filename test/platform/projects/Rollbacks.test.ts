import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { hash } from "node:crypto"
import * as ProjectRemoval from "../../../src/platform/admin/ProjectRemoval.ts"
import type * as Kind from "../../../src/platform/catalog/Kind.ts"
import * as ProjectRecord from "../../../src/platform/projects/ProjectRecord.ts"
import * as AdminWorld from "../admin/AdminWorld.ts"
import * as ProjectWorld from "./ProjectWorld.ts"

type World = ReturnType<typeof ProjectWorld.make>

type Stored = ProjectRecord.ProjectRecord & ProjectRecord.Page

/** The second deploy has broken `cart`. */
const afterBadDeploy = (): World => {
  const world = ProjectWorld.make()
  world.deploy({ cart: "good", pay: "1" })
  world.deploy({ cart: "bad", pay: "1" })
  return world
}

/** Edits the stored JSON of every value of a kind, as another release could have written it. */
const rewrite = ({ cluster }: World, { kind }: { kind: Kind.Kind<unknown> }, edit: (value: Stored) => unknown) => {
  const catalog = cluster.catalog("a")
  for (const [name, value] of cluster.get(catalog.values(kind))) {
    cluster.get(catalog.update(kind, name, () => Result.succeed(edit(value as Stored))))
  }
  cluster.world.runFor(1000)
}

describe("a plain rollback", () => {
  it("is refused if a deploy has changed its target since the dry run", () => {
    const { deploy, rollback, state } = afterBadDeploy()
    deploy({ cart: "bad", pay: "2" })
    expect(rollback({ ifTarget: 1 }).body).toMatchObject({ reason: "project-changed" })
    expect(state()).toEqual({ cart: "bad", pay: "2" })
    expect(rollback({ ifTarget: 2 }).body).toMatchObject({ revision: 2 })
  })

  it("undoes the bad deploy, although a variable and a deploy without changes came after it", () => {
    const { deploy, rollback, setEnv, state, variables } = afterBadDeploy()
    setEnv("pay", { KEY: "new" })
    expect(deploy({ cart: "bad", pay: "1" }).body).toMatchObject({ revision: 2 })
    expect(rollback().body).toMatchObject({
      revision: 1,
      formerRevision: 2,
      functions: [{ name: "cart" }],
      warnings: []
    })
    expect([state(), variables("pay")]).toEqual([{ cart: "good", pay: "1" }, { KEY: "new" }])
  })

  it.each(["pay", "cart"])("keeps a rotated key of %s, and does not bring back an unset one", (name) => {
    const { deploy, rollback, setEnv, state, variables } = ProjectWorld.make()
    deploy({ cart: "good", pay: "1" })
    setEnv(name, { KEY: "old", DEBUG: "1" })
    deploy({ cart: "bad", pay: "1" })
    setEnv(name, { KEY: "new", DEBUG: undefined })
    expect(rollback().body).toMatchObject({ warnings: [] })
    expect([state(), variables(name)]).toEqual([{ cart: "good", pay: "1" }, { KEY: "new" }])

    deploy({ cart: "fixed", pay: "1" })
    expect(variables(name)).toEqual({ KEY: "new" })
  })

  it("restores the variables that the deploy declared", () => {
    const { deploy, rollback, setEnv, variables } = ProjectWorld.make()
    for (const MODE of ["good", "bad"]) deploy({ cart: { code: "1", env: { MODE, KEY: MODE } } })
    setEnv("cart", { KEY: "new" })
    rollback()
    expect(variables("cart")).toEqual({ MODE: "good", KEY: "new" })
  })

  it.each(["hotfix", "update"])("leaves another function's %s, and names it", (change) => {
    const { ask, cluster, deployAlone, rollback, state } = afterBadDeploy()
    if (change === "hotfix") deployAlone("pay", "fixed")
    else ask("b", "POST", "/system/functions/pay/update", { limits: { timeoutMs: 99_000 } })
    const changed = cluster.live("b", "pay")

    expect(rollback().body).toMatchObject({ warnings: [expect.stringMatching(/^pay: left alone.*--to 1$/)] })
    expect([state()["cart"], cluster.live("b", "pay")]).toEqual(["good", changed])
    rollback({ revision: 1 })
    expect(cluster.live("b", "pay")).not.toBe(changed)
  })

  it("undoes only the second of two bad deploys, with a variable between them", () => {
    const { deploy, rollback, setEnv, state, variables } = afterBadDeploy()
    setEnv("pay", { KEY: "new" })
    deploy({ cart: "worse", pay: "1" })
    for (const cart of ["bad", "good"]) {
      rollback()
      expect([state(), variables("pay")]).toEqual([{ cart, pay: "1" }, { KEY: "new" }])
    }
  })

  it("is not stopped by a function that was removed by hand, unless the deploy changed it", () => {
    const { ask, deploy, rollback, state } = afterBadDeploy()
    ask("b", "DELETE", "/system/functions", { functionName: "pay" })
    expect(rollback().body).toMatchObject({ warnings: [expect.stringMatching(/^pay: left alone/)] })
    expect(state()).toEqual({ cart: "good" })

    for (const code of ["2", "3"]) deploy({ cart: code, pay: code })
    ask("b", "DELETE", "/system/functions", { functionName: "pay" })
    expect(rollback().body).toMatchObject({ reason: "revision-incomplete", except: ["pay"] })
    expect(state()).toEqual({ cart: "3" })
  })

  it("leaves the hotfix of a function that only lost a domain", () => {
    const { deploy, deployAlone, rollback, state } = ProjectWorld.make()
    const env = { NODE_ENV: "test" }
    deploy({ cart: { code: "1", env }, pay: { code: "1", env, domains: ["shop.test"] } })
    deploy({ cart: { code: "1", env, domains: ["shop.test"] }, pay: { code: "1", env } })
    deployAlone("pay", "fixed", { env })
    rollback()
    expect(state()).toEqual({ cart: "1", pay: "fixed", "shop.test": "pay" })
  })

  it("leaves a domain that the deploy added, if it was given to another function by hand", () => {
    const { ask, deploy, rollback, state } = ProjectWorld.make()
    deploy({ cart: "good", pay: "1" })
    deploy({ cart: { code: "bad", domains: ["shop.test"] }, pay: "1" })
    ask("b", "DELETE", "/system/domains", { domain: "shop.test" })
    ask("b", "POST", "/system/domains", { domain: "shop.test", function: "pay" })
    rollback()
    expect(state()).toEqual({ cart: "good", pay: "1", "shop.test": "pay" })
  })

  it("skips a variable that 0.10.0 recorded as a deploy", () => {
    const world = afterBadDeploy()
    world.setEnv("pay", { KEY: "new" })
    world.deploy({ cart: "worse", pay: "1" })
    rewrite(world, ProjectRecord.stored.record, (record) => ({
      ...record,
      revisions: record.revisions.map((step: object) => ({ ...step, cause: "deploy" }))
    }))
    world.rollback()
    expect(world.rollback().body).toMatchObject({ revision: 1 })
    expect([world.state(), world.variables("pay")]).toEqual([{ cart: "good", pay: "1" }, { KEY: "new" }])
  })

  it("changes nothing if the variables do not fit the earlier version", () => {
    const { deploy, rollback, setEnv, state } = ProjectWorld.make()
    deploy({ cart: { code: "good", env: { TEXT: "x".repeat(10_000) } } })
    deploy({ cart: "bad" })
    setEnv("cart", { KEY: "x".repeat(10_000) })
    expect(rollback().body).toMatchObject({ reason: "revision-incomplete", except: ["cart"] })
    expect(state()).toEqual({ cart: "bad" })
  })
})

describe("a rollback to a revision", () => {
  it("keeps the variables that were set since the current one, in both directions", () => {
    const { rollback, setEnv, state, variables } = afterBadDeploy()
    setEnv("cart", { KEY: "new" })
    for (const [revision, cart] of [[1, "good"], [2, "bad"], [1, "good"]]) {
      expect(rollback({ revision }).body).toMatchObject({ warnings: [] })
      expect([state()["cart"], variables("cart")]).toEqual([cart, { KEY: "new" }])
    }
  })

  it("does not bring back a variable that a rollback kept, and that was then unset", () => {
    const { deployAlone, rollback, setEnv, variables } = afterBadDeploy()
    setEnv("cart", { KEY: "leaked" })
    deployAlone("cart", "hotfix")
    expect(rollback().body).toMatchObject({ formerRevision: 3 })
    setEnv("cart", { KEY: undefined })
    for (const revision of [3, 1, 3]) {
      rollback({ revision })
      expect(variables("cart")).toEqual({})
    }
  })

  it("names a variable that an undone revision recorded, and keeps it on request", () => {
    const { deploy, rollback, setEnv, state, variables } = afterBadDeploy()
    setEnv("pay", { KEY: "new" })
    deploy({ cart: "worse", pay: "1" })
    expect(rollback({ revision: 1, dryRun: true }).body).toMatchObject({
      warnings: [expect.stringMatching(/^pay: .*KEY.*--keep-env/)]
    })
    expect(rollback({ revision: 1, keepEnv: true }).body).toMatchObject({ warnings: [] })
    expect([state(), variables("pay")]).toEqual([{ cart: "good", pay: "1" }, { KEY: "new" }])
  })

  it("tells a recent change from an older one of the same name, also across a removal", () => {
    const { ask, deploy, rollback, setEnv, variables } = ProjectWorld.make()
    deploy({ cart: "1", pay: "1" })
    for (const name of ["cart", "pay"]) setEnv(name, { KEY: "old" })
    deploy({ cart: "2", pay: "1" })
    setEnv("cart", { KEY: "new" })
    ask("b", "DELETE", "/system/projects/shop", {})
    rollback()
    rollback({ revision: 1 })
    expect([variables("cart"), variables("pay")]).toEqual([{ KEY: "new" }, {}])
  })

  it("remembers the variables of a function that it removes", () => {
    const { deploy, rollback, setEnv, variables } = ProjectWorld.make()
    deploy({ cart: "1" })
    deploy({ cart: "1", pay: "1" })
    setEnv("pay", { KEY: "new" })
    rollback()
    rollback({ revision: 2 })
    expect(variables("pay")).toEqual({ KEY: "new" })
  })
})

describe("a history from a later release", () => {
  const step = (fields: object) => (record: Stored) => ({
    ...record,
    revisions: record.revisions.map((each: object) => ({ ...each, ...fields }))
  })
  const option = (page: Stored) => ({
    ...page,
    entries: page.entries.map((entry) =>
      typeof entry.before === "string" ? entry : { ...entry, before: { ...entry.before, options: { future: true } } }
    )
  })

  it.each([
    ["a new field", ProjectRecord.stored.record, step({ future: true })],
    ["a new kind of step", ProjectRecord.stored.record, step({ cause: "future" })],
    ["a new option", ProjectRecord.stored.page, option]
  ])("is not rolled back if it has %s", (_, stored, edit) => {
    const world = afterBadDeploy()
    rewrite(world, stored, edit)
    const before = world.digest()
    for (const body of [{}, { revision: 1 }]) {
      expect(world.rollback(body).body).toMatchObject({ reason: "unreadable-history" })
    }
    expect(world.digest()).toBe(before)
  })

  it("is not replaced by a deploy that cannot decode it", () => {
    const world = afterBadDeploy()
    rewrite(world, ProjectRecord.stored.record, step({ cause: "future" }))
    expect(world.deploy({ cart: "3" }).body).toMatchObject({ reason: "unreadable-history" })
  })
})

describe("a removed project", () => {
  const remove = ({ ask }: World) => ask("b", "DELETE", "/system/projects/shop", {})

  it("is not listed, and returns with its domains, variables and revisions", () => {
    const world = ProjectWorld.make()
    const { ask, deploy, rollback, setEnv, state, variables } = world
    for (const code of ["1", "2"]) deploy({ cart: { code, domains: ["shop.test"] } })
    setEnv("cart", { KEY: "new" })
    expect(remove(world).body).toMatchObject({ removed: true, functions: ["cart"] })
    expect(remove(world).body).toMatchObject({ removed: false })
    expect([state(), ask("b", "GET", "/system/projects").body]).toEqual([{}, []])
    expect(ask("b", "GET", "/system/projects/shop").body).toMatchObject({
      revisions: [{}, {}, {}, { isRemoval: true }]
    })

    world.cluster.world.runFor(15 * 60_000)
    for (const cart of ["2", "1"]) {
      expect(rollback().status).toBe(200)
      expect([state(), variables("cart")["KEY"]]).toEqual([{ cart, "shop.test": "cart" }, "new"])
    }
  })

  it("loses its history and its code after 30 days", () => {
    const world = afterBadDeploy()
    remove(world)
    const age = (days: number) => {
      const revisions = ({ revisions }: Stored) =>
        revisions.map((step) => ({ ...step, at: step.at - days * 86_400_000 }))
      rewrite(world, ProjectRecord.stored.record, (record) => ({ ...record, revisions: revisions(record) }))
      world.cluster.get(
        Effect.provide(ProjectRemoval.expire({ name: "shop" }), AdminWorld.services(world.cluster, "a"))
      )
      return world.cluster.partsOf("a").recordStore.state.needed.has(hash("sha256", "bad"))
    }
    expect([age(29), age(1)]).toEqual([true, false])
    expect(world.rollback().body).toMatchObject({ reason: "no-version" })
  })

  it("is not removed again by a rollback after its next deploy", () => {
    const world = afterBadDeploy()
    remove(world)
    world.deploy({ cart: "new" })
    expect(world.rollback().body).toMatchObject({ reason: "no-version" })
    expect(world.state()).toEqual({ cart: "new" })
  })
})

it("says what undoing the first deploy would do", () => {
  const advise = (existing: ReadonlyArray<string>): string => {
    const world = ProjectWorld.make()
    for (const name of existing) world.deployAlone(name, "restored")
    world.deploy({ cart: "new" })
    return JSON.stringify(world.rollback().body)
  }
  expect(advise([])).toContain("too, and remove the functions that it added, pass --to 0")
  expect(advise(["cart"])).toContain("too, and return to the earlier code of cart, pass --to 0")
})
