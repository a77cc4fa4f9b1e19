import * as NodeCrypto from "@effect/platform-node/NodeCrypto"
import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { Options } from "../../../src/contract/options/Options.ts"
import type { Grant } from "../../../src/contract/protocol/Grant.ts"
import { ClusterManager } from "../../../src/library/cluster/ClusterManager.ts"
import * as AdminError from "../../../src/platform/api/AdminError.ts"
import * as BackupRoutes from "../../../src/platform/backup/BackupRoutes.ts"
import { Catalog } from "../../../src/platform/catalog/Catalog.ts"
import * as Snapshot from "../../../src/platform/catalog/Snapshot.ts"
import * as VersionsInUse from "../../../src/platform/health/doctor/VersionsInUse.ts"
import { Kv } from "../../../src/platform/kv/Kv.ts"
import { Secrets } from "../../../src/platform/secrets/Secrets.ts"
import { type Asked, type Overrides, started } from "../admin/AdminWorld.ts"

const Texts = Schema.optionalKey(Schema.Array(Schema.String))
const Deployed = Schema.Struct({ version: Schema.String, warnings: Texts, kept: Texts, removed: Texts })
const read = ({ body }: Asked) => Schema.decodeUnknownSync(Deployed)(body)

const token = (limits: Partial<Grant>): Grant => ({ id: "1", name: "ci", scope: "deploy", ...limits })
const shopOnly = token({ functions: ["shop"], secrets: ["SHOP_KEY"] })
const group = "main"

const secrets = (overrides: Partial<Secrets["Service"]> = {}) =>
  Layer.mock(Secrets)({
    list: Effect.succeed([]),
    require: () => Effect.void,
    set: (name) => Effect.succeed({ name, usedBy: [], pending: [] }),
    ...overrides
  })

const setUp = (overrides: Overrides = {}) => {
  const { ask, cluster } = started(undefined, { secrets: secrets(), ...overrides })
  let serial = 0
  const deploy = (service: string, options: Options, grant?: Grant, more: object = {}) =>
    ask("b", "POST", "/system/functions", { service, bundle: btoa(`// ${serial++}`), options, ...more }, grant)
  const post = (path: string, body: object, grant?: Grant) => ask("b", "POST", `/system/functions/${path}`, body, grant)
  const live = (name: string) => cluster.get(cluster.catalog("b").resolve(name, undefined))
  const snapshot = (name: string) =>
    Snapshot.fromRecord(Option.getOrThrow(cluster.get(cluster.catalog("b").describe(name))))
  // The route loads its module on first use, which virtual time does not wait for.
  const restore = (saved: Snapshot.Snapshot) =>
    cluster.get(
      BackupRoutes.restore({ function: saved, overwrite: true }).pipe(
        Effect.match({
          onSuccess: (body) => ({ body }),
          onFailure: (error) => ({ body: { message: AdminError.from(error).detail } })
        }),
        Effect.provide([NodeCrypto.layerDigest, Layer.mock(Kv)({} as never)]),
        Effect.provideService(Catalog, cluster.catalog("b")),
        Effect.provideService(ClusterManager, cluster.manager("b"))
      )
    )
  return { ask, cluster, deploy, live, post, restore, snapshot }
}

describe("the group option", () => {
  it("is set and removed by an update, and survives other updates", () => {
    const { deploy, live, post } = setUp()
    const { version } = read(deploy("shop", {}))
    post("shop/update", { options: { group } })
    post("shop/update", { env: { A: "1" }, options: { keepPrefix: true } })
    expect(live("shop").options).toMatchObject({ group, keepPrefix: true })
    expect(read(post("shop/update", { reset: ["group", "keepPrefix"], unset: ["A"] })).version).toBe(version)
  })

  it("is never dropped silently by a client that does not know it", () => {
    const { deploy, restore, snapshot } = setUp()
    deploy("shop", { group, keepPrefix: true })
    const saved = snapshot("shop")
    expect(read(deploy("shop", { keepPrefix: true })).kept).toEqual(["group"])
    const versions = saved.versions.map((manifest) => ({ ...manifest, options: { keepPrefix: true } }))
    const { body } = restore({ ...saved, versions })
    expect(body).toMatchObject({ message: expect.stringContaining("does not match its version ID") })
  })

  it.each<[Options, string]>([
    [{ runtime: "process" }, "runs as a process"],
    [{ static: {} }, "static site"],
    [{ singleInstance: true }, "Remove --single-instance"],
    [{ runtime: "process", volumes: ["data"] }, "volume"],
    [{ runtime: "process", processes: { worker: { count: 1 } } }, "background processes"],
    [{ runtime: "process", release: { command: "migrate" } }, "release command"],
    [{ runtime: "process", schedules: [{ cron: "0 3 * * *", command: "clean" }] }, "scheduled command"]
  ])("is refused with %j", (options, cause) => {
    const { body, status } = setUp().deploy("shop", { ...options, group })
    expect([status, body]).toMatchObject([400, { reason: "unshareable", message: expect.stringContaining(cause) }])
  })

  it("is refused for a function with a grant, also in an update", () => {
    const { deploy, post } = setUp({ granted: ["shop"] })
    expect([deploy("shop", {}).status, deploy("blog", { group }).status]).toEqual([200, 200])
    expect(post("shop/update", { options: { group } }).body)
      .toMatchObject({ reason: "unshareable", message: expect.stringContaining("--grant") })
  })
})

