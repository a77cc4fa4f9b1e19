import { afterAll, expect, it } from "@effect/vitest"
import { filesOf, pathsOf, write } from "../../bundler/Project.ts"
import * as Projects from "./Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

const server = `require("node:http").createServer().listen(process.env.PORT)\n`
const mailer = {
  "fns/mailer/package.json": {},
  "fns/mailer/index.js": `export default () => new Response("mail")`,
  "fns/mailer/function.json": {
    env: { KEY: "PRIVATE" },
    envFile: "production.vars",
    environments: { staging: { envFile: ["../../staging.vars"] } }
  },
  "fns/mailer/production.vars": "KEY=PRIVATE",
  "staging.vars": "KEY=PRIVATE"
}
const workspace = {
  ...mailer,
  "README.md": "old",
  "package.json": { workspaces: ["fns/*"] },
  "fns/shop/package.json": { scripts: { start: "node server.js" } },
  "fns/shop/server.js": server,
  "fns/web/dist/index.html": "page"
}
const declare = (...functions: Array<string>) => ({
  "shoal.json": { name: "all", functions, defaults: { env: { KEY: "PRIVATE" } } }
})

it("keeps a workspace server's version when its README or another function's variables change", async () => {
  const root = projects.write({ ...workspace, ...declare("fns/*") })
  const before = await projects.bundle(`${root}/fns/shop`)
  write(root, {
    "README.md": "new",
    "fns/mailer/production.vars": "",
    "fns/mailer/function.json": `{ "envFile": ["production.vars", "../../staging.vars"], oops`
  })

  expect(pathsOf(before)).toContain("fns/web/dist/index.html")
  expect((await projects.bundle(`${root}/fns/shop`)).assets?.index).toEqual(before.assets?.index)
})

it.each<[string, Projects.Files]>([
  ["its code", { "fns/shop/server.js": `${server}read(root + "README" + extension)` }],
  ["a pattern", { "fns/shop/server.js": `${server}list(/[.](md|txt)$/)` }],
  ["a variable", { "fns/shop/function.json": { env: { PAGE: "../../README.md" } } }],
  ["a variable without a directory", { "fns/shop/function.json": { env: { PAGE: "readme" } } }],
  ["another case", { "fns/shop/server.js": `${server}list(/^readme/i)` }],
  ["the workspace's settings", { "config.json": { page: "README.md" } }]
])("gives a server the README that is named in %s", async (_, files) => {
  expect(pathsOf(await projects.bundle(`${projects.write({ ...workspace, ...files })}/fns/shop`))).toContain(
    "README.md"
  )
})

it.each(["../../README.md", "../.."])("gives a server the README if a flag sets a variable to %s", async (PAGE) => {
  const bundle = await projects.bundle(`${projects.write(workspace)}/fns/shop`, { variables: { PAGE } })
  expect(pathsOf(bundle)).toContain("README.md")
})

it.each<[string, boolean]>([
  [`join(__dirname, "../..", request.url)`, true],
  [`join(__dirname, "..", "..", request.url)`, true],
  [`"../../" + request.url`, true],
  ["`${__dirname}/../..${request.url}`", true],
  ["join(__dirname, `..`, `..`, `${request.url}`)", true],
  ["dirname(dirname(__dirname))", true],
  ["process.env.INIT_CWD", true],
  [`join(__dirname, "..", "web", "dist")`, false],
  [`"../web/dist/" + request.url`, false],
  [`[...list, "loading...", "https://example.com/shop#readme"]`, false]
])("gives the workspace's documents to a server that reads %s: %s", async (path, isIncluded) => {
  const root = projects.write({ ...workspace, "fns/shop/server.js": `${server}const read = (request) => ${path}` })
  expect(pathsOf(await projects.bundle(`${root}/fns/shop`)).includes("README.md")).toBe(isIncluded)
})

