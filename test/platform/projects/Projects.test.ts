import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import { hash } from "node:crypto"
import type { Grant } from "../../../src/contract/protocol/Grant.ts"
import { NotStarted, type Starter } from "../../../src/contract/StartupCheck.ts"
import { JobStore } from "../../../src/platform/jobs/store/JobStore.ts"
import { LocalTasks } from "../../../src/platform/placement/LocalTasks.ts"
import * as IdlePlacer from "../placement/IdlePlacer.ts"
import * as ProjectWorld from "./ProjectWorld.ts"

/** Takes a second, and fails for the code "broken". */
const starter: Starter = (manifest) =>
  Effect.delay(
    manifest.bundle === hash("sha256", "broken")
      ? Effect.fail(new NotStarted({ manifest, reason: "crashed", detail: "boom", lines: [], tookMs: 1 }))
      : Effect.succeed({ tookMs: 1 }),
    1000
  )

describe("a project", () => {
  it("writes nothing if nothing has changed, and prunes only on request", () => {
    const { deploy, deployAlone, digest, state } = ProjectWorld.make()
    deployAlone("bank", "x")
    deploy({ a: { code: "1", domains: ["a.test"] }, b: "1" })
    const before = digest()
    expect(deploy({ a: { code: "1", domains: ["a.test"] } }).body).toMatchObject({
      revision: 1,
      functions: [{ status: "unchanged" }, { status: "gone" }]
    })
    expect(digest()).toBe(before)

    deploy({ b: "1" }, { prune: true })
    expect(state()).toEqual({ b: "1", bank: "x" })
  })

  it("overrules a canary although the live version is unchanged, without a revision", () => {
    const { deploy, deployAlone } = ProjectWorld.make()
    deploy({ a: "1" })
    expect(deployAlone("a", "2", { rollout: { shares: [10] } }).status).toBeLessThan(300)
    expect(deploy({ a: "1" }).body).toMatchObject({ revision: 1, functions: [{ differences: ["canary"] }] })
    expect(deploy({ a: "1" }).body).toMatchObject({ functions: [{ status: "unchanged" }] })
  })

  it("makes a revision of single deploys, and of the merge that only confirms them", () => {
    const { ask, deploy, deployAlone, rollback, state } = ProjectWorld.make()
    deploy({ a: "1", b: "1" })
    deployAlone("b", "hotfix")
    deploy({ a: "2", b: "hotfix" })
    deployAlone("b", "bad")
    expect(deploy({ a: "2", b: "bad" }).body).toMatchObject({ revision: 4 })
    for (const [revision, a, b] of [[3, "2", "hotfix"], [2, "1", "hotfix"], [1, "1", "1"]]) {
      expect(rollback({ revision }).body).toMatchObject({ warnings: [] })
      expect(state()).toEqual({ a, b })
    }
    expect(ask("b", "GET", "/system/projects").body).toMatchObject([
      { revisions: [{ number: 1 }], undone: [{ isManual: true }, { number: 3 }, { number: 4 }] }
    ])
  })

  it("stops at a rename that leaves data behind, and can return to the old name after cancelling its jobs", () => {
    const { ask, deploy, rollback, state } = ProjectWorld.make({ filled: ["mail/DB"] })
    const member = { code: "1", domains: ["mail.test"], options: { kv: { DB: true } } }
    deploy({ mail: member })
    expect(deploy({ post: member }, { prune: true }).body).toMatchObject({ reason: "data-left-behind", from: "mail" })
    expect(deploy({ post: member }, { prune: true, startEmpty: true }).body).toMatchObject({
      leftBehind: [{ name: "mail/DB", count: 1 }]
    })

    ask("b", "DELETE", "/system/functions", { functionName: "mail", cancelJobs: true })
    expect(rollback().body).toMatchObject({ revision: 1, formerRevision: 2 })
    expect(state()).toEqual({ mail: "1", "mail.test": "mail" })
    rollback({ revision: 2 })
    expect(state()).toEqual({ post: "1", "mail.test": "post" })
  })

  it("keeps an adopted function, and a domain that was added by hand, through rollbacks in both directions", () => {
    const { deploy, deployAlone, rollback, state } = ProjectWorld.make()
    deployAlone("old", "0")
    deploy({ a: "1" })
    deploy({ a: "2", old: "2" })
    deployAlone("a", "2", { domains: ["customer.test"] })
    for (const [revision, a, old] of [[1, "1", "0"], [2, "2", "2"], [1, "1", "0"]]) {
      rollback({ revision })
      expect(state()).toEqual({ a, old, "customer.test": "a" })
    }
  })

  it("names the hotfix that a rollback undoes, and the canary that it leaves", () => {
    const { cluster, deploy, deployAlone, rollback } = ProjectWorld.make()
    for (const a of ["1", "2"]) deploy({ a, b: "1" })
    cluster.world.runFor(1000)
    deployAlone("a", "hotfix")
    deployAlone("b", "2", { rollout: { shares: [10] } })
    expect(rollback().body).toMatchObject({
      warnings: [expect.stringMatching(/^a: .* also undoes/), expect.stringMatching(/^b: a canary/)]
    })
  })

  it("switches nothing unless every function starts", () => {
    const { ask, deploy, state } = ProjectWorld.make({ starter })
    deploy({ a: "1", b: "1" })
    const many = Object.fromEntries(Array.from({ length: 10 }, (_, at) => [`f${at}`, "1"]))
    expect(deploy({ a: "2", ...many, z: "broken" }, { prune: true }).body).toMatchObject({
      reason: "start-failed",
      name: "z"
    })
    expect(state()).toEqual({ a: "1", b: "1" })
    expect(ask("b", "GET", "/system/projects").body).toMatchObject([{ revisions: [{ state: "complete" }] }])
  })

  it("refuses a second deploy, and does not undo an earlier one for a deploy that ended while starting", () => {
    const { cluster, deploy, deploying, rollback, state } = ProjectWorld.make({
      starter,
      placer: IdlePlacer.layer({ tasks: new LocalTasks() })
    })
    deploy({ a: "1" })
    deploy({ a: "2" })
    const running = cluster.fork(deploying({ a: "3" }))
    cluster.world.runFor(500)
    expect(deploy({ a: "4" }).body).toMatchObject({ reason: "deploy-in-progress" })

    cluster.get(Fiber.interrupt(running))
    expect(rollback().body).toMatchObject({ revision: 2 })
    expect(state()).toEqual({ a: "2" })
  })

  it("keeps a pruned function's code for two rollbacks, and stops at the first revision", () => {
    const { cluster, deploy, rollback, state } = ProjectWorld.make()
    deploy({ a: "a", b: "1" })
    deploy({ a: "a", b: "2" })
    deploy({ a: "a" }, { prune: true })
    cluster.world.runFor(15 * 60_000)
    for (const b of ["2", "1"]) {
      expect(rollback().status).toBe(200)
      expect(state()).toEqual({ a: "a", b })
    }

    expect(rollback().body).toMatchObject({ reason: "no-version" })
    rollback({ revision: 0 })
    expect(state()).toEqual({})
  })

  it("keeps ten revisions, in as many pages as they need", () => {
    const { cluster, deploy, rollback, state } = ProjectWorld.make()
    for (let at = 1; at <= 13; at++) {
      const large = { code: `${at}`, env: { TEXT: "x".repeat(16_000) } }
      deploy({ a: large, b: large })
    }
    expect(cluster.partsOf("a").recordStore.state.needed.has(hash("sha256", "2"))).toBe(false)
    expect(rollback({ revision: 2 }).status).toBe(404)
    rollback({ revision: 3 })
    expect(state()).toEqual({ a: "3", b: "3" })
  })

  it("forgets an erased version", () => {
    const { ask, cluster, deploy, rollback, state } = ProjectWorld.make()
    deploy({ a: { code: "1", env: { KEY: "tok_example" } } })
    const version = cluster.live("b", "a")
    deploy({ a: "2" })
    expect(ask("b", "DELETE", `/system/functions/a/versions/${version}`).status).toBe(200)
    expect(JSON.stringify([...cluster.partsOf("a").recordStore.state.values])).not.toContain("tok_example")
    expect(rollback().body).toMatchObject({ reason: "revision-incomplete", except: ["a"] })
    expect(state()).toEqual({ a: "2" })
  })

  it("takes over another project's function only with a flag, and then the other leaves it alone", () => {
    const { deploy, deployAlone, rollback, state } = ProjectWorld.make()
    deploy({ a: "1", b: "1" })
    deploy({ a: "2", b: "2" })
    deployAlone("b", "by hand", { options: { project: { name: "blog" } } })
    expect(deploy({ b: "blog" }, { project: "blog" }).body).toMatchObject({ reason: "function-taken" })

    deploy({ b: "blog" }, { project: "blog", takeOver: true })
    deploy({ a: "2" }, { prune: true })
    expect(rollback({ revision: 1 }).body).toMatchObject({ reason: "revision-incomplete", except: ["b"] })
    expect(state()).toEqual({ a: "2", b: "blog" })
    rollback({ revision: 1, except: ["b"] })
    expect(state()).toEqual({ a: "1", b: "blog" })
  })
})