describe("a limited token", () => {
  it("needs every member and their secrets", () => {
    const { deploy } = setUp()
    expect(deploy("shop", { group }, shopOnly).status).toBe(200)
    deploy("bank", { group, secrets: { KEY: "BANK_KEY" } })
    const statusOf = (limits: Partial<Grant>) => deploy("shop", { group }, token(limits)).status
    expect(statusOf({ functions: ["shop"], secrets: ["BANK_KEY"] })).toBe(403)
    expect(statusOf({ functions: ["shop", "bank"], secrets: [] })).toBe(403)
    expect(statusOf({ secrets: [] })).toBe(403)
    expect(statusOf({ functions: ["shop", "bank"], secrets: ["BANK_KEY"] })).toBe(200)
    expect(statusOf({})).toBe(200)
    expect(deploy("shop", { group: "other" }, shopOnly).status).toBe(200)
  })

  it("is refused on every route without learning the members, and can still leave", () => {
    const { ask, deploy, live, post } = setUp()
    const options = { group, secrets: { KEY: "SHOP_KEY" } }
    deploy("bank", { group, secrets: { KEY: "BANK_KEY" } })
    deploy("shop", options)
    const { version } = read(deploy("shop", options))
    const refusals = [
      deploy("shop", { group }, shopOnly),
      deploy("shop", { group }, shopOnly, { alias: "next" }),
      deploy("shop", { group }, shopOnly, { rollout: { shares: [10] } }),
      post("shop/update", { env: { A: "1" }, persist: true }, shopOnly),
      post("shop/rollback", {}, shopOnly),
      ask("b", "PUT", "/system/secrets/SHOP_KEY", { value: "x" }, shopOnly)
    ]
    deploy("shop", options, undefined, { rollout: { shares: [10], byHand: true } })
    refusals.push(...["promote", "resume"].map((action) => post("shop/rollout", { action }, shopOnly)))
    for (const { body } of refusals) {
      expect(body).toMatchObject({ reason: "out-of-scope", message: expect.stringContaining("group") })
      expect(JSON.stringify(body)).not.toMatch(/bank/i)
    }
    expect(read(post("shop/rollback", {}, shopOnly)).version).toBe(version)
    expect(post("shop/update", { reset: ["group"] }, shopOnly).status).toBe(200)
    expect(live("shop").options?.group).toBeUndefined()
  })

  it("counts a former member until its versions in the group are erased", () => {
    const { ask, deploy } = setUp()
    const { version } = read(deploy("bank", { group }))
    deploy("bank", { secrets: { KEY: "BANK_KEY" } }, undefined, { replace: true })
    expect(deploy("shop", { group }, shopOnly).status).toBe(403)
    ask("b", "DELETE", `/system/functions/bank/versions/${version}`)
    expect(deploy("shop", { group }, shopOnly).status).toBe(200)
  })

  it("is refused if a member joins while its deploy is in progress", () => {
    let meanwhile: Effect.Effect<unknown> = Effect.void
    const { cluster, deploy } = setUp({ secrets: secrets({ require: () => Effect.asVoid(meanwhile) }) })
    meanwhile = Effect.orDie(
      cluster.catalog("b").deploy({ name: "bank", bundle: Buffer.from("1"), options: { group } })
    )
    expect(deploy("shop", { group }, shopOnly).status).toBe(403)
  })

  it("is named in a warning when its code can reach more, and only then", () => {
    const { ask, deploy, restore, snapshot } = setUp()
    const create = (name: string, functions: ReadonlyArray<string>) =>
      ask("b", "POST", "/system/tokens", { name, scope: "deploy", functions })
    create("shop-ci", ["shop"])
    create("both-ci", ["shop", "bank"])
    create("blog-ci", ["blog"])
    const named = (asked: Pick<Asked, "body">) => JSON.stringify(asked.body).match(/\w+-ci|another token/g) ?? []
    expect(named(deploy("shop", { group }))).toEqual([])
    expect(named(deploy("bank", { group }))).toEqual(["shop-ci"])
    expect(named(deploy("bank", { group }))).toEqual([])
    expect(named(deploy("bank", { group, secrets: { KEY: "BANK_KEY" } }))).toEqual(["both-ci", "shop-ci"])
    ask("b", "DELETE", "/system/tokens/both-ci")
    expect(named(deploy("blog", { group }))).toEqual(["blog-ci", "shop-ci"])
    const wide = token({ functions: ["shop", "bank", "blog", "wiki"], secrets: ["BANK_KEY"] })
    expect(named(deploy("wiki", { group }, wide))).toEqual(["another token"])
    const saved = snapshot("wiki")
    ask("b", "DELETE", "/system/functions", { functionName: "wiki" })
    expect(named(restore(saved))).toEqual(["blog-ci", "shop-ci"])
  })
})

