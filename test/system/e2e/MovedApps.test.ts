/** Apps that rely on their original host: on one call per instance, on a process that keeps running, or on its files. */
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { promisify } from "node:util"
import * as Scripts from "../../../src/contract/Scripts.ts"
import { bundled } from "../../tools/Command.ts"
import * as Site from "./Site.ts"

let site: Site.Site
beforeAll(async () => void (site = await Site.start(1)))
afterAll(() => site?.cluster.stop())

const call = (path: string) => site.cluster.node("n1").call(`/function/${path}`)
const text = async (path: string) => (await call(path)).body

const server = (code: string, dependencies = {}) => ({
  "package.json": JSON.stringify({ scripts: { start: "node server.js" }, dependencies }),
  "server.js": `const fs = require("node:fs")\n${code}
  require("node:http").createServer((request, response) => response.end(String(handle(request.url.slice(1)))))
    .listen(process.env.PORT, process.env.HOST)`
})

describe("a Lambda handler", () => {
  const users = ["a", "b", "c", "d", "e", "f", "g", "h"]
  const handler = `let user
  exports.handler = async (event) => {
    user = event.queryStringParameters.user
    await new Promise((resolve) => setTimeout(resolve, 3000))
    return { statusCode: 200, body: JSON.stringify({ user, end: Date.now() }) }
  }`
  const callAll = (name: string) =>
    Promise.all(users.map(async (user) => JSON.parse(await text(`${name}?user=${user}`))))

  it.each([["detected", {}], ["declared", { type: "lambda" }]])(
    "that is %s gets one call per instance",
    async (name, settings) => {
      await site.run("deploy", site.write(name, { "index.js": handler, "function.json": JSON.stringify(settings) }))
      const results = await callAll(name)
      expect(results.map(({ user }) => user)).toEqual(users)
      // Calls that took turns on an instance would end at least three seconds apart.
      const ends = results.map(({ end }) => end)
      expect(Math.max(...ends) - Math.min(...ends)).toBeLessThan(3000)
    }
  )

  it.each(["times out", "is canceled"])("gives nobody the user of a call that %s", async (how) => {
    const late = `let user
    const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, Number(ms)))
    exports.handler = async ({ queryStringParameters: query }) => {
      await sleep(query.before)
      user = query.user
      await sleep(query.after)
      return { statusCode: 200, body: user }
    }`
    const name = how.replace(" ", "-")
    await site.run("deploy", site.write(name, { "index.js": late }), "--timeout=4s", "--instances=1")
    const isCanceled = how === "is canceled"
    const url = `${site.cluster.node("n1").http}/function/${name}?user=a&before=${isCanceled ? 2000 : 5000}&after=0`
    await fetch(url, { signal: AbortSignal.timeout(isCanceled ? 1000 : 10_000) }).catch(() => {})
    expect(await text(`${name}?user=b&before=0&after=1500`)).toBe("b")
  })

  it("shares an instance if it sets a concurrency", async () => {
    await site.run("deploy", site.write("shared", { "index.js": handler }), "--concurrency=8")
    expect(new Set((await callAll("shared")).map(({ user }) => user)).size).toBeLessThan(users.length)
  })
})

describe("a server", () => {
  const ticking = server("let ticks = 0\nsetInterval(() => ticks++, 100)\nconst handle = () => ticks", {
    "node-cron": "4"
  })
  const minimumOf = async (name: string) => JSON.parse(await site.run("functions", name, "--json")).limits.minInstances

  it("keeps an instance, and is told that each one runs its timers", async () => {
    const directory = site.write("ticking", { ...ticking, "node_modules/node-cron/package.json": "{}" })
    expect((await site.attempt(["deploy", directory])).stderr).toMatch(/node-cron .* --single-instance/)
    expect(await minimumOf("ticking")).toBe(1)
    expect((await site.attempt(["deploy", directory, "--single-instance"])).stderr).not.toContain("node-cron")
  })

  it("keeps an instance if it is deployed by the file that its start script names", async () => {
    const directory = site.write("by-file", server("const handle = () => 1"))
    await site.run("deploy", `${directory}/server.js`, "--name=by-file", "--health=/")
    expect(await minimumOf("by-file")).toBe(1)
  })

  it("stops when it is idle if it asks to, also after the next deploy", async () => {
    const directory = site.write("resting", server("const handle = () => 1"))
    await site.run("deploy", directory, "--min-instances=0", "--health=/")
    await site.run("env", "set", "resting", "A=1")
    await site.run("deploy", site.write("resting", server("const handle = () => 2")))
    expect([await text("resting"), await minimumOf("resting")]).toEqual(["2", undefined])

    await site.run("update", "resting", "--reset=minInstances")
    await site.run("deploy", directory)
    expect(await minimumOf("resting")).toBe(1)
  })
})

