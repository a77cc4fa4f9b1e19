/** The notes and blocks that keep a translation from losing an access check or an app. */
import { afterAll, expect, it } from "@effect/vitest"
import * as Path from "node:path"
import * as Project from "../../bundler/Project.ts"
import * as Projects from "../deploy/Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

const translate = (files: Projects.Files) =>
  projects.init(projects.write({ "a.js": "exports.get = () => {}", ...files }))
const sam = (Properties: object) => ({
  "template.json": {
    Resources: {
      Api: { Type: "AWS::Serverless::HttpApi", Properties },
      A: {
        Type: "AWS::Serverless::Function",
        Properties: { Handler: "a.get", Events: { E: { Type: "HttpApi", Properties: { ApiId: { Ref: "Api" } } } } }
      }
    }
  }
})
const serverless = (rest: object) => ({
  "serverless.json": { functions: { a: { handler: "a.get", events: [{ httpApi: "GET /a" }] } }, ...rest }
})

it.each([
  ["TruststoreUri", sam({ Domain: { DomainName: "a.test", MutualTlsAuthentication: { TruststoreUri: "s3://b/t" } } })],
  ["DisableExecuteApiEndpoint", sam({ DisableExecuteApiEndpoint: true })],
  ["tlsTruststoreUri", serverless({ custom: { customDomain: { tlsTruststoreUri: "s3://b/t" } } })],
  ["disableDefaultEndpoint", serverless({ provider: { httpApi: { disableDefaultEndpoint: true } } })]
])("blocks the routes behind %s", async (key, files) => {
  expect((await translate(files)).settings.routes).toMatchObject([{ blocked: expect.stringContaining(key) }])
})

it.each([
  ["Domain.Novelty.B", sam({ Domain: { Novelty: { A: 1, B: 2 } } })],
  ["custom.gate.b", serverless({ plugins: ["gate"], custom: { gate: { a: 1, b: 2 } } })],
  ["workers_dev", { "wrangler.json": { main: "a.js", workers_dev: false } }],
  ["novelty[0].id", { "wrangler.json": { main: "a.js", novelty: [{ name: "A", id: 1 }] } }],
  ["supabase/functions/users", { "index.html": "", "supabase/functions/users/index.ts": "" }],
  ["Supabase", { "index.html": "", "vercel.json": {}, "supabase/functions/users/index.ts": "" }],
  ["Deno", { "main.ts": "", "deno.json": {} }],
  ["hello/function.json", { "host.json": {}, "hello/function.json": {} }]
])("makes every deploy warn about %s", async (text, files) => {
  expect((await translate(files)).settings.warnings.join()).toContain(text)
})

it("does not warn about an API's harmless settings", async () => {
  const { settings } = await translate(sam({ DisableExecuteApiEndpoint: false, AccessLogSettings: { Format: "a" } }))
  expect([settings.warnings, settings.routes[0].blocked]).toEqual([undefined, undefined])
})

it.each([{}, { "index.html": "" }, { "public/index.html": "" }])(
  "keeps a Python app deployable beside %j",
  async (site) => {
    const directory = projects.write({
      "vercel.json": {},
      Procfile: "web: python3 api/index.py",
      "api/index.py": "",
      ...site
    })
    expect((await projects.init(directory)).printed).not.toContain("static files from .")
    const { assets, command } = await projects.bundle(directory)
    expect(command).toBe("python3 api/index.py")
    expect(assets?.listing.map(({ path }) => path)).toContain("api/index.py")
  }
)

it("does not send a Go project back to init", async () => {
  const directory = projects.write({
    "go.mod": "module a",
    "stack.yml": "provider: { name: openfaas }\nfunctions: { a: { lang: go } }"
  })
  expect((await projects.init(directory)).printed).toContain("to run this Go project")
  expect(await Projects.failure(projects.bundle(directory))).toMatch(/^(?!.*shoal init).*Go project/s)
})

it("does not suggest init for a stack that it cannot translate", async () => {
  const directory = projects.write({
    "a/handler.go": "package function",
    "stack.yml": "provider: { name: openfaas }\nfunctions: { a: { lang: go, handler: a } }"
  })
  expect(await Projects.failure(projects.bundle(directory))).toMatch(/^(?!.*shoal init).*no JavaScript handler/s)
})

