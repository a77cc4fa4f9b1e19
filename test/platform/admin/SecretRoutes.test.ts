import * as NodeCrypto from "@effect/platform-node/NodeCrypto"
import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"
import type { Grant } from "../../../src/contract/protocol/Grant.ts"
import { Catalog } from "../../../src/platform/catalog/Catalog.ts"
import { CatalogNode } from "../../../src/platform/catalog/CatalogNode.ts"
import type * as Placement from "../../../src/platform/placement/Placement.ts"
import { Sealing } from "../../../src/platform/secrets/Sealing.ts"
import * as SecretRecord from "../../../src/platform/secrets/SecretRecord.ts"
import * as Secrets from "../../../src/platform/secrets/Secrets.ts"
import * as IdlePlacer from "../placement/IdlePlacer.ts"
import * as FakeSealed from "../secrets/FakeSealed.ts"
import { started } from "./AdminWorld.ts"

const sealing = Layer.mock(Sealing)({
  seal: (value) => Effect.succeed(FakeSealed.seal(Redacted.value(value))),
  open: (sealed) => Effect.succeed(Redacted.make(sealed))
})

const emptyNode = {
  spareCores: 1,
  freeMb: 500,
  spareMb: 450,
  totalMb: 500,
  instances: 0,
  maxInstances: 9,
  isFull: false,
  reserved: []
}
const idlePool = { instances: 2, inflight: 0, queued: 0, utilization: 0, queueMs: 0, isActive: false }

/** A cluster in which `shop` and `bank` use the secret KEY, and `blog` uses OTHER. */
const setUp = () => {
  const versions = new Map<string, string>()
  /** The outdated instances by function, for each node that answers the survey. */
  const load: Record<string, Record<string, number>> = { a: {}, b: {}, c: {} }
  /** The functions that have stopped on the node `b`, and not started again. */
  const unstarted: Array<string> = []
  const surveys = { count: 0 }
  const survey = Effect.sync(() => {
    surveys.count++
    return Object.entries(load).map(([id, pools]): Placement.Node => ({
      ...emptyNode,
      id,
      unstarted: id === "b" ? unstarted.map((name) => ({ name, version: versions.get(name) ?? "" })) : [],
      pools: Object.entries(pools).map(([name, outdated]) => ({
        ...idlePool,
        name,
        outdated,
        version: versions.get(name) ?? ""
      }))
    }))
  })
  const secrets = Layer.suspend((): Layer.Layer<Secrets.Secrets> =>
    Layer.provide(Secrets.layer, [
      Layer.succeed(Catalog, cluster.catalog("b")),
      Layer.succeed(CatalogNode, cluster.partsOf("b")),
      sealing,
      NodeCrypto.layerDigest
    ])
  )
  const { ask, cluster } = started(undefined, { secrets, placer: IdlePlacer.layer({ survey }) })
  const set = (name: string, body: object) => ask("b", "PUT", `/system/secrets/${name}`, body)
  for (const [service, secret] of [["shop", "KEY"], ["bank", "KEY"], ["blog", "OTHER"]] as const) {
    set(secret, { value: "old" })
    const options = { secrets: { VALUE: secret } }
    const { body } = ask("b", "POST", "/system/functions", { service, bundle: btoa(`// ${service}`), options })
    versions.set(service, Schema.decodeUnknownSync(Schema.Struct({ version: Schema.String }))(body).version)
  }
  const get = (path: string, grant?: Grant) => ask("b", "GET", `/system/secrets${path}`, undefined, grant)
  const stored = () =>
    cluster.get(cluster.catalog("c").values(SecretRecord.kind)).find(([, { name }]) => name === "KEY")?.[1]
  return { cluster, get, load, set, stored, surveys, unstarted, versions }
}

const gradual = { value: "new", gradual: true }

describe("a gradual rotation", () => {
  it("is recorded only on request", () => {
    const { set, stored } = setUp()
    const before = stored()
    const { body: changed } = set("KEY", gradual)
    expect(changed).toEqual({ name: "KEY", usedBy: ["bank", "shop"], pending: [], updatedAt: stored()?.updatedAt })
    expect(stored()).toMatchObject({ sealed: FakeSealed.seal("new"), immediateAt: before?.updatedAt })
    for (const body of [{ value: "new" }, { value: "new", gradual: false }]) {
      set("KEY", body)
      expect(stored()).not.toHaveProperty("immediateAt")
    }
    expect(set("KEY", { value: "new", gradual: "yes" }).status).toBe(400)
  })

  it("lists the outdated instances that use the secret, until none is left", () => {
    const { get, load, set, stored, versions } = setUp()
    set("KEY", gradual)
    load["a"] = { shop: 2, bank: 0, blog: 1 }
    const outdated = [{ function: "shop", version: versions.get("shop"), node: "a", instances: 2, startupMs: 10_000 }]
    const rotation = { isFinished: false, outdated, unconfirmed: [] }
    expect(get("/KEY/rotation").body).toEqual({ ...rotation, started: ["bank"], updatedAt: stored()?.updatedAt })
    expect(get("").body).toEqual([
      expect.objectContaining({ name: "KEY", status: "set", rotation }),
      expect.not.objectContaining({ rotation: expect.anything() })
    ])
    load["a"] = { blog: 1 }
    expect(get("/KEY/rotation").body).toMatchObject({ isFinished: true, outdated: [], unconfirmed: [] })
    expect(get("").body).not.toContainEqual(expect.objectContaining({ rotation: expect.anything() }))
  })

  it("is unfinished while a function has not started with the new value", () => {
    const { get, set, unstarted, versions } = setUp()
    set("KEY", gradual)
    unstarted.push("shop", "blog")
    const outdated = [{ function: "shop", version: versions.get("shop"), node: "b", instances: 0, startupMs: 10_000 }]
    expect(get("/KEY/rotation").body).toMatchObject({ isFinished: false, outdated, unconfirmed: [] })
  })

  it("is unfinished while a node does not answer the survey, even if it has failed", () => {
    const { cluster, get, load, set } = setUp()
    set("KEY", gradual)
    delete load["c"]
    const rotation = { isFinished: false, outdated: [], unconfirmed: ["c"] }
    expect(get("/KEY/rotation").body).toMatchObject(rotation)
    cluster.tellGone(["a", "b"], ["c"])
    cluster.world.runFor(10)
    expect(get("/KEY/rotation").body).toMatchObject(rotation)
  })

  it("is unfinished while a node that reports no outdated instances has not confirmed the value", () => {
    const { cluster, get, set } = setUp()
    set("KEY", gradual)
    cluster.kill("c")
    expect(get("/KEY/rotation").body).toMatchObject({ isFinished: false, outdated: [], unconfirmed: ["c"] })
  })

  it("hides other functions from a limited token, without reporting success", () => {
    const { get, load, set } = setUp()
    const grant: Grant = { id: "1", name: "ci", scope: "read", functions: ["shop"], secrets: ["KEY"] }
    set("KEY", gradual)
    load["a"] = { bank: 1 }
    const rotation = { isFinished: false, outdated: [], unconfirmed: [] }
    expect(get("/KEY/rotation", grant).body).toMatchObject({ ...rotation, started: [] })
    expect(get("", grant).body).toMatchObject([{ name: "KEY", usedBy: ["shop"], rotation }])
  })

  it("costs a listing no survey unless a secret was set gradually", () => {
    const { get, set, surveys } = setUp()
    surveys.count = 0
    get("")
    set("KEY", gradual)
    set("OTHER", gradual)
    expect(surveys.count).toBe(0)
    get("")
    expect(surveys.count).toBe(1)
  })
})
