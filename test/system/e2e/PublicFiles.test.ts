/** Plants private files in generated projects, and requests every path after `shoal init` and a deploy. Set
 * `SHOAL_TEST_SEED` to generate other projects. */
import * as Path from "node:path"
import process from "node:process"
import { afterAll, expect, it } from "vitest"
import type * as Platforms from "../../../src/bundler/Platforms.ts"
import * as Project from "../../bundler/Project.ts"
import * as Choices from "../../cli/init/Choices.ts"
import { LocalCluster, shoal } from "./LocalCluster.ts"

type Files = Record<string, string>

const cluster = await LocalCluster.start(1)
afterAll(() => cluster.stop())
const node = cluster.node("n1")
const seed = Number(process.env["SHOAL_TEST_SEED"] ?? 1)
const { pick, several } = Choices.make(seed)
const mark = "/* PRIVATE */"
const json = JSON.stringify

const run = async (...args: ReadonlyArray<string>): Promise<string> => {
  const { code, stderr } = await shoal(args)
  expect(code, stderr).toBe(0)
  return stderr
}
const write = (name: string, files: Files): string => {
  const folder = Path.join(cluster.folder, name)
  Project.write(folder, files)
  return folder
}
const deploy = (folder: string) => run("deploy", folder, "--startup-timeout=2m", "--server", node.http)

const plant = (...folders: ReadonlyArray<string>): Files =>
  Object.fromEntries(
    folders.flatMap((folder) =>
      several(5, () =>
        folder + pick(["", "exports/", "a b/", "[id]/"]) +
        pick(["customers.csv", "notes.html", "config.json", "app.db", "scan.png"]))
    ).map((path) => [path, mark])
  )

const listener = `${mark} module.exports = (req, res) => res.end()`
const lambda = { "a.js": `${mark} exports.handler = async () => ({ statusCode: 200 })` }
const site = pick(["", "public/"])
const pages = { [`${site}index.html`]: "", [`${site}robots.txt`]: "public" }

/** Each marked file is one that the platform would not serve. */
const projects: Record<Platforms.Id | "vercel-builds" | "vercel-site" | `cloudflare-${string}`, Files> = {
  vercel: {
    ...pages,
    ...plant("api/", `${site}drafts/`),
    "vercel.json": "{}",
    "api/a.js": listener,
    ".vercelignore": "drafts\n!*.html"
  },
  "vercel-builds": {
    ...plant("", "public/"),
    "robots.txt": "public",
    "app.js": listener,
    "vercel.json": json({
      builds: [
        { src: "app.js", use: "@vercel/node" },
        { src: pick(["robots.txt", "*.txt", "**/*.{txt,css}"]), use: "@vercel/static" }
      ],
      rewrites: [{ source: "/(.*)", destination: "/app.js" }]
    })
  },
  "vercel-site": {
    ...plant("", site),
    ...pages,
    "vercel.json": "{}",
    ".vercelignore": "*\n!public\n!index.html\n!*.txt\n!vercel.json"
  },
  netlify: {
    ...plant("", "netlify/functions/"),
    "netlify.toml": `[build]\npublish = "site"`,
    "site/robots.txt": "public",
    "netlify/functions/a.js": lambda["a.js"]
  },
  cloudflare: {
    ...plant("", site),
    ...pages,
    [`${site}.assetsignore`]: "*\n!robots.txt",
    "wrangler.json": json({
      name: "a",
      compatibility_date: "2025-06-01",
      main: "a.js",
      assets: { directory: `./${site}`, binding: "ASSETS" }
    }),
    "a.js": `${mark} export default { fetch: (request, env) => env.ASSETS.fetch(request) }`
  },
  "cloudflare-pages": {
    ...pages,
    ...plant("functions/"),
    "functions/a.js": `export const onRequest = () => new Response() ${mark}`
  },
  "cloudflare-build": {
    "package.json": json({ devDependencies: { astro: "*" } }),
    "wrangler.json": json({ name: "a", compatibility_date: "2025-06-01", main: "a.js", assets: { directory: "dist" } }),
    "a.js": "export default { fetch: () => new Response() }",
    "dist/robots.txt": "public",
    "dist/server/entry.mjs": mark,
    "dist/server/pages/index.mjs": mark
  },
  "cloudflare-dashboard": {
    ...plant("", "public/"),
    "package.json": json({ scripts: { deploy: "wrangler pages deploy build" } }),
    "index.html": mark,
    "build/robots.txt": "public",
    "functions/a.js": `export const onRequest = () => new Response() ${mark}`
  },
  "cloudflare-guarded": {
    ...plant(site),
    ...pages,
    [`${site}lib/open.js`]: `export default /robots|lib/ ${mark}`,
    [`${site}_worker.js`]: `import open from "./lib/open.js"; export default { fetch: (request, env) =>
      open.test(request.url) ? env.ASSETS.fetch(request) : new Response(null, { status: 401 }) } ${mark}`
  },
  "cloudflare-root": {
    ...plant("drafts/"),
    "function.json": json({ private: ["drafts"] }),
    "index.html": "",
    "robots.txt": "public",
    "lib/settings.js": `export default "" ${mark}`,
    "functions/a.js": `import text from "../lib/settings.js"\nexport const onRequest = () => new Response(text) ${mark}`
  },
  serverless: {
    ...plant("", "public/"),
    ...lambda,
    "serverless.yml": "functions: { a: { handler: a.handler, url: true } }"
  },
  sam: {
    ...plant("", "public/"),
    ...lambda,
    "template.yaml": "Resources: { A: { Type: AWS::Serverless::Function, " +
      "Properties: { Handler: a.handler, FunctionUrlConfig: { AuthType: NONE } } } }"
  },
  google: { ...plant("", "public/"), "index.js": `exports.hi = (req, res) => res.end() ${mark}` },
  openfaas: {
    ...plant("", "a/"),
    "stack.yml": "provider: { name: openfaas }\nfunctions: { openfaas: { lang: node22, handler: a } }",
    "a/handler.js": `${mark} module.exports = async (event, context) => context.succeed("")`
  }
}

