/** Smoke-tests popular packages as deployed functions. `Corpus.ts` installs them, and their network requests stay
 * local. */
import * as Fs from "node:fs"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import * as Path from "node:path"
import { afterAll, assert, beforeAll, describe, it } from "vitest"
import * as Grouping from "../../tools/Grouping.ts"
import { LocalCluster, shoal } from "../e2e/LocalCluster.ts"

const folder = Path.resolve(import.meta.dirname, "../../../node_modules/.cache/packages/functions")
const names = Fs.readdirSync(folder).map((file) => Path.parse(file).name).sort()

/** A mock object store. */
const store = Http.createServer((request, response) => response.end(`object ${request.url?.split("?")[0]}`))
const closed = Http.createServer()

const listen = (server: Http.Server): Promise<number> =>
  new Promise((resolve) => server.listen(0, "127.0.0.1", () => resolve((server.address() as AddressInfo).port)))

describe("packages", () => {
  let cluster: LocalCluster | undefined
  const call = async (name: string, options: { readonly method?: string; readonly body?: string } = {}, path = "") => {
    const answer = await cluster?.node("n1").call(`/function/${name}${path}`, {
      ...options,
      headers: { "content-type": "application/json" }
    })
    assert.strictEqual(answer?.status, 200, answer?.body)
    return answer?.body ?? ""
  }

  beforeAll(async () => {
    const [objects, gone] = await Promise.all([listen(store), listen(closed)])
    await new Promise((resolve) => closed.close(resolve))
    cluster = await LocalCluster.start(1)
    const { code, stderr } = await shoal([
      "deploy",
      ...names.map((name) => Path.join(folder, `${name}.js`)),
      "--server",
      cluster.node("n1").http,
      "--memory",
      "512",
      "--env",
      `STORE=http://127.0.0.1:${objects}`,
      "--env",
      `DATABASE=postgres://u:p@127.0.0.1:${gone}/d`
    ])
    assert.strictEqual(code, 0, stderr)
    await Grouping.gather(cluster.node("n1"), shoal)
  })

  afterAll(async () => {
    await cluster?.stop()
    store.close()
  })

  it("bcrypt compares a hash", async () => assert.deepStrictEqual(JSON.parse(await call("bcrypt")), [true, false]))

  it("drizzle builds a query", async () =>
    assert.deepStrictEqual(JSON.parse(await call("drizzle")), {
      sql: `select "id", "name" from "users" where "users"."id" = $1`,
      params: [7]
    }))

  it("express routes a request", async () =>
    assert.deepStrictEqual(JSON.parse(await call("express")), { hello: "ann" }))

  it("fastify responds according to its schema", async () =>
    assert.deepStrictEqual(JSON.parse(await call("fastify")), { ok: true }))

  it("hono routes a request", async () =>
    assert.deepStrictEqual(JSON.parse(await call("hono", {}, "/items/7")), { id: "7" }))

  it("jsdom parses a page and applies its style sheet", async () =>
    assert.deepStrictEqual(JSON.parse(await call("jsdom", { method: "POST", body: "<h1>Title</h1>" })), [
      "Title",
      "block"
    ]))

  it("knex builds a query", async () =>
    assert.strictEqual(await call("knex"), `select "name" from "users" where "id" = 1`))

  it("koa serves a request", async () => assert.deepStrictEqual(JSON.parse(await call("koa")), { path: "/koa" }))

  it("pg reports a failed connection", async () =>
    assert.deepStrictEqual(JSON.parse(await call("pg")), ["ECONNREFUSED", `"a""b"`]))

  it("the S3 client gets an object", async () => assert.strictEqual(await call("s3"), "object /bucket/a/key"))

  it("sharp resizes an image", async () => assert.deepStrictEqual(JSON.parse(await call("sharp")), ["webp", 10, 5]))

  it("yoga resolves a query", async () => {
    const body = JSON.stringify({ query: `{ hello(name: "ann") }` })
    assert.deepStrictEqual(JSON.parse(await call("yoga", { method: "POST", body })), { data: { hello: "hello ann" } })
  })
})
