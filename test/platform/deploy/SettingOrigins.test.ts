/** Tests the cases of keeping settings that the seeded histories do not reach. */
import { describe, expect, it } from "@effect/vitest"
import * as Manifest from "../../../src/contract/Manifest.ts"
import type { Source } from "../../../src/contract/options/Origins.ts"
import * as SettingOrigins from "../../../src/platform/deploy/SettingOrigins.ts"
import * as Sources from "../../../src/platform/deploy/Sources.ts"
import * as Versions from "../../../src/platform/stored/Versions.ts"
import * as ProjectWorld from "../projects/ProjectWorld.ts"

const name = Manifest.FunctionName.make("api")

/** Returns the version that results from each deploy in turn. */
const after = (...requests: ReadonlyArray<SettingOrigins.Request>) =>
  requests.reduce<Manifest.Manifest | undefined>((live, request) => {
    const { origins, settings: { env = {}, limits = {}, options } } = SettingOrigins.resolve(live, request)
    const stored = Versions.toStored(limits, Manifest.defaults)
    return {
      name,
      version: "",
      bundle: "",
      size: 1,
      createdAt: 0,
      env,
      limits: stored,
      options: { ...options, origins }
    }
  }, undefined)

const onlyFlags = { env: {}, limits: {}, options: {} }

describe("a deploy", () => {
  it("lets a variable replace an earlier flag's secret of the same name, and keeps the other secrets", () => {
    const flagged = { options: { secrets: { A: "A", B: "STRIPE" } }, declared: onlyFlags }
    const { env, options } = after(flagged, { env: { A: "plain" }, declared: {} }) ?? {}
    expect([env, options?.secrets]).toEqual([{ A: "plain" }, { B: "STRIPE" }])
  })

  it("drops the count of a process that has left the file", () => {
    const processes = (count: number) => ({ processes: { worker: { command: "node w.js", count } } })
    const scaled = { options: processes(4), declared: { options: processes(1) } }
    expect(after(scaled, { options: processes(1), declared: {} })?.options?.processes).toEqual(processes(4).processes)
    expect(after(scaled, { declared: {} })?.options?.processes).toBeUndefined()
  })

  it("keeps a flag's schedule beside the new code's own, and nothing else that described the old code", () => {
    const route = (path: string) => ({ cron: "0 1 * * *", path: `/.schedule/${path}` })
    const old = { schedules: [{ cron: "0 3 * * *" }, route("old")], staticDirectory: "public" }
    const { options } = after({ options: old, declared: onlyFlags }, { options: { schedules: [route("new")] } }) ?? {}
    expect([options?.schedules, options?.staticDirectory]).toEqual([[{ cron: "0 3 * * *" }, route("new")], undefined])
  })

  it("keeps a flag that sets a limit to its default", () => {
    const file = { limits: { memoryMb: 256 } }
    const flagged = { limits: { memoryMb: 128 }, declared: { ...file, flags: ["memoryMb"] } }
    expect(after(flagged, { ...file, declared: {} })?.limits.memoryMb).toBe(128)
  })

  it("stops once at settings without a record, and at those of a file that it has not read", () => {
    const world = ProjectWorld.make()
    const deploy = (more: object) => world.deployAlone("api", "code", more).body
    deploy({ env: { KEY: "k" } })
    expect(deploy({ declared: {} })).toMatchObject({ reason: "unclear-settings", settings: ["env.KEY"] })
    deploy({ declared: {}, keep: true })
    expect(deploy({ declared: {} })).toMatchObject({ kept: ["env.KEY"] })

    deploy({ env: { KEY: "k" }, domains: ["a.test"], declared: {} })
    expect(deploy({ declared: { isMissing: true } })).toMatchObject({ reason: "unclear-settings" })
    expect(deploy({ declared: { isMissing: true }, replace: true })).toMatchObject({ removed: ["env.KEY", "a.test"] })
  })

  it("stays in its environment if it sends only code, but never keeps that like a flag", () => {
    const world = ProjectWorld.make()
    const deploy = (more: object) => {
      expect(world.deployAlone("api", "code", more).status).toBe(200)
      return world.live("api").options?.environment
    }
    deploy({ options: { environment: "staging" }, declared: { options: {} } })
    expect([deploy({}), deploy({ declared: {}, keep: true })]).toEqual(["staging", undefined])
  })

  it("does not list the fingerprint of an overridden variable", () => {
    const world = ProjectWorld.make()
    world.deployAlone("api", "code", { env: { KEY: "flag" }, declared: { env: { KEY: "file" } } })
    expect(world.live("api").options?.origins?.overridden).toHaveProperty(["env.KEY"])
    const listed = JSON.stringify(world.ask("b", "GET", "/system/functions/api").body)
    expect([listed.includes("env.KEY"), listed.includes("overridden")]).toEqual([true, false])
  })
})

describe("a project's deploy", () => {
  it("keeps an update, and removes a domain that has left the files", () => {
    const world = ProjectWorld.make()
    world.deploy({ cart: { code: "1", domains: ["a.test", "b.test"] } })
    world.ask("b", "POST", "/system/functions/cart/update", { env: { KEY: "k" }, domains: ["c.test"] })
    world.deploy({ cart: { code: "1", domains: ["a.test"] } })
    expect([world.state(), world.variables("cart")]).toEqual([
      { cart: "1", "a.test": "cart", "c.test": "cart" },
      { KEY: "k" }
    ])

    world.rollback()
    expect(world.state()).toHaveProperty(["b.test"], "cart")
    world.deploy({ cart: "1" }, { replace: true })
    expect([world.state(), world.variables("cart")]).toEqual([{ cart: "1", "c.test": "cart" }, {}])
  })

  it("adopts only the functions from its own source", () => {
    const world = ProjectWorld.make()
    const from = (remote: string) => ({ source: { path: "", remote }, isNameDerived: true })
    world.deployAlone("api", "theirs", from("one"))
    expect(world.deploy({ api: { code: "ours", ...from("two") } }).body).toMatchObject({ reason: "function-taken" })
    expect(world.deploy({ api: { code: "ours", ...from("one") } }).status).toBe(200)
    expect(world.deployAlone("api", "alone", from("one")).body).toMatchObject({ reason: "function-taken" })
    expect(world.deployAlone("api", "alone", { source: { project: "shop" }, isNameDerived: true }).status).toBe(200)
  })
})

it.each<[string, Source, Source, boolean]>([
  ["a shallow clone", { path: "", remote: "a", commit: "1" }, { path: "", remote: "a" }, true],
  [
    "a project from one template",
    { path: "", remote: "a", commit: "1" },
    { path: "", remote: "b", commit: "1" },
    false
  ],
  ["a repository with nothing to compare", { path: "", commit: "1" }, { path: "", remote: "a" }, false],
  ["a package of the same name", { path: "", remote: "a", package: "p" }, { package: "p" }, false],
  ["another repository", { path: "", commit: "1", package: "p" }, { path: "", commit: "2", package: "p" }, false],
  ["another directory of the repository", { path: "shop", remote: "a" }, { path: "blog", remote: "a" }, false],
  ["another package", { package: "p" }, { package: "q" }, false],
  ["a loose file", { path: "", remote: "a" }, {}, false]
])("tells whether %s is the same source", (_, source, next, isSame) => {
  expect(Sources.findOther({ name, options: { origins: { source } } }, next) === undefined).toBe(isSame)
})
