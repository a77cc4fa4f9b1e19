/** Follows access tokens through their life on real nodes. The tests share a cluster and run in order. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { hash, randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type { Created } from "../../../src/platform/tokens/TokenSchemas.ts"
import { routes } from "../../platform/api/RouteScopes.ts"
import { ended, LocalCluster, type Node, shoal, waitUntil } from "./LocalCluster.ts"

const key = randomBytes(32).toString("base64")
const nodeEnv = { SHOAL_KEY: key, SHOAL_LINGER: "0s" }
const envValue = randomBytes(16).toString("hex")

let cluster: LocalCluster
const tokens = { admin: "", deploy: "", read: "", ci: "" }

const inFolder = (name: string): string => Path.join(cluster.folder, name)

const run = async (args: ReadonlyArray<string>, env: Record<string, string> = {}, code = 0) => {
  const result = await shoal(args, { env: { XDG_CONFIG_HOME: inFolder("config"), ...env } })
  assert.strictEqual(result.code, code, result.stdout + result.stderr)
  return result
}

const send = (node: Node, token: string, method: string, path: string, payload?: object) => {
  const body = payload === undefined ? "" : JSON.stringify(payload)
  const headers = { authorization: `Bearer ${token}`, "content-length": String(body.length) }
  return node.call(path, { method, body, headers })
}

const ask = (token: string, method: string, path: string, payload?: object) =>
  send(cluster.node("n1"), token, method, path, payload)

const statusOn = async (node: Node, token: string) => (await send(node, token, "GET", "/system/identity")).status

const create = async (request: object): Promise<string> =>
  (JSON.parse((await ask(tokens.admin, "POST", "/system/tokens", request)).body) as Created).token

const stop = (node: Node) => {
  node.kill("SIGTERM")
  return ended(node)
}

describe("access tokens", { concurrent: false }, () => {
  beforeAll(async () => {
    cluster = await LocalCluster.start(2, { env: nodeEnv })
  })
  afterAll(() => cluster.stop())

  it("are saved by shoal login, in a file that only the user can read", async () => {
    const { http } = cluster.node("n2")
    tokens.admin = (await run(["token", "create", "ada", "--scope", "admin", "--server", http])).stdout.trim()
    const unknown = await run(["login", http], { SHOAL_TOKEN: `shoal_${"x".repeat(43)}` }, 1)
    assert.include(unknown.stderr, "does not recognize the supplied token")
    assert.include((await run(["login", http, "--name", "test"], { SHOAL_TOKEN: tokens.admin })).stdout, "as ada")
    assert.strictEqual(Fs.statSync(inFolder("config/shoal/contexts.json")).mode & 0o777, 0o600)
    tokens.ci = (await run(["token", "create", "ci", "--function", "shop", "--domain", "shop.test"])).stdout.trim()
    tokens.read = await create({ name: "viewer", scope: "read" })
    tokens.deploy = await create({ name: "deployer", scope: "deploy" })
  })

  it("deploy from CI, and appear in the version history", async () => {
    const file = inFolder("shop.mjs")
    Fs.writeFileSync(file, `export default () => new Response("open")`)
    const ci = { SHOAL_TOKEN: `${tokens.ci}\r\n`, SHOAL_SERVER: cluster.node("n2").http }
    await run(["deploy", file, "--domain", "shop.test", "--env", `PIN=${envValue}`], ci)
    assert.include((await run(["deploy", file, "--name", "bank"], ci, 1)).stderr, "--function bank")
    assert.match((await run(["versions", "shop"])).stdout, /BY TOKEN[^]* ci +live/)
  })

  it("are refused on every route outside their scope", async () => {
    for (const { limited, method, path, scope } of routes) {
      const refused = [
        ...scope === "read" ? [] : [tokens.read],
        ...scope === "admin" ? [tokens.deploy] : [],
        ...limited === "always" ? [] : [tokens.ci]
      ]
      for (const token of refused) assert.strictEqual((await ask(token, method, path)).status, 403, `${method} ${path}`)
    }
  })

  it("never reveal environment values to a reader", async () => {
    const streams = ["/system/changes", "/system/events", "/system/doctor"]
    const readable = routes.filter(({ path, scope }) => scope === "read" && !streams.includes(path))
    let text = ""
    for (const { pathTo } of readable) {
      const { body, status } = await ask(tokens.read, "GET", pathTo({ function: "shop", secret: "" }))
      assert.notStrictEqual(status, 403, body)
      text += body
    }
    assert.include(text, "PIN")
    assert.notInclude(text, envValue)
  })

  it("gain nothing through the dashboard's routes", async () => {
    assert.deepStrictEqual(JSON.parse((await ask(tokens.read, "POST", "/system/token")).body), { token: tokens.read })
    const call = async (token: string, path: string) => (await ask(token, "POST", "/system/call", { path })).status
    assert.strictEqual(await call(tokens.ci, "/function/shop:live/cart"), 200)
    assert.strictEqual(await call(tokens.deploy, "/function/bank"), 200)
    assert.strictEqual(await call(tokens.ci, "/function/shop/../bank"), 403)
    assert.strictEqual(await call(tokens.read, "/function/shop"), 403)
    assert.strictEqual(await call(tokens.ci, "/async-function/bank"), 403)
    assert.strictEqual(await call(tokens.ci, "/function/../async-function/bank"), 403)
  })

  it("cannot reach the jobs of a function that they do not cover", async () => {
    await ask(tokens.deploy, "POST", "/system/functions", { service: "bank", bundle: btoa("export default () => 1") })
    const queued = await cluster.node("n1").call("/async-function/bank", {
      method: "POST",
      headers: { "x-shoal-delay": "1h" }
    })
    const job = `/system/jobs/${(JSON.parse(queued.body) as { readonly callId: string }).callId}`
    for (const [method, path] of [["GET", job], ["POST", `${job}/retry`], ["POST", `${job}/cancel`]] as const) {
      assert.strictEqual((await ask(tokens.ci, method, path)).status, 404, path)
    }
    assert.notInclude((await ask(tokens.ci, "GET", "/system/queues")).body, "bank")
    assert.include((await ask(tokens.read, "GET", "/system/queues")).body, "bank")
  })

  it("expire", async () => {
    const token = await create({ name: "brief", scope: "read", expiresInMs: 1 })
    await waitUntil(
      "the token expires",
      async () => (await ask(token, "GET", "/system/status")).body.includes("has expired")
    )
  })

  it("stay revoked on a node that missed the revocation, and after a restore", async () => {
    await run(["backup", inFolder("before.tar")])
    assert.include((await run(["token", "revoke", tokens.read])).stdout, "revoked viewer")
    for (const node of cluster.alive) assert.strictEqual(await statusOn(node, tokens.read), 403)

    await stop(cluster.node("n2"))
    await cluster.settled(1)
    assert.strictEqual((await ask(tokens.admin, "DELETE", "/system/tokens/ci")).status, 200)
    const returned = await cluster.add("n2", { env: nodeEnv })
    await waitUntil("n2 accepts tokens", async () => await statusOn(returned, tokens.admin) === 200)
    assert.strictEqual(await statusOn(returned, tokens.ci), 403)

    const { stdout } = await run(["restore", inFolder("before.tar"), "--server", returned.http])
    assert.match(stdout, /ada +\w+ +kept[^]*ci +\w+ +revoked/)
    for (const node of cluster.alive) assert.strictEqual(await statusOn(node, tokens.ci), 403)
  })

  it("are restored into an empty cluster with their limits, revocations and history", async () => {
    await run(["backup", inFolder("after.tar"), "--server", cluster.node("n1").http])
    const fresh = await cluster.add("fresh", { join: [], env: nodeEnv })
    await run(["restore", inFolder("after.tar"), "--server", fresh.http])
    await run(["restore", inFolder("before.tar"), "--server", fresh.http])
    const statuses = await Promise.all(Object.values(tokens).map((token) => statusOn(fresh, token)))
    assert.deepStrictEqual(statuses, [200, 200, 403, 403])
    assert.strictEqual((await send(fresh, tokens.deploy, "GET", "/system/backup")).status, 403)
    const { body } = await send(fresh, tokens.deploy, "GET", "/system/functions/shop")
    assert.include(body, `"name":"ci"`)
    assert.include(body, "shop.test")
  })

  it("are stored only as hashes", async () => {
    const listed = (await ask(tokens.admin, "GET", "/system/tokens")).body
    await Promise.all(cluster.alive.map(stop))
    const files = cluster.nodes.flatMap(({ dataDir }) =>
      Fs.readdirSync(dataDir, { recursive: true, withFileTypes: true })
    )
      .filter((entry) => entry.isFile()).map(({ name, parentPath }) => Path.join(parentPath, name))
    const places = {
      data: files.map((file) => Fs.readFileSync(file, "latin1")).join(""),
      backup: Fs.readFileSync(inFolder("after.tar"), "latin1"),
      logs: cluster.nodes.map(({ stderr, stdout }) => stdout + stderr).join(""),
      listed
    }
    for (const [place, text] of Object.entries(places)) {
      for (const token of Object.values(tokens)) {
        assert.include(text, hash("sha256", token).slice(0, 12), place)
        assert.notInclude(text, token.slice(-20), place)
      }
    }
  })
})