describe("an app's data", () => {
  const notes = (version: string) =>
    server(`let db
    const open = () => db ??= (db = new (require("node:sqlite").DatabaseSync)("notes.db"),
      db.exec("pragma journal_mode = wal; create table if not exists notes (text)"), db)
    ${version}
    const handle = (note) => {
      if (note) {
        open().prepare("insert into notes values (?)").run(note)
        fs.mkdirSync(".runs", { recursive: true })
        fs.writeFileSync(".runs/" + note, note)
      }
      return [open().prepare("select count(*) as count from notes").get().count, fs.readdirSync(".runs").length]
    }`)
  const opensAtStart = notes(`open()\nfs.mkdirSync(".runs", { recursive: true })`)

  it("stops a deploy whose app opens a database, unless that is disposable", async () => {
    const { code, stderr } = await site.attempt(["deploy", site.write("eager", opensAtStart), "--health=/"])
    expect([code, stderr]).toEqual([1, expect.stringMatching(/--volume notes\.db[^]*"disposable": \["notes\.db"\]/)])
    expect((await call("eager")).status).toBe(404)

    await site.run("deploy", site.write("eager", { "function.json": `{ "disposable": ["notes.db"] }` }), "--health=/")
    expect(await text("eager")).toBe("0,0")
  })

  it.each(["store.dat", "tmp/db.sqlite3"])("recognizes the database %s", async (path) => {
    const code = `fs.mkdirSync("tmp", { recursive: true })
    fs.writeFileSync("tmp/scratch", "text")
    new (require("node:sqlite").DatabaseSync)("${path}").exec("create table notes (text)")
    const handle = () => 1`
    const { code: status, stderr } = await site.attempt(["deploy", site.write("unusual", server(code)), "--health=/"])
    expect([status, stderr]).toEqual([1, expect.stringContaining("it keeps a database in")])
  })

  const files = (prelude = "") => ({
    ...server(`${prelude}
    const handle = (request) => {
      const [action, path] = request.split("=")
      if (action === "write") fs.mkdirSync(path.split("/")[0], { recursive: true }), fs.writeFileSync(path, "text")
      if (action === "delete") fs.rmSync(path)
      return fs.globSync("{data,uploads}/*").sort()
    }`),
    "data/seed": "text"
  })

  it("stops a deploy or an update that would discard it, until it is kept or given up", async () => {
    const directory = site.write("busy", files())
    await site.run("deploy", directory, "--health=/")
    await site.run("env", "set", "busy", "A=1")
    await call("busy/write=data/a")
    await call("busy/write=uploads/b")
    for (const command of [["env", "set", "busy", "A=2"], ["update", "busy", "--volume=data"]]) {
      expect(await site.attempt(command)).toMatchObject({
        code: 1,
        stderr: expect.stringContaining("--volume uploads")
      })
    }
    expect(await text("busy")).toBe("data/a,data/seed,uploads/b")

    await site.run("deploy", site.write("busy", { "function.json": `{ "disposable": ["uploads/"] }` }), "--volume=data")
    expect(await text("busy")).toBe("data/a,data/seed")
  })

  it("is set aside by a restart, from where a volume can import it", async () => {
    await site.run("deploy", site.write("rescued", files()), "--health=/")
    await call("rescued/write=uploads/b")
    await site.run("restart", "rescued")
    const { dataDir } = site.cluster.node("n1")
    await expect.poll(async () => (await site.attempt(["doctor"])).stdout, { timeout: 30_000 }).toContain(
      "unsaved/rescued"
    )

    const [copy = ""] = Fs.globSync(Path.join(dataDir, "unsaved/rescued/*"))
    await site.run("update", "rescued", "--volume=uploads")
    await site.run("volume", "import", "rescued", copy)
    expect(await text("rescued")).toBe("data/seed,uploads/b")
  })

  it("does not hold up an update of a stopped app", async () => {
    await site.run("deploy", site.write("careless", files()), "--health=/")
    await call("careless/write=uploads/b")
    await site.run("stop", "careless")
    await site.run("env", "set", "careless", "A=1")
    await site.run("start", "careless")
    expect(await text("careless")).toBe("data/seed")
  })

  it("stays in use, with its deletions, if the deploy that adds its volume fails", async () => {
    await site.run("deploy", site.write("unlucky", files()), "--health=/")
    await call("unlucky/write=data/a")
    await call("unlucky/delete=data/seed")
    const failing = ["deploy", site.write("unlucky", files("throw new Error()")), "--volume=data"]
    expect((await site.attempt(failing)).code).toBe(1)
    await site.run("deploy", site.write("unlucky", files("// fixed")))
    expect(await text("unlucky")).toBe("data/a")
  })

  it("is left behind by a deploy that detaches the volume and returns to the first version", async () => {
    const directory = site.write("detached", files())
    await site.run("deploy", directory, "--health=/")
    await call("detached/write=data/a")
    await site.run("deploy", directory, "--volume=data")
    await site.run("deploy", directory, "--detach-volume=data")
    expect(await text("detached")).toBe("data/seed")
  })

  it("has a snapshot before the first release command", async () => {
    await site.run("deploy", site.write("damaged", files()), "--health=/")
    await call("damaged/write=data/a")
    const migration = ["deploy", site.write("damaged", files("// 2")), "--volume=data", "--release=rm data/a && false"]
    expect((await site.attempt(migration)).code).toBe(1)
    await site.run("volume", "restore", "damaged")
    expect(await text("damaged")).toBe("data/a,data/seed")
  })

  it("stops a deploy that contains a database, unless that is disposable", async () => {
    const directory = site.write("seeded", {
      ...server(`const handle = () => fs.readFileSync("db.json")`),
      "db.json": "[]"
    })
    expect((await site.attempt(["deploy", directory])).stderr).toContain("--volume db.json")
    expect((await call("seeded")).status).toBe(404)
    await site.run("deploy", site.write("seeded", { "function.json": `{ "disposable": ["db.json"] }` }), "--health=/")
    expect(await text("seeded")).toBe("[]")
  })

  it("fails doctor if it appears later, and moves to a new volume with every acknowledged write", async () => {
    await site.run("deploy", site.write("lazy", notes("")))
    expect(await text("lazy/first")).toBe("1,1")
    await expect.poll(() => site.attempt(["doctor"]), { timeout: 40_000 })
      .toMatchObject({ code: 1, stdout: expect.stringMatching(/lazy wrote to .*(?:notes\.db|\.runs)/) })

    let count = 1
    let isDone = false
    const writer = (async () => {
      for (; !isDone; count++) expect(await text(`lazy/${count}`)).toBe(`${count + 1},${count + 1}`)
    })()
    const volumes = ["--volume=notes.db", "--volume=.runs"]
    const failed = await site.attempt(["deploy", site.write("lazy", notes("throw new Error()")), ...volumes])
    await site.run("deploy", site.write("lazy", opensAtStart), ...volumes)
    isDone = true
    await writer
    await site.run("restart", "lazy")
    expect([failed.code, await text("lazy")]).toEqual([1, `${count},${count}`])
    await expect.poll(async () => (await site.attempt(["doctor"])).stdout, { timeout: 20_000 }).not.toContain(
      "lazy wrote"
    )
  }, 180_000)

  it("keeps every acknowledged write through a release command", async () => {
    const files = (version: number) => ({
      ...server(`// ${version}
      const handle = (note) => {
        const notes = JSON.parse(fs.readFileSync("data/db.json", "utf8")).concat(note || [])
        fs.writeFileSync("data/db.json", JSON.stringify(notes))
        return notes.length
      }`),
      "data/db.json": "[]",
      "migrate.js": `const fs = require("node:fs"), notes = fs.readFileSync("data/db.json")
      setTimeout(() => fs.writeFileSync("data/db.json", notes), 1000)`
    })
    await site.run(
      "deploy",
      site.write("migrated", files(1)),
      "--volume=data",
      "--release=node migrate.js",
      "--health=/"
    )
    let count = 0
    let isDone = false
    const writer = (async () => {
      while (!isDone) expect(await text("migrated/note")).toBe(String(++count))
    })()
    await site.run("deploy", site.write("migrated", files(2)))
    isDone = true
    await writer
    expect(await text("migrated")).toBe(String(count))
  })
})

it("passes a secret of several lines, and a piped command's output, unchanged", async () => {
  const key = "-----BEGIN KEY-----\npostgres\n-----END KEY-----\n"
  expect((await site.attempt(["secret", "set", "KEY"], { input: key })).code).toBe(0)
  expect((await site.attempt(["secret", "set", "WORD"], { input: "postgres\n" })).code).toBe(0)
  const directory = site.write(
    "keyed",
    server("const handle = () => JSON.stringify([process.env.KEY, process.env.WORD])")
  )
  await site.run("deploy", directory, "--secret=KEY", "--secret=WORD", "--health=/")
  expect(JSON.parse(await text("keyed"))).toEqual([key, "postgres"])

  const line = [process.execPath, await bundled(), "run", "keyed", "--", "echo OWNER TO postgres"].map(Scripts.quote)
    .join(" ")
  const env = { ...process.env, ...site.env, SHOAL_SERVER: site.cluster.node("n1").http }
  const piped = async (redirect: string) =>
    (await promisify(execFile)("sh", ["-c", `${line} </dev/null ${redirect} | cat`], { env })).stdout
  expect(await piped("")).toBe("OWNER TO postgres\n")
  expect(await piped("2>&1")).toContain("OWNER TO [secret]")
})