describe("a project's token", () => {
  const grant: Grant = {
    id: "1",
    name: "ci",
    scope: "deploy",
    functions: [],
    secrets: [],
    domains: [],
    project: "shop"
  }

  it("deploys, prunes and rolls back, but claims no name that is in use or has left jobs", () => {
    const left = { queue: "left", waiting: 1, running: 0, succeeded: 0, dead: 0, cancelled: 0 }
    const jobs = Layer.mock(JobStore)({ kind: "embedded", counts: () => Effect.succeed([left]) })
    const { deploy, deployAlone, rollback, state } = ProjectWorld.make({ jobs })
    const member = { code: "1", options: { group: "shop", kv: { DB: true } } }
    deployAlone("bank", "x")
    expect(deploy({ a: member, b: member }, { grant }).status).toBe(200)
    expect(deploy({ a: member }, { grant, prune: true }).status).toBe(200)
    expect(rollback({}, grant).status).toBe(200)

    for (const name of ["bank", "left"]) expect(deploy({ [name]: "1" }, { grant, takeOver: true }).status).toBe(403)
    expect(deploy({ c: "1" }, { grant, project: "blog" }).status).toBe(403)
    expect(state()).toEqual({ a: "1", b: "1", bank: "x" })
  })

  it("adds paths under its host, unless another function has a part of that host", () => {
    const { deploy, deployAlone } = ProjectWorld.make()
    const add = (domain: string) =>
      deploy({ a: { code: "1", domains: [domain] } }, { grant: { ...grant, domains: ["shop.test"] } }).status
    expect(add("shop.test/api")).toBe(200)
    deployAlone("bank", "x", { domains: ["shop.test/bank"] })
    expect([add("shop.test/bank/login"), add("other.test/api")]).toEqual([403, 403])
  })

  it("for previews cannot remove an environment, which never expires", () => {
    const { ask, deploy, state } = ProjectWorld.make()
    const staging = (fields: object) => deploy({ "a--staging--shop": "1" }, { preview: "staging", ...fields })
    expect(staging({ lifetimeMs: 60_000 }).body).toHaveProperty("expiresAt")
    const promoted = staging({ isEnvironment: true }).body
    expect(promoted).not.toHaveProperty("expiresAt")
    expect(promoted).toMatchObject({ warnings: [expect.stringContaining("was a plain preview")] })
    for (const isEnvironment of [false, true]) expect(staging({ isEnvironment, lifetimeMs: 1000 }).status).toBe(400)
    expect(ask("b", "DELETE", "/system/projects/shop", { preview: "staging" }, { ...grant, previewsOnly: true }).status)
      .toBe(403)
    expect(state()).toEqual({ "a--staging--shop": "1" })
  })

  it("for previews cannot read or change production's functions, secrets or data", () => {
    const { ask, deploy, deployAlone, digest, rollback } = ProjectWorld.make()
    const limited = { ...grant, previewsOnly: true, domains: ["*.preview.test"] }
    const options = { group: "shop", secrets: { KEY: "KEY" }, kv: { DB: true, ALL: "orders" } }
    deploy({ cart: { code: "1", options, domains: ["shop.test"] } })
    const name = "cart--pr-1--shop"
    const preview = (settings: object) =>
      deploy({ [name]: { code: "2", ...settings } }, { grant: limited, preview: "pr-1" })
    const own = { group: "shop--pr-1--shop", kv: { DB: true, ALL: "orders--pr-1--shop" } }
    expect(preview({ options: own, domains: ["pr-1.preview.test"] }).status).toBe(200)

    const before = digest()
    const request = (line: string, body?: object) =>
      ask("b", line.split(" ")[0] ?? "", `/system/${line.split(" ")[1]}`, body, limited)
    const borrowed = [{ group: "shop" }, { group: "empty" }, { secrets: options.secrets }, { kv: options.kv }]
    const refused = [
      deploy({ cart: "2" }, { grant: limited }),
      deploy({ cart: "2" }, { grant: limited, preview: "pr-1", takeOver: true }),
      deployAlone("cart", "2", {}, limited),
      rollback({ revision: 0 }, limited),
      preview({ domains: ["shop.test"] }),
      ...borrowed.flatMap((options) => [preview({ options }), deployAlone(name, "3", { options }, limited)]),
      request("DELETE projects/shop", {}),
      request("DELETE functions", { functionName: "cart" }),
      request("PUT secrets/KEY", { value: "x" }),
      ...[
        "functions/cart",
        "functions/cart/env",
        "volumes/cart/export",
        "jobs?function=cart",
        "logs?project=shop",
        "logs?project=shop&preview=pr-1&function=cart"
      ]
        .map((path) => request(`GET ${path}`)),
      ...["GET", "PUT", "DELETE"].flatMap((method) =>
        ["orders", "cart/DB"].map((each) => request(`${method} kv/value?namespace=${each}&key=a`))
      )
    ]
    expect(refused.map(({ status }) => status)).toEqual(refused.map(() => 403))
    expect(deploy({ unused: "2" }, { grant: limited, preview: "pr-1" }).status).toBe(400)
    expect(digest()).toBe(before)

    expect(request("GET functions").body).toMatchObject([{ name }])
    expect(request("GET projects").body).toMatchObject([{ preview: "pr-1" }])
    expect(request("GET jobs?project=shop&preview=pr-1").status).toBe(200)
    expect(request("DELETE projects/shop", { preview: "pr-1" }).body).toMatchObject({ functions: [name] })
  })
})

