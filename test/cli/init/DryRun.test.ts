import { afterAll, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Projects from "../deploy/Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

const handler = "export default () => new Response()"
const listener = `self.addEventListener("fetch", (event) => event.respondWith(new Response()))`
const astro = {
  "package.json": { devDependencies: { astro: "*" } },
  "dist/server/entry.mjs": `import "./pages/index.mjs"`,
  "dist/server/pages/index.mjs": `export const token = "inlined"`,
  "dist/client/logo.svg": ""
}
const vercel = { "vercel.json": {}, "api/ping.js": handler }
const assets = {
  "wrangler.json": { compatibility_date: "2025-06-01", assets: { directory: "public" } },
  "public/a.txt": ""
}

const initAndBundle = async (files: Projects.Files, flags: Parameters<typeof projects.init>[1] = {}) => {
  const directory = projects.write(files)
  return { ...await projects.init(directory, flags), bundle: await projects.bundle(directory) }
}

it("keeps a framework's server, and names the function that cannot run beside it", async () => {
  const { bundle, printed, settings } = await initAndBundle({ ...astro, ...vercel })
  expect([bundle.style, bundle.plan?.public]).toEqual(["framework", undefined])
  expect(settings.warnings).toEqual([expect.stringContaining("api/ping.js: does not run")])
  expect(printed).toMatch(/Plan .*\n.*is an Astro build/)
})

it("withholds a server's build from the site, if the functions are requested instead", async () => {
  const { bundle, printed } = await initAndBundle({ ...astro, ...vercel }, { from: "vercel" })
  expect(bundle.plan).toMatchObject({ routes: [{ file: "api/ping.js" }], public: { files: ["client/logo.svg"] } })
  expect(printed).toContain("take the place of `node dist/server/entry.mjs`")
})

it("still blocks a server that Vercel's middleware protects", async () => {
  const { settings } = await projects.init(projects.write({ ...astro, ...vercel, "middleware.js": handler }))
  expect(settings.blocked).toContain("middleware.js")
})

it("prefers a declared Worker to a framework's server", async () => {
  const { bundle } = await initAndBundle({ ...astro, "wrangler.json": { main: "a.js" }, "a.js": handler })
  expect(bundle.plan?.routes).toMatchObject([{ file: "a.js" }])
})

it("keeps a handler beside a browser's service worker, but not a Worker's own module", async () => {
  const { bundle } = await initAndBundle({ "index.js": handler, "worker.js": listener })
  expect(bundle.plan).toEqual({ handler: expect.stringContaining("fetch") })
  expect(bundle.printed).not.toContain("worker.js")

  const { settings } = await initAndBundle({ "handler.js": handler, "worker.js": `import "./handler"\n${listener}` })
  expect(settings.routes).toMatchObject([{ file: "worker.js" }])
})

const local = `require("node:http").createServer().listen(3000)`

it.each<[string, boolean, Projects.Files]>([
  ["a helper", true, { "index.js": "module.exports = { slug: (text) => text }" }],
  ["a Lambda handler", false, { "index.js": "exports.run = async (event) => ({ statusCode: 200 })" }],
  ["a wrapped handler", false, { "index.js": "const wrap = (f) => f\nexports.run = wrap((event) => ({}))" }],
  ["a server that a package starts", false, {
    "index.js": `require("hapi").start()\nexports.slug = (text) => text`,
    "node_modules/hapi/index.js": "exports.start = () => {}"
  }],
  ["a server", false, { "server.js": local, "package.json": { scripts: { dev: "node server.js" } } }]
])("beside %s, deploys a lone script as a Worker: %s", async (_, isWorker, files) => {
  const { bundle } = await initAndBundle({ ...files, "worker.js": listener })
  expect(bundle.plan?.routes?.map(({ file }) => file)).toEqual(isWorker ? ["worker.js"] : undefined)
})

it("runs the entry file that a script passes to Wrangler", async () => {
  const scripts = {
    dev: "wrangler dev mock.js",
    other: "wrangler deploy -c other.toml other.js",
    deploy: "npx wrangler deploy --minify src/api.js"
  }
  const files = { ...assets, "package.json": { scripts }, "src/api.js": handler }
  const { bundle } = await initAndBundle(files)
  expect(bundle.plan).toMatchObject({ routes: [{ file: "src/api.js" }], public: { files: ["a.txt"] } })
  expect((await projects.init(projects.write(files), { runtime: "workerd" })).settings.workerd.main).toBe("src/api.js")
})

it.each([
  "wrangler versions upload src/api.js",
  "wrangler deploy --outfile out.js src/api.js",
  "wrangler --env production deploy src/api.js",
  "wrangler deploy --name chart.js --script=src/api.js",
  "wrangler deploy src/admin.js --name admin && wrangler deploy src/api.js",
  "wrangler deploy src/admin.js -e admin && wrangler deploy src/api.js"
])(
  "finds the entry file in `%s`",
  async (deploy) => {
    const files = { ...assets, "package.json": { scripts: { deploy } }, "src/api.js": handler }
    expect((await projects.init(projects.write(files))).settings.routes).toMatchObject([{ file: "src/api.js" }])
  }
)

it("deploys assets that have no home page", async () => {
  const { bundle } = await initAndBundle(assets)
  expect(bundle).toMatchObject({ runtime: "static", plan: { public: { files: ["a.txt"] } } })
})

it.each(["handler", "workerd"])("plans a %s without running its build", async (runtime) => {
  const build = { command: "touch built" }
  const directory = projects.write({ "wrangler.json": { main: "a.js", build }, "a.js": handler })
  const { printed } = await projects.init(directory, { runtime, json: true })
  expect(JSON.parse(printed).plan.status).toBe(runtime === "handler" ? "ready" : "unavailable")
  expect(Fs.readdirSync(directory)).toEqual(["a.js", "function.json", "wrangler.json"])
})

it("succeeds for a project that does not deploy yet, and says why", async () => {
  const { printed } = await projects.init(projects.write({ "package.json": astro["package.json"] }))
  expect(printed).toMatch(/No plan yet.*\n.*npm run build/)
})
