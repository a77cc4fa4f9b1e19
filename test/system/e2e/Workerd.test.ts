/** Runs a small Cloudflare project on workerd, on two isolated nodes. The tests run in order. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Site from "./Site.ts"

let site: Site.Site
let project: string
const urlOf = (path: string) => `${site.cluster.node("n1").http}/function/board/${path}`
const get = async (path: string, init?: RequestInit): Promise<unknown> => (await fetch(urlOf(path), init)).json()
const json = async (...args: ReadonlyArray<string>) => JSON.parse(await site.run(...args, "--json"))
const failure = async (...request: Parameters<Site.Site["attempt"]>): Promise<string> => {
  const { code, stderr } = await site.attempt(...request)
  expect(code, stderr).not.toBe(0)
  return stderr.replace(/\s+/g, " ")
}
const edit = (file: string, from: string | RegExp, to: string) =>
  site.write("board", { [file]: Fs.readFileSync(Path.join(project, file), "utf8").replace(from, to) })

beforeAll(async () => {
  site = await Site.start(2, { args: ["--isolation=required"] })
  project = site.write("board", { ".dev.vars": "TOKEN=local-only\nHOST=local-only", "public/.dev.vars": "local-only" })
  Fs.cpSync(Path.join(import.meta.dirname, "workerd"), project, { recursive: true })
  await site.run("init", project)
  await site.attempt(["secret", "set", "TOKEN"], { input: "production" })
  await site.run("deploy", project, "--domain=board.site.test")
}, 300_000)
afterAll(() => site?.cluster.stop())

it("provides variables, storage, alarms, WebSockets, assets and cron triggers", async () => {
  await site.expectEverywhere("board", "/posts", "0")
  expect(await get("env"))
    .toEqual({ OPEN: false, HOST: "example.com", MOTTO: "é \"q\" \\ \n😀", TOKEN: "production", BUILD: "b1" })
  expect([await get("post"), await get("visit"), await get("upload", { method: "PUT", body: "[7]" })]).toEqual([
    1,
    1,
    3
  ])
  const metadata = { name: "报告" }
  expect(await get("kv")).toMatchObject({
    one: { value: "value", metadata },
    all: [["kept", ""], ["absent", null]],
    page: { keys: [{ name: "k/../é ?%+", metadata, expiration: expect.any(Number) }], list_complete: false },
    error: expect.stringContaining("must be in the future")
  })
  const socket = new WebSocket(urlOf("socket").replace("http", "ws"))
  await once(socket, "open")
  socket.send("hi")
  expect((await once(socket, "message"))[0].data).toBe("echo hi")
  await site.expectEverywhere("board", "/about", "<h1>About</h1>\n")
  await site.expectEverywhere("board", "/gzip", "some text")
  await site.run("schedules", "run", "board")
  for (const [key, value] of Object.entries({ alarm: "rang", cron: "0 3 * * 1" })) {
    const path = `/system/kv/value?namespace=board/KV&key=${key}`
    await expect.poll(() => site.cluster.node("n2").json(path)).toMatchObject({ value })
  }
  expect((await site.attempt(["kv", "get", "board/KV", "alarm"])).stdout).toBe("rang")
})

it("exposes no development endpoint, development secret or error", async () => {
  const headers = {
    "mf-original-url": "http://forged/",
    "cf-connecting-ip": "forged",
    "cf-ipcountry": "forged",
    "x-shoal-origin": "http://forged",
    "x-shoal-health": "1",
    "x-call-id": "health",
    "x-shoal-scheduled-time": "2030-01-01"
  }
  expect(JSON.stringify(await get("request", { headers }))).not.toContain("forged")
  expect(JSON.parse((await site.visit("board", "/request?a")).body))
    .toMatchObject({ url: "https://board.site.test/request?a", "cf-connecting-ip": "127.0.0.1" })
  for (const path of ["ready", "local/r2/public/uploads/a", "handler/scheduled"]) {
    expect((await fetch(urlOf(`cdn-cgi/${path}`), { headers })).status).toBe(404)
  }
  for (const path of [".schedule/cron/x", ".dev.vars"]) expect(await get(path, { headers })).toBe("no route")
  expect(await get("self")).toBe("refused")
  expect(await site.run("run", "board", "--", "grep -rlE 'local-only|cdn-cgi/local' modules site plan.json; echo $?"))
    .toBe("1")
  expect(await site.visit("board", "/fail")).toMatchObject({ status: 500, body: "Internal Server Error" })
  await site.expectLogged("board", /failed later[^]*index\.js/)
  expect(await site.run("logs", "board")).toMatch(/error .*failed later[^]*index\.js/)
})

it("lets only one process open the data", async () => {
  expect(await site.run("run", "board", "--", "flock -n workerd/. true; echo $?")).toBe("1")
  expect(await failure(["update", "board", "--instances=2"])).toContain("needs its volume to itself")
})

it("keeps serving the unchanged database after a migration fails", async () => {
  const sockets = ["n1", "n2"].map((name) =>
    new WebSocket(`${site.cluster.node(name).http.replace("http", "ws")}/function/board/socket`)
  )
  await Promise.all(sockets.map((socket) => once(socket, "open")))
  const closed = Promise.all(sockets.map((socket) => once(socket, "close")))
  site.write("board", { "migrations/2_drop.sql": "DROP TABLE posts", "migrations/10_bad.sql": "DELETE FROM posts" })
  expect(await failure(["deploy", project])).toMatch(/taking a snapshot.*10_bad.sql failed.*no such table: posts/)
  expect(await get("posts")).toBe(1)
  expect((await closed).map(([{ code }]) => code)).toEqual([1012, 1012])
  expect(await site.run("logs", "board")).not.toContain("--shutdown-grace")
  Fs.rmSync(Path.join(project, "migrations/10_bad.sql"))
  const second = `, { binding = "MORE", database_name = "more", migrations_dir = "more" }`
  edit("wrangler.toml", `database_id = "1" }`, `$&${second}`)
  site.write("board", { "more/1_bad.sql": "DELETE FROM absent" })
  expect(await failure(["deploy", project])).toContain("1_bad.sql failed")
  expect(await get("posts")).toBe(1)
  edit("wrangler.toml", second, "")
  Fs.rmSync(Path.join(project, "migrations/2_drop.sql"))
})

it("follows renamed stores, and deploys without a binding only on request", async () => {
  edit("wrangler.toml", /$/, `queues = { producers = [{ binding = "MAIL", queue = "mail" }] }\n`)
  expect(await failure(["deploy", project])).toContain(`"without": ["MAIL"]`)
  edit("function.json", `"workerd": {`, `$&"without": ["MAIL"]`)
  edit("wrangler.toml", `"posts"`, `"notes"`)
  edit("wrangler.toml", `class_name = "Room"`, `class_name = "Hall"`)
  edit("wrangler.toml", `["Room"] }`, `$&, { tag = "v2", renamed_classes = [{ from = "Room", to = "Hall" }] }`)
  edit("index.js", "class Room", "class Hall")
  expect(await failure(["deploy", project])).toContain(`"renamed": {"notes":"posts"}`)
  edit("function.json", `"workerd": {`, `$&"renamed": { "notes": "posts" },`)
  expect((await json("deploy", project)).uploadedBytes).toBeLessThan(5e6)
  expect([await get("posts"), await get("visit")]).toEqual([1, 2])
})

it("queries a database, and replaces it only with a whole export", async () => {
  expect(await site.run("d1", "query", "board", "SELECT * FROM posts")).toBe("id  body\n1   hi")
  const sql = `CREATE TABLE d1_migrations (name); INSERT INTO d1_migrations VALUES ('0001_posts.sql');
    CREATE TABLE likes (post REFERENCES posts); INSERT INTO likes VALUES (8);
    CREATE TABLE posts (id INTEGER PRIMARY KEY, body); INSERT INTO posts VALUES (7, 'a;'), (8, 'é');`
  const folder = site.write("exports", { "whole.sql": `\ufeff${sql}`, "cut.sql": sql.slice(0, -11) })
  expect(await failure(["d1", "import", "board", `${folder}/whole.sql`])).toContain("--overwrite")
  expect(await failure(["d1", "import", "board", `${folder}/cut.sql`, "--overwrite"])).toContain("truncated")
  await site.expectEverywhere("board", "/posts", "1")
  await site.run("d1", "import", "board", `${folder}/whole.sql`, "--overwrite")
  await site.expectEverywhere("board", "/posts", "2")
})

it("keeps its data through a new variable and a move", async () => {
  await site.run("update", "board", "--env=LATER=yes")
  await site.run("volume", "move", "board")
  expect([await get("posts"), await get("visit"), await get("download"), await get("env")])
    .toMatchObject([2, 3, [7], { LATER: "yes" }])
})

it("warns that a restore alone undoes no migration", async () => {
  expect(await site.attempt(["volume", "restore", "board"]))
    .toMatchObject({ code: 0, stderr: expect.stringContaining("shoal rollback board") })
})

it("explains a platform without workerd, and an installation without a network", async () => {
  const offline = {
    XDG_CACHE_HOME: site.cluster.folder,
    npm_config_cache: site.cluster.folder,
    npm_config_offline: "true"
  }
  expect(await failure(["deploy", project], { env: { ...site.env, ...offline } })).toContain("can reach its registry")
  edit("function.json", `"workerd": {`, `$&"platform": "linux-x64-musl",`)
  expect(await failure(["deploy", project])).toContain("no build for linux-x64-musl")
})

it("runs a Pages project with its middleware, and publishes only its site", async () => {
  const pages = site.write("pages", {
    "index.html": "home",
    "_routes.json": `{ "version": 1, "include": ["/*"], "exclude": ["/open/*", "/functions/*"] }`,
    "functions/_middleware.js": `export const onRequest = () => new Response("members only")`
  })
  await site.run("init", pages)
  await site.run("deploy", pages, "--domain=pages.site.test")
  await site.expectEverywhere("pages", "/", "members only")
  for (const path of ["/open", "/functions/_middleware.js"]) await site.expectEverywhere("pages", path, "home")
})

it("keeps a script that needs only KV in a group", async () => {
  const counter = site.write("counter", {
    "wrangler.toml": `main = "a.js"\nvars = { STEP = 2 }\nkv_namespaces = [{ binding = "KV", id = "1" }]`,
    "a.js": `addEventListener("fetch", (event) => event.respondWith(KV.increment("n", STEP)
      .then((count) => Response.json(count, { headers: { "content-encoding": "gzip" } }))))`
  })
  await site.run("init", counter)
  expect(await site.attempt(["deploy", counter, "--group=all"]))
    .toMatchObject({ code: 0, stderr: expect.not.stringContaining("outside the group") })
  const response = await fetch(urlOf("../counter"))
  expect([response.headers.get("content-encoding"), await response.json()]).toEqual(["gzip", 2])
})
