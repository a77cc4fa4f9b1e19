/** Moves and protects the data of Workers, and compares their two runtimes. The tests run in order. */
import { afterAll, beforeAll, expect, it, onTestFinished } from "@effect/vitest"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import * as Https from "node:https"
import type * as Net from "node:net"
import * as Site from "./Site.ts"

let site: Site.Site
let board: string
const call = async (path: string, body?: string): Promise<string> =>
  (await fetch(`${site.cluster.node("n1").http}/function/${path}`, body === undefined ? {} : { method: "PUT", body }))
    .text()
const stderrOf = async (code: number, ...args: ReadonlyArray<string>): Promise<string> => {
  const result = await site.attempt(args)
  expect(result.code, result.stderr).toBe(code)
  return result.stderr
}
const listen = async (server: Net.Server): Promise<number> => {
  await once(server.listen(0, "127.0.0.1"), "listening")
  onTestFinished(() => void server.close())
  return (server.address() as Net.AddressInfo).port
}
const wrangler = (config: object): string => JSON.stringify({ name: "a", compatibility_date: "2025-06-01", ...config })

beforeAll(async () => {
  site = await Site.start(1, { hosts: ["localhost", "a.site.test"] })
  board = site.write("board", { "function.json": `{ "workerd": {}, "graceMs": 1000 }` })
  Fs.cpSync(`${import.meta.dirname}/workerd`, board, { recursive: true })
  await site.run("deploy", board)
  await call("board/post")
}, 300_000)
afterAll(() => site?.cluster.stop())

it("copies a namespace through Cloudflare's pages, rate limit and failures", async () => {
  const keys = ["a/../é ?%#+", "a", "gone", "large"]
  const valueOf = (key: string): Buffer =>
    Buffer.alloc(key === "large" ? 200_000 : 3, Uint8Array.of(0xff, 0, key.length))
  const seen = new Set<string>()
  const sent: Array<string> = []
  let revokesAt: string | undefined = "large"
  let isRevoked = false
  let odd = ["wait...", "user\u001fada", "x".repeat(5000)]
  const port = await listen(Http.createServer(({ headers, url = "" }, response) => {
    const fail = (status: number, code: number) =>
      response.writeHead(status, { "retry-after": "0" }).end(
        JSON.stringify({ success: false, errors: [{ code, message: "no" }] })
      )
    const [, cursor = "0", encoded] =
      /^\/accounts\/acct\/storage\/kv\/namespaces\/ns\/(?:keys\?limit=1000(?:&cursor=%2B(\d))?|values\/([^/?]+))$/.exec(
        url
      ) ?? expect.fail(url)
    if (!seen.has(url)) return fail(seen.add(url).size % 3 === 0 ? 503 : 429, 971)
    if (encoded !== undefined && encoded === revokesAt) isRevoked = true
    if (headers.authorization !== "Bearer t0ken" || isRevoked || encoded === "wait...") return fail(403, 10000)
    if (encoded === "deleted") odd = []
    if (encoded === "gone" || encoded === "deleted" || encoded === "user%1Fada") return fail(404, 10009)
    if (encoded !== undefined) return response.end(valueOf(decodeURIComponent(encoded)), () => sent.push(encoded))

    const page = [keys.slice(0, 2), [], [...odd, ...keys.slice(2)]][Number(cursor)] ?? []
    const result = page.map((name) =>
      `{"name":${JSON.stringify(name)},"expiration":${
        name === "gone" ? 1 : 4e9
      },"metadata":{"id":12345678901234567890}}`
    )
    return response.end(
      `{"success":true,"result":[${result.join()}],"result_info":{"cursor":"${
        cursor === "2" ? "" : `+${Number(cursor) + 1}`
      }"}}`
    )
  }))
  const env = {
    ...site.env,
    CLOUDFLARE_API_BASE_URL: `http://127.0.0.1:${port}`,
    CLOUDFLARE_ACCOUNT_ID: "acct",
    CLOUDFLARE_API_TOKEN: "t0ken"
  }
  const pull = (...flags: ReadonlyArray<string>) => site.attempt(["kv", "pull", "copied", "ns", ...flags], { env })

  expect(await pull()).toMatchObject({ code: 1, stderr: expect.stringMatching(/stopped partway[^]*status 403/) })
  revokesAt = undefined
  isRevoked = false
  const partial = await pull("--json")
  expect(partial.code).toBe(1)
  expect(partial.stderr).toMatch(/no function binds copied[^]*found 7 keys[^]*"user\\u001fada": status 404/)
  expect(JSON.parse(partial.stdout).failedKeys.sort()).toEqual(odd.toSorted())

  odd = ["deleted"]
  sent.length = 0
  expect([(await pull()).stdout, sent]).toEqual([expect.stringContaining("skipped 2 expired, kept 3"), []])

  const exported = await site.run("kv", "export", "copied", "-")
  expect(exported.match(/"id":12345678901234567890/g)).toHaveLength(3)
  expect(JSON.parse(exported)).toMatchObject(
    keys.filter((key) => key !== "gone").sort().map((key) => ({
      key,
      value: valueOf(key).toString("base64"),
      expiration: 4e9
    }))
  )
})

