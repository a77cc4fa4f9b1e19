/** Deploys sites and a server's static directory with the CLI, and requests them from every node. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { expect, it } from "vitest"
import * as Project from "../../bundler/Project.ts"
import { shoal } from "./LocalCluster.ts"
import * as SharedCluster from "./SharedCluster.ts"

const cluster = await SharedCluster.use()

const deploy = (name: string, files: Record<string, string>, ...flags: ReadonlyArray<string>) => {
  const folder = Path.join(cluster.folder, name)
  Fs.rmSync(folder, { recursive: true, force: true })
  Project.write(folder, files)
  return shoal(["deploy", folder, ...flags, "--server", cluster.node("n1").http])
}

const expectEverywhere = async (path: string, expected: object): Promise<void> => {
  for (const node of cluster.alive) await expect.poll(() => node.call(`/function/${path}`)).toMatchObject(expected)
}

it("applies a site's rules, keeps its old assets, and rejects a redirect loop", async () => {
  const first = await deploy("site", { "assets/a-111.js": "one", "notes.txt": "" }, "--runtime", "static")
  expect(first.code, first.stderr).toBe(0)
  const second = await deploy("site", {
    "index.html": "home",
    _redirects: "\ufeff/old /\r\n/api/* https://api.test/:splat 200\r\n",
    _headers: "/*\n  X-Frame-Options: DENY"
  })
  expect(second).toMatchObject({ code: 0, stderr: expect.stringContaining("_redirects:2 is ignored") })
  const third = await deploy("site", { "index.html": "loop", _redirects: "/a /b\n/b /a" })
  expect(third).toMatchObject({ code: 1, stderr: expect.stringContaining("redirect loop that starts on line 1") })
  await expectEverywhere("site/", { body: "home", headers: { "x-frame-options": "DENY" } })
  await expectEverywhere("site/old", { status: 301, headers: { location: "/function/site/" } })
  await expectEverywhere("site/assets/a-111.js", { status: 200, body: "one" })
  for (const path of ["notes.txt", "_redirects"]) await expectEverywhere(`site/${path}`, { status: 404 })
})

it("serves a static directory before the server", async () => {
  const { code, stderr } = await deploy(
    "app",
    {
      "function.json": JSON.stringify({ static: "public" }),
      "package.json": JSON.stringify({ scripts: { start: "node server.js" } }),
      "server.js": `require("node:http").createServer((_, response) => response.end("app")).listen(process.env.PORT)`,
      "public/style.css": "css"
    },
    "--health",
    "/"
  )
  expect(code, stderr).toBe(0)
  await expectEverywhere("app/style.css", { body: "css", headers: { "content-type": "text/css; charset=utf-8" } })
  await expectEverywhere("app/server.js", { body: "app" })
})