const onWorkerd = Object.entries(projects).filter(([name]) => name.startsWith("cloudflare"))
  .map(([name, files]): [string, Files] => [`${name}-workerd`, files])

it.each([...Object.entries(projects), ...onWorkerd])(
  `serves no private file of a %s project (SHOAL_TEST_SEED=${seed})`,
  async (name, files) => {
    const folder = write(name, files)
    await run("init", folder, "--force", ...name.endsWith("-workerd") ? ["--runtime=workerd"] : [])
    await deploy(folder)
    const hasSite = Object.values(files).includes("public")
    await expect.poll(() => node.call(`/function/${name}/robots.txt`)).toMatchObject({
      status: 200,
      ...hasSite && { body: "public" }
    })
    // Any directory could have become the site's root.
    for (
      const path of Object.keys(files).flatMap((file) => file.split("/").map((_, at, all) => all.slice(at).join("/")))
    ) {
      const { body, status } = await node.call(`/function/${name}/${encodeURI(path)}`)
      expect(status, path).toBeLessThan(500)
      expect(body, path).not.toContain(mark)
    }
  }
)

it.each([
  ["site", { main: "public" }],
  ["routes", { static: "public", routes: [{ path: "/a", file: "server.js", type: "node" }] }],
  ["server", { static: "public", main: "server.js" }]
])("names the files that the previous version withheld: %s", async (name, settings) => {
  const first = await deploy(write(name, {
    "function.json": json({ ...settings, name, public: ["public/*"], private: ["*.csv"] }),
    "server.js": `require("node:http").createServer((_, response) => response.end()).listen(process.env.PORT)`,
    "public/index.html": "home",
    "public/a.csv": mark,
    "public/drafts/b.html": mark
  }))
  expect(first).toMatch(/not public: .*drafts.*not public: .*a\.csv/s)
  await expect.poll(() => node.call(`/function/${name}/`)).toMatchObject({ body: "home" })
  for (const path of ["a.csv", "drafts/b.html"]) {
    expect((await node.call(`/function/${name}/${path}`)).body).not.toBe(mark)
  }
  const second = await deploy(write(name, { "function.json": json({ ...settings, name }), "public/new.html": "" }))
  expect(second).toContain("the previous version withheld: a.csv, drafts/b.html. ")
})