it("stops a copy early if Cloudflare lists the keys, but sends no values", async () => {
  const result = Array.from({ length: 500 }, (_, at) => ({ name: `key-${at}` }))
  const asked = new Set<string>()
  const port = await listen(Http.createServer(({ url = "" }, response) => {
    if (!url.includes("/values/")) return response.end(JSON.stringify({ success: true, result }))
    asked.add(url)
    return response.writeHead(503, { "retry-after": "0" }).end()
  }))
  const env = {
    ...site.env,
    CLOUDFLARE_API_BASE_URL: `http://127.0.0.1:${port}`,
    CLOUDFLARE_ACCOUNT_ID: "acct",
    CLOUDFLARE_API_TOKEN: "t0ken"
  }
  const { code, stderr } = await site.attempt(["kv", "pull", "down", "ns"], { env })
  expect([code, stderr]).toEqual([1, expect.stringContaining("12 values in a row: status 503")])
  expect(asked.size).toBeLessThan(25)
})

it("saves and restores a database beside a bucket that is too large", async () => {
  await call("board/upload", "small")
  await site.run("volume", "snapshot", "board")
  await site.run("volume", "set", "board", "--max-size=1M")
  await call("board/upload", "x".repeat(2e6))
  await call("board/post")
  site.write("board", { "migrations/0002_drop.sql": "DROP TABLE posts" })
  const [id = ""] = /(?<=Snapshot )\w+/.exec(await stderrOf(0, "deploy", board)) ?? []

  await site.run("rollback", "board")
  await site.run("volume", "restore", "board", `--snapshot=${id}`)
  expect([await call("board/posts"), (await call("board/download")).length]).toEqual(["2", 2e6])
})

it("imports an export of the running Worker, but not a part of one", async () => {
  const file = `${board}/dump.sql`
  await site.run("d1", "export", "board", file)
  await call("board/post")
  site.write("board", { "cut.sql": Fs.readFileSync(file, "utf8").replace(/INSERT INTO "posts"[^]*/, "") })
  expect(await stderrOf(1, "d1", "import", "board", `${board}/cut.sql`, "--overwrite")).toContain("truncated")
  await site.run("d1", "import", "board", file, "--overwrite")
  await expect.poll(() => call("board/posts")).toBe("2")
})