it("does not list the data beside Supabase's functions", async () => {
  const files = { "index.html": "", "supabase/functions/a/index.ts": "", "supabase/seed.sql": "" }
  expect(await Projects.failure(projects.bundle(projects.write(files)))).toContain(`"public": ["*.html"]`)
})

it("merges the advice for a file of variables, and asks for no empty secret", async () => {
  const { printed, settings } = await translate({
    ...serverless({ provider: { environment: "${file(env.json)}" } }),
    "env.json": { A: "1", B: "2", C: "" }
  })
  expect(settings).toMatchObject({ env: { C: "" }, secrets: ["A", "B"] })
  expect(printed.match(/shoal secret set/g)).toHaveLength(1)
})

it("applies .vercelignore to a site without vercel.json", async () => {
  const directory = projects.write({ "index.html": "", "a.csv": "", ".vercelignore": "*.csv" })
  await projects.init(directory)
  expect((await projects.bundle(directory)).printed).toContain("not public: a.csv")
})

it.each([
  ["a route", ".", { "api/a.js": "export default () => {}" }],
  ["a route", "public", { "api/a.js": "export default () => {}" }],
  ["an entry file", ".", { "server.js": `require("http").createServer().listen(process.env.PORT)` }],
  ["an entry file", "public", {
    "vercel.json": { outputDirectory: "public" },
    "server.js": `require("http").createServer().listen(process.env.PORT)`
  }],
  ["a start script", ".", {
    "package.json": { scripts: { start: "node serve.js" } },
    "serve.js": `require("http").createServer().listen(process.env.PORT)`
  }]
])("keeps the ignored files from the server of a project with %s and a site in %s", async (_, site, server) => {
  const ignored = ["data/customers.csv", "docs/internal/a.html"].map((path) => `${site}/${path}`)
  const directory = projects.write({
    "vercel.json": {},
    ...server,
    ...Object.fromEntries([...ignored, `${site}/index.html`, `${site}/data/menu.json`].map((path) => [path, ""])),
    ".vercelignore": "*.csv\n**/docs/internal"
  })
  expect((await projects.init(directory)).printed).toMatch(
    /left out of the\s+deploy:[^]*customers\.csv,\s+\S*internal\./
  )
  const uploaded = (await projects.bundle(directory)).assets?.listing.map(({ path }) => path).join() ?? ""
  expect(uploaded).toContain("menu.json")
  expect(uploaded).not.toMatch(/customers|internal/)
})

const app = {
  "package.json": { dependencies: { express: "4" } },
  "server.js": `const express = require("express"); module.exports = express()`
}

it.each([
  ["leaves out", app, ["!notes/a.txt"]],
  ["names", { "api/a.js": "export default () => {}" }, []],
  ["names", { "package.json": { scripts: { start: "node notes/a.txt" } }, "venv/a.py": "" }, []]
])("%s the ignored files beside the site of a server", async (_, server, excluded) => {
  const files = { "vercel.json": {}, ".vercelignore": "*.txt", "public/index.html": "", "notes/a.txt": "" }
  const { printed, settings } = await projects.init(projects.write({ ...files, ...server }))
  expect((settings.files ?? []).filter((path: string) => path !== "!vercel.json")).toEqual(excluded)
  expect(/uploaded with the\s+server:\s+notes\/a.txt\./.test(printed)).toBe(excluded.length === 0)
})

const uploadOf = async (directory: string) =>
  (await projects.bundle(directory)).assets?.listing.map(({ path }) => path) ?? []

const serverOf = (module: string) => `require("${module}"); require("http").createServer().listen(process.env.PORT)`
const handler = { "api/a.js": `module.exports = () => require("../out/a.js")` }

