/** Works on the key-value store's data through the CLI, on real nodes. The tests run in order. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { hash, randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { maxValueBytes } from "../../../src/contract/protocol/KvLink.ts"
import * as Site from "./Site.ts"

const handler = `export default { fetch: async (_, env) => new Response(await env.OWN.get("greeting")) }`
const odd = { key: "<b>\0é/../?&+%", value: "hunter2", base64: false, metadata: { a: [1] }, expiration: 4_000_000_000 }

let site: Site.Site
const at = (name: string): string => Path.join(site.cluster.folder, name)
const json = async (...args: ReadonlyArray<string>) => JSON.parse(await site.run(...args, "--json"))
const failure = async (...request: Parameters<Site.Site["attempt"]>): Promise<string> => {
  const { code, stderr } = await site.attempt(...request)
  expect(code, stderr).not.toBe(0)
  return stderr
}

beforeAll(async () => {
  site = await Site.start(2)
  await site.deploy("shop", { "index.js": handler }, "--kv=OWN", "--kv=ALL=all")
})
afterAll(() => site?.cluster.stop())

it("writes, reads, lists and deletes the keys that a function sees", async () => {
  expect(await failure(["kv", "get", "all", "absent"])).toContain("does not exist")
  await site.run("kv", "put", "shop/OWN", "greeting", "hello", "--ttl=1h", "--metadata=[1]")
  await site.expectEverywhere("shop", "/", "hello")
  expect(await json("kv", "get", "shop/OWN", "greeting"))
    .toMatchObject({ value: "hello", size: 5, metadata: [1], expiration: expect.any(Number) })
  await site.attempt(["kv", "put", "shop/OWN", "piped"], { input: "a\r\n" })
  expect((await site.attempt(["kv", "get", "shop/OWN", "piped"])).stdout).toBe("a\r\n")
  expect(await json("kv", "delete", "shop/OWN", "piped")).toEqual({ deleted: 1 })
  expect(await site.run("kv", "list", "shop/OWN")).toBe("greeting")
  expect(await site.run("kv", "list")).toMatch(/all +0 .* shop\nshop\/OWN +1 .* shop/)
  expect(await failure(["kv", "list", "!receipts"])).toContain("the namespace must be")
})

it("imports nothing from a truncated file, and replaces keys only on request", async () => {
  const many = Array.from({ length: 2500 }, (_, i) => ({ key: `k${i}`, value: "", expiration_ttl: 3600 }))
  const text = JSON.stringify([odd, ...many, { key: "old", value: "", expiration: 1 }], null, 2)
  Fs.writeFileSync(at("bulk.json"), text.slice(0, -1))
  expect(await failure(["kv", "import", "all", at("bulk.json")])).toContain("truncated")
  expect(await failure(["kv", "import", "piped", "-"], { input: text.slice(0, -1) })).toMatch(/at least \d+ keys/)
  Fs.writeFileSync(at("bulk.json"), text)
  await site.run("kv", "put", "all", "k1", "mine")
  expect(await json("kv", "import", "all", at("bulk.json"))).toMatchObject({ written: 2500, kept: 1, expired: 1 })
  expect(await site.run("kv", "get", "all", "k1")).toBe("mine")
  expect(await json("kv", "import", "all", at("bulk.json"), "--overwrite")).toMatchObject({ written: 2501 })
  expect(await json("kv", "export", "all", at("all.json"))).toMatchObject({ keys: 2501 })
  expect(JSON.parse(Fs.readFileSync(at("all.json"), "utf8"))[0]).toEqual(odd)
  expect((await site.run("kv", "list", "all", "--prefix=k")).split("\n")).toHaveLength(2500)
  for (const { stderr, stdout } of site.cluster.nodes) expect(stdout + stderr).not.toContain(odd.value)
})

it("keeps data from read tokens, and other namespaces from limited ones", async () => {
  const create = async (...args: ReadonlyArray<string>) => ({
    env: { SHOAL_TOKEN: (await json("token", "create", ...args)).token }
  })
  const reader = await create("reader", "--scope=read")
  const limited = await create("limited", "--function=other", "--namespace=shop/OWN")
  expect(await failure(["kv", "get", "shop/OWN", "greeting"], reader)).toContain("needs deploy")
  expect((await site.attempt(["kv", "get", "shop/OWN", "greeting"], limited)).stdout).toBe("hello")
  expect(await failure(["kv", "export", "all", "-"], limited)).toContain("--namespace all")
  expect(JSON.parse((await site.attempt(["kv", "list", "--json"], limited)).stdout).namespaces)
    .toMatchObject([{ name: "shop/OWN", functions: [] }])
})

it("restores a function's private keys, or one namespace under another name", async () => {
  await site.run("backup", at("backup.tar"))
  await site.run("kv", "put", "shop/OWN", "greeting", "newer")
  const restore = (...args: ReadonlyArray<string>) => json("restore", at("backup.tar"), ...args)
  await restore("--overwrite-keys", "--dry-run")
  await restore("--overwrite-keys", "--skip-kv")
  expect((await restore("shop")).namespaces).toMatchObject([{ name: "shop/OWN", written: 0, kept: 1 }])
  await site.expectEverywhere("shop", "/", "newer")
  expect((await site.attempt(["restore", at("backup.tar"), "shop", "--overwrite-keys"])).stderr)
    .toContain("leaves out the keys of all")
  await site.expectEverywhere("shop", "/", "hello")
  expect(await restore("--namespace=all=copy")).toMatchObject({ functions: [], tokens: [] })
  expect(await site.run("kv", "export", "copy", "-")).toBe(Fs.readFileSync(at("all.json"), "utf8").trim())
  expect(await failure(["restore", at("backup.tar"), "--namespace=shop"])).toContain("not contain the namespace shop")
})

it("removes only an unused namespace, after a confirmation", async () => {
  expect(await failure(["kv", "remove", "all", "--yes"])).toContain("used by shop")
  const headers = { authorization: `Bearer ${await site.run("key", "token")}` }
  const url = `${site.cluster.node("n1").http}/system/kv/namespaces?namespace=all`
  expect((await fetch(url, { method: "DELETE", headers })).status).toBe(409)
  expect(await failure(["kv", "remove", "copy"])).toContain("--yes")
  expect(await json("kv", "remove", "copy", "--yes")).toMatchObject({ deleted: 2501 })
  expect(await site.run("kv", "list")).not.toContain("copy")
})

it("limits a namespace, and names the largest ones only to those who may see them", async () => {
  expect(await site.run("kv", "limit", "all", "1KiB")).toContain("all is limited to")
  expect(await failure(["kv", "put", "all", "more", "x"])).toContain("all has reached its limit of 1024 bytes")
  expect((await json("kv", "list")).namespaces[0]).toMatchObject({ name: "all", maxBytes: 1024 })
  await site.run("kv", "limit", "all", "none")
  await site.run("kv", "put", "all", "more", "x")

  expect(await site.run("kv", "status")).toMatch(/largest .*all \(/)
  const env = { SHOAL_TOKEN: (await json("token", "create", "narrow", "--namespace=shop/OWN")).token }
  expect(JSON.parse((await site.attempt(["kv", "status", "--json"], { env })).stdout).largest)
    .toMatchObject([{ name: "shop/OWN" }])
})

it("names the node that two holders depend on", async () => {
  const { tiebreaker } = await json("kv", "status")
  expect(await site.run("kv", "status")).toContain(`the key-value store stops if ${tiebreaker} fails`)
})

it("carries the largest value through an import, a backup and a restore", async () => {
  const value = randomBytes(maxValueBytes).toString("base64")
  Fs.writeFileSync(at("large.json"), JSON.stringify([{ ...odd, key: "k", value, base64: true }]))
  await site.run("kv", "import", "large", at("large.json"))
  await site.run("backup", at("backup.tar"))
  await site.run("restore", at("backup.tar"), "--namespace=large=larger")
  expect(hash("sha256", (await json("kv", "get", "larger", "k")).value)).toBe(hash("sha256", value))
  const headers = { authorization: `Bearer ${await site.run("key", "token")}` }
  const url = `${site.cluster.node("n1").http}/system/kv/value?namespace=larger&key=k&maxBytes=100`
  expect(await (await fetch(url, { headers })).json()).toEqual({ ...odd, key: "k", value: null, size: maxValueBytes })
})