it("names the files that a server's previous version excluded", async () => {
  const settings = { static: "public", main: "server.js" }
  await deploy(write("excluded", {
    "function.json": json({ ...settings, files: ["!public/*.csv"] }),
    "server.js": `require("node:http").createServer((_, response) => response.end()).listen(process.env.PORT)`,
    "public/index.html": "",
    "public/a.csv": mark
  }))
  const second = await deploy(write("excluded", { "function.json": json(settings), "public/new.html": "" }))
  expect(second).toContain("the previous version withheld: a.csv. ")
})

it.each([
  ["site", { main: "public" }],
  ["server", { static: "public", main: "server.js" }]
])("serves an older version's asset only if no new rule may cover it: %s", async (kind, settings) => {
  const name = `recent-${kind}`
  const publish = (asset: string, more: object = {}) =>
    deploy(write(`${asset}/${name}`, {
      "function.json": json({ ...settings, name, ...more }),
      "server.js": `require("node:http").createServer((_, res) => res.writeHead(404).end()).listen(process.env.PORT)`,
      "public/index.html": asset,
      [`public/assets/${asset}.js`]: asset
    }))
  const statusOf = async (live: string, asset: string): Promise<number> => {
    await expect.poll(() => node.call(`/function/${name}/`)).toMatchObject({ body: live })
    return (await node.call(`/function/${name}/assets/${asset}.js`)).status
  }
  const rules = { private: ["admin.*"] }
  await publish("admin.3f2a9c1d")
  await publish("app.1b2a9c1d")
  expect(await statusOf("app.1b2a9c1d", "admin.3f2a9c1d")).toBe(200)
  await publish("app.2b2a9c1d", rules)
  expect(await statusOf("app.2b2a9c1d", "admin.3f2a9c1d")).toBe(404)
  await publish("app.3b2a9c1d", rules)
  expect(await statusOf("app.3b2a9c1d", "app.2b2a9c1d")).toBe(200)

  write(`app.3b2a9c1d/${name}`, { ".surgeignore": "app.3*" })
  await publish("app.3b2a9c1d", rules)
  await expect.poll(() => statusOf("app.3b2a9c1d", "app.3b2a9c1d")).toBe(404)
})

it("sets NODE_ENV without a domain, unless the function does", async () => {
  const code = { "index.js": "export default () => new Response(process.env.NODE_ENV)" }
  await deploy(write("mode", code))
  await deploy(write("own-mode", { ...code, "function.json": json({ env: { NODE_ENV: "staging" } }) }))
  expect(await node.call("/function/mode")).toMatchObject({ body: "production" })
  expect(await node.call("/function/own-mode")).toMatchObject({ body: "staging" })
})

it("gives a Worker on workerd more than its grace period to finish a task", async () => {
  const folder = write("tasks", {
    "function.json": json({ workerd: {}, graceMs: 500 }),
    "wrangler.json": json({ name: "tasks", compatibility_date: "2025-06-01", main: "a.js" }),
    "a.js": `import { waitUntil } from "cloudflare:workers"
      export default { fetch() {
        waitUntil(scheduler.wait(4000).then(() => console.log("task finished")))
        return new Response("accepted")
      } }`
  })
  await deploy(folder)
  expect(await node.call("/function/tasks")).toMatchObject({ body: "accepted" })
  await run("restart", "tasks", "--server", node.http)
  await expect.poll(async () => (await shoal(["logs", "tasks", "--server", node.http])).stdout, { timeout: 15_000 })
    .toContain("task finished")
})

it("gives a Worker the path of its route, on a domain and at its own URL", async () => {
  const folder = write("routed", {
    "wrangler.json": json({ main: "a.js", routes: ["routed.test/api/*"] }),
    "a.js": "export default { fetch: (request) => new Response(new URL(request.url).pathname) }"
  })
  await run("init", folder)
  await run("deploy", folder, "--domain", "routed.test/api", "--server", node.http)
  await expect.poll(() => node.call("/api/ping", { headers: { host: "routed.test" } })).toMatchObject({
    body: "/api/ping"
  })
  expect(await node.call("/function/routed/api/ping")).toMatchObject({ body: "/api/ping" })
})