it.each([
  ["its start script", { "package.json": { scripts: { start: "node out/a.js" } } }],
  ["a nested script", { "package.json": { scripts: { start: "npm run serve", serve: "node out/a.js" } } }],
  ["its main field", { "package.json": { main: "out/a.js", scripts: { start: "node ." } } }],
  ["an import", { "package.json": { scripts: { start: "node outer.js" } }, "outer.js": serverOf("./out/a.js") }],
  ["a handler", { "package.json": { scripts: { postinstall: "node generate.js" } }, ...handler }]
].flatMap(([how, server]) => ["out", "**/out/", " out\t"].map((rule) => [how, rule, server])))(
  "deploys only the ignored code that a server reaches through %s, with the rule %j",
  async (_, rule, server) => {
    const directory = projects.write({
      ...server as Projects.Files,
      "vercel.json": {},
      ".vercelignore": `${rule as string}\n*.csv`,
      "index.html": "",
      "users.csv": "",
      "out/a.js": serverOf("./b.js"),
      "out/b.js": "",
      "out/notes.txt": ""
    })
    await projects.init(directory)
    expect((await uploadOf(directory)).filter((path) => /^out\/|csv$/.test(path))).toEqual(["out/a.js", "out/b.js"])
  }
)

it.each([
  [".", "/uploads\n.internal\ntool/package.json\n\\[draft\\].html\n!kept.txt"],
  ["public", "public/uploads\n.internal\npublic/tool/package.json\n\\[draft\\].html"]
])("excludes exactly the ignored paths of a site in %s, even one that its server names", async (site, rules) => {
  const ignored = ["uploads/invoices/1.txt", ".internal/plan.txt", "tool/package.json", "[draft].html"]
  const directory = projects.write({
    ...Object.fromEntries([...ignored, "index.html", "d.html"].map((path) => [`${site}/${path}`, "{}"])),
    "vercel.json": {},
    ".vercelignore": rules,
    "api/a.js": `module.exports = () => require("fs").readdirSync(__dirname + "/../${site}/uploads/invoices")`
  })
  await projects.init(directory)
  const uploaded = await uploadOf(directory)
  expect(uploaded.filter((path) => ignored.some((each) => path.endsWith(each)))).toEqual([])
  expect(uploaded).toContain(Path.posix.join(site, "d.html"))
})

it("excludes ignored files from a project whose own path has brackets", async () => {
  const files = {
    "vercel.json": {},
    ".vercelignore": "*.csv",
    "index.html": "",
    "a.csv": "",
    "server.js": serverOf("os")
  }
  const parent = projects.write(
    Object.fromEntries(Object.entries(files).map(([path, text]) => [`[a] b/shop/${path}`, text]))
  )
  await projects.init(`${parent}/[a] b/shop`)
  expect((await uploadOf(`${parent}/[a] b/shop`)).filter((path) => /csv|html/.test(path))).toEqual(["index.html"])
})

it("applies a server's ignore rules to later files, but not to its packages", async () => {
  const directory = projects.write({
    "vercel.json": {},
    ".vercelignore": "node_modules\ndist\n*.csv",
    "index.html": "",
    "package.json": { scripts: { start: "node serve.js" }, dependencies: { zones: "1" } },
    "serve.js": serverOf("zones")
  })
  await projects.init(directory)
  const installed = ["dist/index.js", "package.json", "zones.csv"].map((path) => `node_modules/zones/${path}`)
  Project.write(directory, {
    ...Object.fromEntries([...installed, "users.csv", "a/b/users.csv", "a/dist/c.txt"].map((path) => [path, ""])),
    "node_modules/zones/package.json": `{ "name": "zones", "main": "dist/index.js" }`
  })
  expect((await uploadOf(directory)).filter((path) => /zones|dist|csv/.test(path))).toEqual(installed)
})

it.each(["venv", "env", ".venv"])("does not exclude the virtual environment %s, or anything in it", async (name) => {
  const { settings } = await projects.init(projects.write({
    "vercel.json": {},
    ".vercelignore": `${name}/\ntests`,
    "index.html": "",
    Procfile: "web: gunicorn app:app",
    [`${name}/pyvenv.cfg`]: ""
  }))
  const isExcluded = (path: string) =>
    settings.files.some((glob: string) => Path.matchesGlob(`/${path}`, `/${glob.slice(1)}`))
  expect([name, `${name}/lib/tests`, "app/tests"].filter(isExcluded)).toEqual(["app/tests"])
})

it.each([
  ["a script", { "package.json": { ...app["package.json"], scripts: { postinstall: "node generate.js" } } }],
  ["installCommand", { "vercel.json": { installCommand: "node generate.js" } }]
])("only names an ignored directory beside the site, which %s may generate", async (_, generator) => {
  const files = { "vercel.json": {}, ".vercelignore": "out", "out/a.js": "", "public/index.html": "" }
  const { printed, settings } = await projects.init(projects.write({ ...files, ...app, ...generator }))
  expect(settings.files).toBeUndefined()
  expect(printed).toMatch(/uploaded with the\s+server:\s+out\./)
})

