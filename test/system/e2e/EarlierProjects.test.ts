/** Redeploys projects that the recorded 0.3.0 to 0.5.0 packages deployed, after a restart on this release. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Project from "../../bundler/Project.ts"
import { ended, LocalCluster, shoal } from "./LocalCluster.ts"

const root = Path.resolve(import.meta.dirname, "../../..")
const listen = (text: string, port = "process.env.PORT") =>
  `require("node:http").createServer((q, r) => r.end(${text})).listen(${port})`
const handler = `module.exports = () => new Response("handler")`
const manifest = (scripts: object, fields: object = {}) => ({ "package.json": JSON.stringify({ scripts, ...fields }) })

const stub = {
  ...manifest({ start: "node dev.js" }, { main: "index.js" }),
  "index.js": handler,
  "dev.js": listen(`"stub"`)
}

/** Each project, with its response on 0.3.0 and when its start script runs. */
const projects: Record<string, readonly [Record<string, string>, entry: string, script: string]> = {
  seeded: [
    {
      ...manifest({ prestart: "node seed.js", start: "node server.js" }),
      "seed.js": `require("node:fs").writeFileSync("seeded", "")`,
      "server.js": listen(`String(require("node:fs").readdirSync(".").some((name) => /^seeded$/.test(name)))`)
    },
    "false",
    "true"
  ],
  variables: [
    { ...manifest({ start: "DB=local node server.js" }), "server.js": listen("process.env.DB") },
    "prod",
    "local"
  ],
  dotenv: [
    {
      ...manifest({ start: "node --env-file=.env server.js" }),
      ".env": "SKIP_AUTH=1",
      "server.js": listen("String(process.env.SKIP_AUTH)")
    },
    "undefined",
    "1"
  ],
  stub: [stub, "handler", "stub"],
  guarded: [
    {
      ...manifest({ start: "node index.js" }),
      "index.js": `module.exports = (req, res) => res.end("handler")\nif (require.main === module) ${
        listen(`"dev"`, "3000")
      }`
    },
    "handler",
    "dev"
  ]
}