describe("a single function", () => {
  it.each([false, true])("rolls back twice after many unchanged deploys (a node is down: %s)", (isDown) => {
    const { ask, cluster } = ProjectWorld.make()
    if (isDown) cluster.tellGone(["a", "b"], ["c"])
    const versions = ["1", "2", ...Array<string>(36).fill("3")].map((code) =>
      cluster.get(cluster.deploy("a", "f", code))
    )
    for (const at of [1, 0]) {
      expect(ask("a", "POST", "/system/functions/f/rollback").body).toMatchObject({ version: versions[at] })
    }
  })

  it("makes room for another alias by removing one", () => {
    const { ask, cluster, deployAlone } = ProjectWorld.make()
    const manifest = cluster.get(cluster.manifest("a", "f", "1"))
    for (let at = 1; at < 32; at++) cluster.get(cluster.catalog("a").point({ manifest, alias: `a${at}` }))
    expect(deployAlone("f", "2", { alias: "more" }).status).toBe(400)

    const remove = (alias: string) => ask("b", "DELETE", `/system/functions/f/aliases/${alias}`).status
    expect(["a1", "a1", "live", "other"].map(remove)).toEqual([200, 200, 409, 404])
    expect(deployAlone("f", "2", { alias: "more" }).status).toBe(200)
    expect(cluster.error(cluster.catalog("c").resolve("f", "a1"))._tag).toBe("NotFound")
    expect(cluster.live("c", "f")).toBe(manifest.version)
  })
})