it("uploads the ignored output of a build beside a route", async () => {
  const directory = projects.write({
    "package.json": { scripts: { build: "make" } },
    "vercel.json": { outputDirectory: "dist" },
    ".vercelignore": "dist/*",
    "api/a.js": "export default () => {}",
    "dist/index.html": ""
  })
  await projects.init(directory)
  expect((await projects.bundle(directory)).plan?.public?.files).toEqual(["index.html"])
})

it.each([
  ["an ignored directory that is all there is to serve", { ".vercelignore": "public" }, [
    "a.md",
    "b.psd",
    "index.html"
  ]],
  ["the ignored output of Hugo", { ".vercelignore": "public", "hugo.toml": "", "a.html": "" }, [
    "a.md",
    "b.psd",
    "index.html"
  ]],
  ["the files that a rule with braces leaves", { ".vercelignore": "*.{psd,md}" }, ["index.html"]]
])("publishes %s", async (_, files, published) => {
  const site = { "vercel.json": {}, "public/index.html": "", "public/a.md": "", "public/b.psd": "" }
  const directory = projects.write({ ...site, ...files })
  await projects.init(directory)
  expect((await projects.bundle(directory)).plan?.public?.files.toSorted()).toEqual(published)
})

it.each([
  ["netlify-plugin-auth0-patch-urls", false],
  ["netlify-plugin-authors", false],
  ["netlify-plugin-authorize", true],
  ["netlify-plugin-password-protection", true]
])("judges whether %s restricts access", async (name, isBlocked) => {
  const { settings } = await translate({ "index.html": "", "netlify.toml": `[[plugins]]\npackage = "${name}"` })
  expect(settings.blocked !== undefined).toBe(isBlocked)
})

it("does not publish a project whose builds have no static files", async () => {
  const builds = [{ src: "app.py", use: "@vercel/python" }]
  const { settings } = await translate({ "index.html": "", "app.py": "", "vercel.json": { builds } })
  expect(settings.blocked).toContain("no static files")
})

it.each([
  [{ corsWhitelist: ["https://a.test"] }, false],
  [{ cors: { origin_allowlist: ["https://a.test"] } }, false],
  [{ cors: { ipWhitelist: ["192.0.2.1"] } }, true],
  [{ corsWhitelist: ["https://a.test"], whitelist: ["192.0.2.1"] }, true]
])("tells a list of CORS origins from a list of callers: %j", async (custom, isBlocked) => {
  const { settings } = await translate(serverless({ plugins: ["gate"], custom }))
  expect(settings.routes[0].blocked !== undefined).toBe(isBlocked)
})

it.each([
  [{ deploymentBucket: { policy: { Statement: [{ Effect: "Deny" }] } } }, false],
  [{ apiGateway: { policy: { Statement: [{ Effect: "Deny" }] } } }, true],
  [{ gate: { resourcePolicy: [{ Effect: "Deny" }] } }, true],
  [{ policy: "deny.json" }, true]
])("tells the policy of an API from that of another resource: %j", async (custom, isBlocked) => {
  const { settings } = await translate(serverless({ plugins: ["gate"], custom }))
  expect(settings.routes[0].blocked !== undefined).toBe(isBlocked)
})

it("copies only the rules of .vercelignore that can match in the site", async () => {
  const directory = projects.write({
    "vercel.json": {},
    ".vercelignore": "/assets\n/*.md\n/p*/a.csv\n**/b.csv\ndrafts/",
    "public/index.html": "",
    "public/assets/a.css": ""
  })
  expect((await projects.init(directory)).settings.private).toEqual(["/p*/a.csv", "**/b.csv", "drafts/"])
  expect((await projects.bundle(directory)).assets?.listing.map(({ path }) => path)).toContain("assets/a.css")
})

it("writes no starter function beside a built site", async () => {
  const directory = projects.write({ "package.json": {}, "dist/index.html": "" })
  await projects.init(directory)
  expect((await projects.bundle(directory)).runtime).toBe("static")
})