describe("a separated version", () => {
  it("matters only while it is live, aliased or a canary", () => {
    const { cluster, deploy, post } = setUp()
    const versions = [{}, {}, { alias: "next" }, { rollout: { shares: [10], byHand: true } }]
      .map((more) => read(deploy("shop", { group }, undefined, more)).version)
    const all = versions.map((version) => ({ name: "shop", version, group, cause: "exit", detail: "" } as const))
    const inUse = () => cluster.get(Effect.provideService(VersionsInUse.filter(all), Catalog, cluster.catalog("b")))
    expect(inUse()).toEqual(all.slice(1))
    post("shop/rollback", {})
    expect(inUse()).toEqual(all.slice(1, 3))
    cluster.get(cluster.catalog("b").remove("shop"))
    expect(inUse()).toEqual([])
  })
})

describe("the kv option", () => {
  const kv = { OWN: true, ALL: "logins" } as const
  const granted = token({ functions: ["shop", "blog"], namespaces: ["shop/OWN", "logins"] })

  /** Prepares every request that would run a version with bindings. */
  const prepare = ({ deploy, post }: ReturnType<typeof setUp>) => {
    deploy("shop", { kv })
    deploy("shop", {})
    deploy("blog", { kv })
    deploy("wiki", {})
    deploy("wiki", { kv }, undefined, { rollout: { shares: [10], byHand: true } })
    return (grant?: Grant) => [
      deploy("shop", { kv }, grant),
      post("shop/update", { options: { kv } }, grant),
      post("blog/update", { env: { A: "1" } }, grant),
      post("blog/run", { command: "env" }, grant),
      post("shop/rollback", {}, grant),
      post("wiki/rollout", { action: "promote" }, grant)
    ]
  }

  it("is edited by an update, and restored from a backup", () => {
    const { deploy, live, post, restore, snapshot } = setUp()
    deploy("shop", { kv })
    const saved = snapshot("shop")
    post("shop/update", { options: { kv: { NEW: true } }, reset: ["kv.OWN"] })
    expect(live("shop").options?.kv).toEqual({ ALL: "logins", NEW: true })
    expect(read(deploy("shop", {}, undefined, { replace: true })).removed).toEqual(["kv.ALL", "kv.NEW"])
    restore(saved)
    expect(live("shop").options).toEqual({ kv })
  })

  it("can name neither another function's namespace nor a variable", () => {
    const { deploy } = setUp()
    expect(deploy("shop", { kv: { A: "blog/OWN" } }).status).toBe(400)
    expect(deploy("shop", { kv }, undefined, { env: { OWN: "1" } }).status).toBe(400)
  })

  it.each<Partial<Grant>>([{ functions: ["shop", "blog", "wiki"] }, { secrets: [] }, { namespaces: ["logins"] }])(
    "is refused on every route to a token with %j",
    (limits) => {
      for (const { body } of prepare(setUp())(token(limits))) {
        expect(body).toMatchObject({ reason: "out-of-scope", message: expect.stringContaining("--namespace") })
      }
    }
  )

  it("needs a grant for a removed function's namespace, and for those of a group", () => {
    const { ask, deploy } = setUp()
    deploy("shop", { kv })
    expect(ask("b", "DELETE", "/system/functions", { functionName: "shop" }).status).toBe(200)
    expect(deploy("shop", { kv: { OWN: true } }, shopOnly).status).toBe(403)
    expect(deploy("shop", { kv, group }, granted).status).toBe(200)
    expect(deploy("blog", { group }, { ...granted, namespaces: ["logins"] }).status).toBe(403)
    expect([deploy("blog", { group }, granted).status, deploy("wiki", { kv }, token({})).status]).toEqual([200, 200])
  })
})