it("gives both runtimes the same KV arguments, certificates and environment", async () => {
  const port = await listen(
    Https.createServer(
      { cert: site.chain, key: Fs.readFileSync(site.files.key) },
      (_, response) => response.end("trusted")
    )
  )
  const project = site.write("twin", {
    ".env": "CLOUDFLARE_ENV=dev",
    "wrangler.json": wrangler({
      main: "a.js",
      kv_namespaces: [{ binding: "K" }],
      define: { MODE: "'top'" },
      env: { dev: { define: { MODE: "'dev'" } } }
    }),
    "a.js": `export default { async fetch(_, { K }) {
      await K.put(1, null)
      const lists = await Promise.all([{ prefix: 1 }, { limit: NaN }, { limit: -1, prefix: null }].map((each) => K.list(each)))
      const text = await fetch("https://localhost:${port}").then((response) => response.text(), String)
      return Response.json([MODE, text, await K.get(null), await K.get(undefined), await K.get("1"), ...lists.map(({ keys }) => keys.length)])
    } }`
  })
  await site.run("init", project)
  for (const runtime of ["handler", "workerd"]) {
    await site.run("deploy", project, `--env=NODE_EXTRA_CA_CERTS=${site.files.chain}`)
    expect(JSON.parse(await call("twin")), runtime).toEqual(["top", "trusted", null, null, "null", 1, 1, 1])
    site.write("twin", { "function.json": `{ "workerd": { "privateNetwork": true } }` })
  }
})

it("backs up workerd once, and restores either Worker alone", async () => {
  const file = `${site.cluster.folder}/backup.tar`
  await call("board/post")
  await site.run("backup", file, "--allow-missing")
  expect(Fs.statSync(file).size).toBeLessThan(
    1.1 * Number(await site.run("run", "board", "--", "wc -c <node_modules/workerd/workerd"))
  )

  const empty = await Site.start(1)
  onTestFinished(() => empty.cluster.stop())
  for (const name of ["twin", "board"]) await empty.run("restore", file, name)
  for (const [path, body] of Object.entries({ twin: "top", "board/posts": "3", "board/download": "small" })) {
    await expect.poll(() => empty.cluster.node("n1").call(`/function/${path}`)).toMatchObject({
      status: 200,
      body: expect.stringContaining(body)
    })
  }
})

it("runs no migration after its snapshot has failed, unless told to", async () => {
  const sql = "INSERT INTO posts (body) VALUES (randomblob(9e5)) -- large\n;".repeat(2)
  expect(await site.run("d1", "query", "board", sql)).toBe("ran 2 statements, and changed 2 rows")
  expect(await stderrOf(1, "deploy", board)).toMatch(/0002_drop.sql needs a snapshot[^]*--skip-snapshot/)
  expect(await call("board/posts")).toBe("5")
  expect(await stderrOf(0, "deploy", board, "--skip-snapshot")).toContain("ran 0002_drop.sql")
})

it("keeps a Pages site's files and production settings when it moves to workerd", async () => {
  const project = site.write("pages", {
    "wrangler.json": wrangler({
      pages_build_output_dir: ".",
      vars: { OPEN: "yes" },
      env: { production: { vars: { OPEN: "no" } } }
    }),
    "index.html": "home",
    "purge.js": `require("https")`,
    "lib/settings.js": `export const password = "hunter2"`,
    "functions/open.js": `import { password } from "../lib/settings.js"
      export const onRequest = ({ env }) => new Response(password && env.OPEN)`
  })
  await site.run("init", project)
  await site.run("deploy", project)
  await site.run("init", project, "--force", "--runtime=workerd")
  expect(await stderrOf(0, "deploy", project)).toMatch(/not public: .*purge\.js/)
  expect(await call("pages/purge.js")).toBe("home")

  site.write("pages", { "function.json": `{ "workerd": {}, "private": ["/purge.js"] }` })
  expect(await stderrOf(0, "deploy", project)).not.toMatch(/shoal-public|workerd\.sh/)
  expect(await call("pages/open")).toBe("no")
  for (const path of ["lib/settings.js", "purge.js", ".function.json.1"]) {
    expect(await call(`pages/${path}`)).toBe("home")
  }
})