const foreign = {
  "fns/mailer/wrangler.toml": `[vars]\r\nKEY = "PRIVATE"`,
  "fns/mailer/wrangler.staging.jsonc": `{ "vars": { "KEY": "PRIVATE" }, oops`,
  "fns/mailer/.dev.vars.staging": "KEY=PRIVATE",
  "fns/mailer/netlify.toml": `[build.environment]\nKEY = "PRIVATE"`,
  "fns/mailer/Fly.toml": Buffer.from(`# café\n[env]\nKEY = "PRIVATE"`, "latin1"),
  "fns/mailer/vercel.json": { env: { KEY: "PRIVATE" } },
  "fns/mailer/app.json": { env: { KEY: { value: "PRIVATE" } } },
  "fns/mailer/ecosystem.config.js": `module.exports = { apps: [{ env_production: { KEY: "PRIVATE" } }] }`,
  "fns/mailer/serverless.yml": "custom: ${file(./keys.${opt:stage}.yml)}\nv: ${file(./package.json):version}",
  "fns/mailer/keys.live.yml": "KEY: PRIVATE",
  "fns/mailer/infra.yaml": "Type: AWS::Serverless::Function\nEnvironment:\n  Variables:\n    KEY: PRIVATE",
  "fns/mailer/stack.yml": "provider:\n  name: openfaas\nenvironment_file:\n  - a.yml\n  - b.yml",
  "fns/mailer/env.yaml": "KEY: PRIVATE",
  "fns/mailer/zappa_settings.json": { live: { environment_variables: { KEY: "PRIVATE" } } },
  "fns/mailer/b.yml": "KEY: PRIVATE",
  "fns/mailer/deploy.sh": "gcloud functions deploy mailer --env-vars-file=google.yaml",
  "fns/mailer/google.yaml": "KEY: PRIVATE"
}

it.each<[string, string, Projects.Files]>([
  ["in a workspace", "fns/shop", { "wrangler.toml": `vars = { KEY = "PRIVATE" }` }],
  ["beside a Worker that is not a member", "fns/shop", { "edge/pay/wrangler.json": { vars: { KEY: "PRIVATE" } } }],
  ["at a workspace's root", ".", {
    "package.json": { workspaces: ["fns/*"], scripts: { start: "node fns/shop/server.js" } }
  }],
  ["at a project's root", ".", {
    ...declare(".", "fns/mailer"),
    "package.json": {},
    "function.json": { command: "sh run" },
    run: ""
  }]
])("gives a server %s no variables from other platforms' files", async (_, path, files) => {
  const kept = {
    "fns/shop/app.json": { env: { OWN: "1" } },
    "fns/web/vercel.json": { cleanUrls: true },
    "fns/web/app.json": { env: "prod" },
    "public/demo/wrangler.toml": `[vars]\nKEY = "sample"`,
    "fns/web/package.json": {},
    "fns/web/dist/app.json": { env: "browser" },
    "fns/mailer/openapi.yml": "variables: {}"
  }
  const bundle = await projects.bundle(`${projects.write({ ...workspace, ...foreign, ...kept, ...files })}/${path}`)
  expect(Object.entries(filesOf(bundle)).filter(([, text]) => text.includes("PRIVATE"))).toEqual([])
  expect(pathsOf(bundle)).toEqual(expect.arrayContaining([...Object.keys(kept), "fns/mailer/package.json"]))
  expect(bundle.notices?.join()).toContain("excluded files that may contain credentials")
})

it.each<[string, Projects.Files]>([
  ["fns/shop/wrangler.toml", { "fns/shop/wrangler.toml": "[vars]" }],
  ["fns/mailer/wrangler.toml", { "fns/shop/function.json": { files: ["../mailer/wrangler.toml"] } }],
  ["fns/mailer/vercel.json", { "fns/shop/server.js": `${server}require("fs").readFileSync("../mailer/vercel.json")` }],
  ["fns/mailer/wrangler.example.toml", { "fns/mailer/wrangler.example.toml": "[vars]" }],
  ["examples/hello/wrangler.toml", { "examples/hello/wrangler.toml": "[vars]" }]
])("gives a project's server %s, which it owns or names", async (path, files) => {
  const root = projects.write({ ...workspace, ...declare("fns/*"), ...foreign, ...files })
  expect(pathsOf(await projects.bundle(`${root}/fns/shop`))).toContain(path)
})