describe("projects of earlier releases", () => {
  let cluster: LocalCluster
  const entries: Record<string, string> = {}
  const deploy = (folder: string, flags: ReadonlyArray<string> = [], entry?: string) =>
    shoal(
      ["deploy", Path.join(cluster.folder, folder), "--server", cluster.node("n1").http, "--env", "DB=prod", ...flags],
      entry === undefined ? {} : { entry }
    )
  const get = async (path: string) => (await cluster.node("n1").call(`/function/${path}`)).body
  const expectServes = async (name: string, text: string, ...args: Parameters<typeof deploy>) => {
    const { code, stderr } = await deploy(...args)
    assert.deepStrictEqual([code, await get(name)], [0, text], stderr)
    return stderr
  }
  const write = (name: string, files: Record<string, string>) => Project.write(Path.join(cluster.folder, name), files)
  const unpack = (version: string): string => {
    const folder = Path.join(cluster.folder, version)
    Fs.mkdirSync(folder)
    execFileSync("tar", ["xzf", `${root}/test/compat/${version}/recorded/shoal-${version}.tgz`, "-C", folder])
    Fs.symlinkSync(Path.join(root, "node_modules"), Path.join(folder, "package/node_modules"))
    return Path.join(folder, "package/src/cli/shoal.js")
  }
  const stopNode = async () => {
    cluster.node("n1").kill("SIGTERM")
    await ended(cluster.node("n1"))
  }

  beforeAll(async () => {
    cluster = await LocalCluster.empty({ entries })
    entries.n1 = unpack("0.3.0")
    await cluster.add("n1")
    await cluster.settled(1)
    for (const [name, [files, text]] of Object.entries(projects)) {
      write(name, files)
      await expectServes(name, text, name, [], entries.n1)
    }
    write("site", { "index.html": "home", "assets/private-9a8b7c6d.json": "{}" })
    await expectServes("site/assets/private-9a8b7c6d.json", "{}", "site", [], entries.n1)
    Fs.rmSync(Path.join(cluster.folder, "site/assets"), { recursive: true })
    await expectServes("site/", "home", "site", [], entries.n1)
    await stopNode()

    entries.n1 = unpack("0.4.0")
    await cluster.add("n1")
    await cluster.settled(1)
    await expectServes("newer", "local", "variables", ["--name", "newer", "--health", "/"], entries.n1)
    write("tabs", { "index.html": "home", "assets/a-BxK3_a9Z.js": "old" })
    await expectServes("tabs/", "home", "tabs", [], entries.n1)
    Fs.rmSync(Path.join(cluster.folder, "tabs/assets"), { recursive: true })
    await expectServes("tabs/", "home", "tabs", [], entries.n1)
    await stopNode()

    entries.n1 = unpack("0.5.0")
    await cluster.add("n1")
    await cluster.settled(1)
    write("soon", { "soon.mjs": `export default () => new Response("soon")` })
    await expectServes("shop", "soon", "soon/soon.mjs", ["--name", "shop"], entries.n1)
    write("blog", { "index.html": "home", "a.html": "page", _redirects: "/:slug.html /index.html 200!" })
    await expectServes("blog/a.html", "page", "blog", [], entries.n1)
    await stopNode()

    delete entries.n1
    await cluster.add("n1")
    await cluster.settled(1)
  }, 300_000)
  afterAll(() => cluster.stop())

  it("serves an earlier version's assets only if the live site was deployed by 0.4.0 or later", async () => {
    assert.strictEqual(await get("site/assets/private-9a8b7c6d.json"), "Not Found")
    assert.strictEqual(await get("tabs/assets/a-BxK3_a9Z.js"), "old")
  })

  it.each(Object.entries(projects))("keeps the entry file of %s until it opts in", async (name, [, entry, script]) => {
    const health = ["--health", "/"]
    for (const _ of [1, 2]) assert.include(await expectServes(name, entry, name, health), "--start-script")
    await expectServes(name, script, name, [...health, "--start-script"])
    assert.notInclude(await expectServes(name, script, name, health), "--start-script")
  })

  it("keeps the start script of a function that 0.4.0 deployed, and names the variables that it overrides", async () => {
    const stderr = await expectServes("newer", "local", "variables", ["--name", "newer", "--health", "/"])
    assert.include(stderr, "the start script of newer sets DB")
  })

  it("runs the start script of a server that replaces a handler file from 0.5.0", async () => {
    write("shop", { ...manifest({ start: "X=script node server.js" }), "server.js": listen("process.env.X") })
    await expectServes("shop", "script", "shop", ["--health", "/"])
  })

  it("applies /:slug.html to a site from 0.5.0 only once it is deployed again", async () => {
    assert.strictEqual(await get("blog/a.html"), "page")
    await expectServes("blog/a.html", "home", "blog")
  })

  it("runs a start script that is added to a new function", async () => {
    write("grown", { "index.js": handler })
    await expectServes("grown", "handler", "grown")
    write("grown", stub)
    await expectServes("grown", "stub", "grown", ["--health", "/"])
  })

  const missing = { devDependencies: { "@babel/cli": "7", concurrently: "9" } }
  it.each([
    ["no-env", "command: node --env-file", {
      ...manifest({ start: "node --env-file=.env a.js" }),
      "a.js": listen(`"handler"`)
    }],
    ["pruned", "needs the program babel", {
      ...manifest({ prestart: "babel src -d dist", start: "node dist/a.js" }, missing),
      "dist/a.js": listen(`"handler"`)
    }],
    ["once", "started no server", {
      ...manifest({ start: "node local.js" }, { main: "handler.js" }),
      "handler.js": handler,
      "local.js": `require("./handler.js")()`
    }],
    ["tools", "needs the program concurrently", {
      ...manifest({ start: `concurrently "tsc -w" "shoal dev ."` }, missing),
      "index.js": handler
    }]
  ])("deploys %s, whose start script cannot serve", async (name, warning, files) => {
    write(name, files)
    assert.match(await expectServes(name, "handler", name, ["--health", "/"]), new RegExp(warning))
  })

  it("never replaces a start script that is in use with the entry file", async () => {
    write("wrapped", stub)
    await expectServes("wrapped", "stub", "wrapped", ["--health", "/"])
    for (const files of [{ "dev.js": "" }, manifest({ start: "concurrently 'node dev.js'" }, missing)]) {
      write("wrapped", files)
      assert.deepStrictEqual([(await deploy("wrapped")).code, await get("wrapped")], [1, "stub"])
    }
  })

  it("takes a handler that reads event.path for a Lambda handler", async () => {
    write("lambda", {
      "index.mjs": "export default async (event) => ({ statusCode: 201, body: String(event.url ?? event.path) })"
    })
    await expectServes("lambda/a", "/a", "lambda")
  })
})
