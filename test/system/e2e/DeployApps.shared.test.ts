/** Tests `shoal deploy` with each runtime on a real node. */
import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Project from "../../bundler/Project.ts"
import { shoal } from "./LocalCluster.ts"
import * as SharedCluster from "./SharedCluster.ts"

const cluster = await SharedCluster.use()

describe("shoal deploy", () => {
  const deploy = async (name: string, files: Record<string, string>, ...flags: ReadonlyArray<string>) => {
    const folder = Path.join(cluster.folder, name)
    Project.write(folder, files)
    const run = await shoal(["deploy", folder, "--server", cluster.node("n1").http, ...flags])
    assert.strictEqual(run.code, 0, run.stderr)
    return run
  }
  const get = async (path: string) =>
    (await cluster.node("n1").call(`/function/${path}`, { headers: { accept: "text/html" } })).body

  it("runs a TypeScript server as the main module, in a writable directory", async () => {
    const { stderr } = await deploy(
      "counter",
      {
        "package.json": "{}",
        "count.txt": "40",
        "src/next.ts": `import fs from "node:fs"
export const next = (): string => (fs.writeFileSync("count.txt", String(Number(fs.readFileSync("count.txt")) + 1)), fs.readFileSync("count.txt", "utf8"))`,
        "src/index.ts": `import { createServer } from "node:http"
import { next } from "./next"
if (require.main === module) createServer((_, res) => res.end(next())).listen(3000)`
      },
      "--instances",
      "1"
    )
    assert.match(
      stderr,
      /^counter runs as a process because .*index\.ts starts its own server\ncommand: node src\/index\.ts\nwarning: relative paths .*--runtime worker/
    )
    assert.deepStrictEqual([await get("counter"), await get("counter")], ["41", "42"])
  })

  it("runs a command with its directory, minus credentials", async () => {
    const { stderr } = await deploy("command", {
      "function.json": JSON.stringify({ command: [process.execPath, "serve.cjs"], files: ["!*.log"] }),
      "serve.cjs":
        `require("http").createServer((_, res) => res.end(require("fs").readdirSync(".").join())).listen(process.env.PORT, process.env.HOST)`,
      ".env": "A=1",
      "debug.log": ""
    })
    assert.match(stderr, /warning: excluded files that may contain credentials: \S*\.env\./)
    assert.strictEqual(await get("command"), ".shoal-launch.json,serve.cjs")
  })

  it("runs a Procfile under Bash, with a package's program, and names node-options", async () => {
    const program = Path.join(cluster.folder, "heroku/node_modules/@acme/serve/cli.js")
    Fs.mkdirSync(Path.dirname(program), { recursive: true })
    Fs.writeFileSync(program, "", { mode: 0o755 })
    const { stderr } = await deploy("heroku", {
      "Procfile": "web: source ./vars.sh && if [[ $MODE != dev ]]; then npx @acme/serve; else exit 1; fi",
      "vars.sh": "export GREETING=hello",
      ".npmrc": "node-options=--enable-source-maps",
      "package.json": JSON.stringify({ dependencies: { "@acme/serve": "1" } }),
      "node_modules/@acme/serve/package.json": JSON.stringify({ name: "@acme/serve", bin: { "acme-serve": "cli.js" } }),
      "node_modules/.bin/acme-serve": "",
      "node_modules/@acme/serve/cli.js": "#!/usr/bin/env node\n" +
        `require("http").createServer((_, res) => res.end(process.env.GREETING)).listen(process.env.PORT)`
    })
    assert.include(stderr, "node-options in .npmrc is not applied")
    assert.strictEqual(await get("heroku"), "hello")
  })

  it("compares engines with the cluster's Node.js, and names its version when an app fails to start", async () => {
    const app = (node: string) => ({
      "package.json": JSON.stringify({ engines: { node } }),
      "index.js": "module.exports = () => new Response()"
    })
    const mismatch = `asks for Node.js 18.x, but the cluster runs ${process.versions.node}`
    assert.include((await deploy("engines", app("18.x"))).stderr, mismatch)
    for (const range of [">= 18", "lts"]) assert.notInclude((await deploy("engines", app(range))).stderr, "Node.js")
    const folder = Path.join(cluster.folder, "engines")
    for (const [range, text] of [["18.x", mismatch], ["*", `runs Node.js ${process.versions.node}`]] as const) {
      Project.write(folder, { ...app(range), "index.js": "module.exports = require('buffer').Gone.prototype" })
      assert.include((await shoal(["deploy", folder, "--server", cluster.node("n1").http])).stderr, text)
    }
  })

  it("names the app.json fields that it ignores, even in a dry run", async () => {
    const files = { "index.js": "module.exports = () => new Response()", "app.json": `{ "cron": [] }` }
    assert.include((await deploy("dokku", files, "--dry-run")).stderr, "app.json is not applied: cron")
  })

  it("sends an app's new domain in its health checks", async () => {
    const files = {
      "package.json": "{}",
      "index.js": `require("http").createServer((req, res) =>
        res.writeHead(req.url === "/up" && req.headers.host !== "picky.example.com" ? 400 : 200).end("ok")
      ).listen(process.env.PORT)`
    }
    await deploy("picky", files, "--domain", "picky.example.com", "--health", "/up")
    const restart = await shoal(["restart", "picky", "--server", cluster.node("n1").http])
    assert.strictEqual(restart.code, 0, restart.stderr)
  })

  it("serves a single-page app, but not after a dry run", async () => {
    const files = { "index.html": `<script src="main.js"></script>`, "main.js": "alert(1)" }
    assert.match((await deploy("site", files, "--dry-run")).stdout, /8 B {2}main\.js\nwould deploy site/)
    assert.strictEqual((await cluster.node("n1").call("/function/site/")).status, 404)
    await deploy("site", files, "--spa")
    assert.deepStrictEqual([await get("site/a/b"), await get("site/main.js")], Object.values(files))
  })

  it("keeps the variables of earlier flags, and names those that --replace removes", async () => {
    const files = {
      "index.js": `export const handler = async (event) => ({ statusCode: 200, body: process.env.A + process.env.B })`
    }
    const first = await deploy("hook", files, "--env", "A=a", "--env", "B=b")
    assert.match(first.stderr, /runs as a worker because .*\nhandler: lambda /)
    const second = await deploy("hook", files, "--env", "B=c", "--keep-env", "--concurrency", "1")
    assert.notInclude(second.stderr, "warning")
    assert.strictEqual(await get("hook"), "ac")
    assert.match((await deploy("hook", files, "--env", "B=d", "--replace")).stdout, /removed: concurrency, env\.A\n/)
  })
})
