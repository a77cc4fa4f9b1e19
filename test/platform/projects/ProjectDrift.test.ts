/** The oracle is the dry run of a rollback to the current revision. */
import { describe, expect, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as ProjectReport from "../../../src/cli/project/ProjectReport.ts"
import * as ProjectSchemas from "../../../src/platform/api/ProjectSchemas.ts"
import * as ProjectWorld from "./ProjectWorld.ts"

type World = ReturnType<typeof ProjectWorld.make>

const env = { NODE_ENV: "test" }
const style = { color: false, width: undefined }

const deployed = (): World => {
  const world = ProjectWorld.make()
  world.deploy({ cart: { code: "old", env, domains: ["shop.test"] }, pay: { code: "old", env } })
  world.deploy({ cart: { code: "new", env, domains: ["shop.test"] }, pay: { code: "new", env } })
  return world
}

const listed = ({ ask }: World): ProjectSchemas.Listed => {
  const [first] = Schema.decodeUnknownSync(Schema.NonEmptyArray(ProjectSchemas.Listed))(
    ask("b", "GET", "/system/projects").body
  )
  expect(ask("b", "GET", "/system/projects/shop").body).toEqual(first)
  return first
}

const planned = ({ rollback }: World, revision: number): ReadonlyArray<string> =>
  Schema.decodeUnknownSync(ProjectSchemas.Outcome)(rollback({ revision, dryRun: true }).body).functions
    .map(({ name }) => name)

const update = ({ ask }: World) => ask("b", "POST", "/system/functions/pay/update", { limits: { timeoutMs: 99_000 } })
const addDomain = ({ ask }: World, domain: string) => ask("b", "POST", "/system/domains", { domain, function: "pay" })
const removeDomain = ({ ask }: World) => ask("b", "DELETE", "/system/domains", { domain: "shop.test" })

const cases: ReadonlyArray<readonly [string, (world: World) => ReadonlyArray<{ status: number }>, Array<string>]> = [
  ["no change", () => [], []],
  ["a deploy of one function", (world) => [world.deployAlone("pay", "fixed", { env })], ["pay"]],
  ["a rollback of one function", ({ ask }) => [ask("b", "POST", "/system/functions/pay/rollback", {})], ["pay"]],
  ["an update", (world) => [update(world)], ["pay"]],
  ["a variable of `shoal env`", (world) => [world.setEnv("pay", { KEY: "1" })], []],
  [
    "a variable that is unset again",
    ({ setEnv }) => [setEnv("pay", { KEY: "1" }), setEnv("pay", { KEY: undefined })],
    []
  ],
  ["a variable and an update", (world) => [world.setEnv("pay", { KEY: "1" }), update(world)], ["pay"]],
  ["a domain that was added by hand", (world) => [addDomain(world, "pay.test")], []],
  ["the removal of a declared domain", (world) => [removeDomain(world)], ["cart"]],
  ["the move of a declared domain", (world) => [removeDomain(world), addDomain(world, "shop.test")], ["cart", "pay"]],
  ["a function outside the project", (world) => [world.deployAlone("other", "1")], []]
]

describe("the functions that differ from a project's revision", () => {
  it.each(cases)("are those that a rollback to it restores, after %s", (_, change, names) => {
    const world = deployed()
    for (const { status } of change(world)) expect(status).toBeLessThan(300)
    expect(planned(world, 2)).toEqual(names)
    expect([listed(world).revision, listed(world).differing]).toEqual([2, names.length === 0 ? undefined : names])

    expect(world.rollback({ revision: 2 }).body).toMatchObject({ revision: 2 })
    expect(world.state()).toMatchObject({ cart: "new", pay: "new", "shop.test": "cart" })
    expect([listed(world).revision, listed(world).differing]).toEqual([2, undefined])
  })

  it("include a hotfix that a plain rollback has left alone", () => {
    const world = ProjectWorld.make()
    for (const cart of ["good", "bad"]) world.deploy({ cart, pay: "1" })
    world.deployAlone("pay", "fixed")
    world.rollback()
    expect(listed(world)).toMatchObject({ revision: 1, differing: ["pay"] })
    expect(planned(world, 1)).toEqual(["pay"])
  })

  it("include a removed one, which only a deploy brings back", () => {
    const world = ProjectWorld.make()
    world.deploy({ cart: "1", pay: "1" })
    world.ask("b", "DELETE", "/system/functions", { functionName: "pay" })
    expect(listed(world)).toMatchObject({ revision: 1, functions: ["cart"], differing: ["pay"] })
    expect(world.rollback({ revision: 1 }).body).toMatchObject({ reason: "revision-incomplete", except: ["pay"] })

    world.deploy({ cart: "1", pay: "1" })
    expect(listed(world).differing).toBeUndefined()
  })

  it("do not include one that is no longer declared, and keeps serving", () => {
    const world = deployed()
    world.deploy({ cart: "newer" })
    expect([listed(world).functions, listed(world).differing]).toEqual([["cart", "pay"], undefined])
  })

  it("do not include one whose version has expired through changes of `shoal env`", () => {
    const world = deployed()
    const { version } = world.live("pay")
    for (let turn = 0; turn < 40; turn++) world.setEnv("pay", { KEY: String(turn) })
    expect(JSON.stringify(world.ask("b", "GET", "/system/functions/pay").body)).not.toContain(version)
    expect([planned(world, 2), listed(world).differing]).toEqual([[], undefined])
  })

  it("appear in the CLI's lists", () => {
    const world = deployed()
    expect(ProjectReport.history(listed(world), style)).not.toMatch(/except|rollback/)
    world.deployAlone("pay", "fixed", { env })
    expect(ProjectReport.list([listed(world)], style)).toMatch(/shop .* 2 +live, except 1 function /)
    expect(ProjectReport.history(listed(world), style))
      .toMatch(/^2 .*live, except 1 function[^]*revision 2: pay\n.*shoal rollback --project shop --to 2$/m)
  })
})
