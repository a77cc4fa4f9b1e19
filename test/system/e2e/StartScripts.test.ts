/** Deploys projects that have both a start script and an entry file. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import * as Path from "node:path"
import * as Project from "../../bundler/Project.ts"
import { LocalCluster, shoal } from "./LocalCluster.ts"

const listen = (text: string) => `require("node:http").createServer((q, r) => r.end(${text})).listen(process.env.PORT)`
const handler = `module.exports = () => new Response("handler")`
const manifest = (scripts: object, fields: object = {}) => ({ "package.json": JSON.stringify({ scripts, ...fields }) })

const stub = {
  ...manifest({ start: "node dev.js" }, { main: "index.js" }),
  "index.js": handler,
  "dev.js": listen(`"stub"`)
}

describe("a deploy", () => {
  let cluster: LocalCluster
  const deploy = (folder: string, flags: ReadonlyArray<string> = []) =>
    shoal(
      ["deploy", Path.join(cluster.folder, folder), "--server", cluster.node("n1").http, ...flags]
    )
  const get = async (path: string) => (await cluster.node("n1").call(`/function/${path}`)).body
  const expectServes = async (name: string, text: string, ...args: Parameters<typeof deploy>) => {
    const { code, stderr } = await deploy(...args)
    assert.deepStrictEqual([code, await get(name)], [0, text], stderr)
    return stderr
  }
  const write = (name: string, files: Record<string, string>) => Project.write(Path.join(cluster.folder, name), files)

  beforeAll(async () => {
    cluster = await LocalCluster.start(1)
  })
  afterAll(() => cluster.stop())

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
