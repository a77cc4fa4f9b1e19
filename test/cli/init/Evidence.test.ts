import { afterAll, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as WranglerScripts from "../../../src/cli/init/WranglerScripts.ts"
import * as Projects from "../deploy/Projects.ts"
import * as Choices from "./Choices.ts"

const projects = Projects.make()
afterAll(projects.close)

const init = (files: Projects.Files) => projects.init(projects.write(files))
const scripts = (all: object) => ({ "package.json": { scripts: all } })
const pages = { "index.html": "", "functions/ping.js": "export const onRequest = () => new Response()" }
const built = { ...pages, "build/index.html": "" }
const code = "export default { fetch: (request, { ADMIN_TOKEN }) => new Response() }"
const worker = (config: object = {}) => ({ "wrangler.json": { main: "a.js", ...config }, "a.js": code })
const key = "-----BEGIN PRIVATE KEY-----\r\nMIIE\r\nq7Lm2VxT0aBcD9eFgH1iJw==\r\n-----END PRIVATE KEY-----"
const asks = { blocked: expect.stringContaining("--site") }

it.each<[string, Projects.Files, object]>([
  ["a deploy script", {
    ...built,
    ...scripts({ deploy: "vite build && npx wrangler pages deploy --branch main ./build/" })
  }, { static: "build" }],
  ["a workflow", { ...built, ".github/workflows/a.yml": "  command: pages deploy build --project-name=a\r\n" }, {
    static: "build"
  }],
  ["a site without functions", {
    "index.html": "",
    "www/index.html": "",
    ...scripts({ a: "wrangler pages deploy www" })
  }, { main: "www" }],
  ["a script that publishes the root", { ...built, ...scripts({ a: "wrangler pages deploy ." }) }, { static: "." }],
  ["Netlify's configuration before a script", {
    "index.html": "",
    "netlify.toml": `build.publish = "www"`,
    ...scripts({ a: "wrangler pages deploy ." })
  }, { main: "www" }],
  ["a root without a rival", pages, { static: "." }],
  ["a root beside a build", built, asks],
  ["an unbuilt project", { ...pages, ...scripts({ build: "vite build" }), "functions/_middleware.js": "" }, asks],
  ["scripts that disagree", {
    ...built,
    ...scripts({ a: "wrangler pages deploy .", b: "wrangler pages deploy build" })
  }, asks],
  ["_worker.js", { "index.html": "", "_worker.js": code }, {
    static: ".",
    routes: [{ file: "_worker.js", overridesFiles: true }]
  }],
  ["a nested _worker.js", { "www/index.html": "", "www/_worker.js": code }, {
    static: "www",
    routes: [{ file: "www/_worker.js" }]
  }],
  ["a _worker.js outside the site", { "public/index.html": "", "_worker.js": code }, {
    blocked: expect.stringContaining("_worker.js")
  }],
  ["the production settings of Pages", {
    ...pages,
    "wrangler.json": {
      pages_build_output_dir: ".",
      vars: { OPEN: "yes" },
      env: { production: { vars: { OPEN: "no" } } }
    }
  }, { env: { OPEN: "no" }, environments: { production: { env: { OPEN: "no" } } } }],
  ["the bindings of a script", { ...pages, ...scripts({ dev: "wrangler pages dev . --r2 FILES --kv=LINKS" }) }, {
    kv: ["LINKS"],
    warnings: [expect.stringContaining("FILES is an R2 bucket")]
  }],
  ["a lone script", { "index.js": `addEventListener("fetch", () => {})` }, {
    type: "cloudflare",
    routes: [{ file: "index.js" }]
  }],
  ["a route with a path", worker({ route: "example.com/api/*" }), { keepDomainPrefix: true }],
  ["a comment", { ...worker(), "a.js": `// é 😀 TODO: use HTMLRewriter\n${code}` }, { type: "cloudflare" }],
  ["private keys", { ...worker(), ".dev.vars": `A="${key}"\r\noops\r\nB=${key}`, ".env": "ADMIN_TOKEN=1" }, {
    secrets: ["A", "B"]
  }],
  ["a colon in .dev.vars", { ...worker(), ".dev.vars": `A: "q7Lm"\nB=a: b` }, { secrets: ["A", "B"] }],
  [".env", { ...worker(), ".env": "ADMIN_TOKEN=1\nCLOUDFLARE_API_TOKEN=2" }, { secrets: ["ADMIN_TOKEN"] }],
  [
    "an environment's secrets",
    { ...worker({ env: { staging: {} } }), ".dev.vars": "A=1", ".dev.vars.staging": "B=1" },
    {
      secrets: ["A"],
      environments: { staging: { secrets: ["B=@B_STAGING"] } }
    }
  ]
])("translates %s", async (_, files, expected) => {
  const { settings, text } = await init(files)
  expect(settings).toMatchObject(expected)
  expect("blocked" in settings).toBe("blocked" in expected)
  expect(text).not.toContain("q7Lm")
})

it.each([["comments/wsgi.py", false], ["pyproject.toml", false], ["README.md", true], ["eslint.config.js", true]])(
  "beside %s, adds a starter: %s",
  async (file, hasStarter) => {
    const directory = projects.write({ [file]: "", "other/function.json": "{}", "other/index.js": "" })
    const { stderr } = await projects.init(directory)
    expect([Fs.existsSync(`${directory}/index.ts`), stderr.includes("Procfile")]).toEqual([hasStarter, !hasStarter])
  }
)

it("runs again on request, and loses no setting", async () => {
  const kept = { name: "live", private: ["*.csv"], public: [] }
  const directory = projects.write({ ...built, "function.json": { ...kept, health: "/up" } })
  expect(await Projects.failure(projects.init(directory))).toContain("already exists")

  expect((await projects.init(directory, { force: true })).stderr).toContain("changed: health")
  const { settings } = await projects.init(directory, { force: true, site: "build", runtime: "workerd" })
  expect(settings).toMatchObject({ ...kept, private: expect.arrayContaining(["*.csv"]), workerd: { pages: "build" } })
  expect(Fs.readFileSync(`${directory}/.function.json.1`, "utf8")).toContain("/up")
})

it("finds the site among seeded flags", () => {
  for (let seed = 1; seed <= 200; seed++) {
    const { pick, several } = Choices.make(seed)
    const flags = () =>
      several(4, () => pick(["--branch main", "--commit-dirty", "--commit-dirty true", "--kv=A", "--no-bundle"]))
    const words = [...flags(), "out", ...flags(), pick(["--r2 A B", "-- vite ."])].join(" ").split(" ")
    expect(WranglerScripts.parse(words).site, `seed ${seed}`).toBe("out")
  }
})