it("gives a server a file that belongs to no function, and says that a neighbor reads it", async () => {
  const files = { "fns/mailer/serverless.yml": "custom: ${file(../../config/${opt:stage}.yml)}", "config/live.yml": "" }
  const bundle = await projects.bundle(`${projects.write({ ...workspace, ...declare("fns/*"), ...files })}/fns/shop`)
  expect(pathsOf(bundle)).toContain("config/live.yml")
  expect(bundle.notices?.join()).toMatch(/another function reads its variables: \S*live.yml/)
})

it.each<[boolean, Projects.Files]>([
  [true, {}],
  [false, { "fns/config/wrangler.toml": "" }],
  [false, { "fns/config/app.yaml": "env_variables:\n  KEY: 1" }],
  [false, { "fns/config/vercel.json": { env: { KEY: "1" } } }]
])("gives a server its own library's data (%s), unless that is deployed too: %j", async (isIncluded, files) => {
  const root = projects.write({
    ...workspace,
    "fns/shop/package.json": { dependencies: { config: "*" }, scripts: { start: "node server.js" } },
    "fns/config/package.json": { name: "config" },
    "fns/config/app.json": { environment: { name: "live" } },
    ...files
  })
  expect(pathsOf(await projects.bundle(`${root}/fns/shop`)).includes("fns/config/app.json")).toBe(isIncluded)
})

it.each<[string, Projects.Files]>([
  ["never names it", {}],
  ["lists it under files", { "fns/shop/function.json": { files: ["../mailer"] } }],
  ["has no project", { "shoal.json": {} }]
])("gives a server a neighbor without its variables, if the server %s", async (_, files) => {
  const bundle = await projects.bundle(`${projects.write({ ...workspace, ...declare("fns/*"), ...files })}/fns/shop`)
  expect(pathsOf(bundle)).toContain("fns/mailer/index.js")
  expect(Object.values(filesOf(bundle)).join()).not.toContain("PRIVATE")
})

it.each([".", "./"])("publishes only the site at a root that is listed as %s", async (glob) => {
  const bundle = await projects.bundle(projects.write({
    ...mailer,
    ...declare(glob, "fns/*"),
    "fns/mailer/index.js": `import { text } from "../../lib/text.js"\nexport default () => new Response(text)`,
    "lib/text.js": `export const text = "mail"`,
    "index.html": "page"
  }))
  expect([bundle.name, bundle.plan?.public?.files]).toEqual(["all", ["index.html"]])
})

it("gives a server the shared env file that it reads, and a directory that is named like a document", async () => {
  const files = {
    "fns/shop/server.js": `${server}require("fs").readFileSync("../../staging.vars")`,
    "changelog/1.json": {}
  }
  const bundle = await projects.bundle(`${projects.write({ ...workspace, ...files })}/fns/shop`)
  expect(pathsOf(bundle)).toEqual(expect.arrayContaining(["staging.vars", "changelog/1.json"]))
  expect(bundle.notices?.join()).not.toContain("staging.vars")
})

it.each<[string, Projects.Files]>([
  ["fns", {}],
  [".", { "function.json": { public: ["**", "fns/mailer/logo.svg"] } }]
])("publishes a nested function's image from the site at %s", async (site, files) => {
  const root = projects.write({
    ...mailer,
    ...declare(site, "fns/*"),
    ...files,
    [`${site}/index.html`]: "page",
    "fns/mailer/logo.svg": ""
  })
  const bundle = await projects.bundle(`${root}/${site}`)
  expect(bundle.plan?.public?.files.join()).toContain("mailer/logo.svg")
  expect(Object.values(filesOf(bundle)).join()).not.toContain("PRIVATE")
})

it("gives a command at the root no other function's variables", async () => {
  const root = projects.write({ ...mailer, ...declare(".", "fns/*"), "function.json": { command: "sh run" }, run: "" })
  expect(Object.values(filesOf(await projects.bundle(root))).join()).not.toContain("PRIVATE")
})
