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
  [
    "a deploy script",
    { ...built, ...scripts({ deploy: "vite build && npx wrangler pages deploy --branch main ./build/" }) },
    { static: "build" }
  ],
  [
    "a workflow",
    { ...built, ".github/workflows/a.yml": "  command: pages deploy build --project-name=a\r\n" },
    { static: "build" }
  ],
  [
    "a site without functions",
    { "index.html": "", "www/index.html": "", ...scripts({ a: "wrangler pages deploy www" }) },
    { main: "www" }
  ],
  ["a script that publishes the root", { ...built, ...scripts({ a: "wrangler pages deploy ." }) }, { static: "." }],
  [
    "Netlify's configuration before a script",
    { "index.html": "", "netlify.toml": `build.publish = "www"`, ...scripts({ a: "wrangler pages deploy ." }) },
    { main: "www" }
  ],
  ["a root without a rival", pages, { static: "." }],
  ["a root beside a build", built, asks],
  ["an unbuilt project", { ...pages, ...scripts({ build: "vite build" }), "functions/_middleware.js": "" }, asks],
  ["scripts that disagree", {
    ...built,
    ...scripts({ a: "wrangler pages deploy .", b: "wrangler pages deploy build" })
  }, asks],
  [
    "_worker.js",
    { "index.html": "", "_worker.js": code },
    { static: ".", routes: [{ file: "_worker.js", overridesFiles: true }] }
  ],
  [
    "a nested _worker.js",
    { "www/index.html": "", "www/_worker.js": code },
    { static: "www", routes: [{ file: "www/_worker.js" }] }
  ],
  [
    "a _worker.js outside the site",
    { "public/index.html": "", "_worker.js": code },
    { blocked: expect.stringContaining("_worker.js") }
  ],
  [
    "the production settings of Pages",
    {
      ...pages,
      "wrangler.json": {
        pages_build_output_dir: ".",
        vars: { OPEN: "yes" },
        env: { production: { vars: { OPEN: "no" } } }
      }
    },
    { env: { OPEN: "no" }, environments: { production: { env: { OPEN: "no" } } } }
  ],
  [
    "the bindings of a script",
    { ...pages, ...scripts({ dev: "wrangler pages dev . --r2 FILES --kv=LINKS" }) },
    { kv: ["LINKS"], warnings: [expect.stringContaining("FILES is an R2 bucket")] }
  ],
  [
    "a lone script",
    { "index.js": `addEventListener("fetch", () => {})` },
    { type: "cloudflare", routes: [{ file: "index.js" }] }
  ],
  ["a route with a path", worker({ route: "example.com/api/*" }), { keepDomainPrefix: true }],
  ["a comment", { ...worker(), "a.js": `// é 😀 TODO: use HTMLRewriter\n${code}` }, { type: "cloudflare" }],
  [
    "private keys",
    { ...worker(), ".dev.vars": `A="${key}"\r\noops\r\nB=${key}`, ".env": "ADMIN_TOKEN=1" },
    { secrets: ["A", "B"] }
  ],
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

it.each([
  ["a test for a feature", `const isWorker = typeof globalThis.WebSocketPair !== "undefined"`, []],
  ["a browser's code in a string", "const sw = `self.onfetch = async (event) => { return fetch(event.request) }`", []],
  ["a use after a test", `if (typeof WebSocketPair) new WebSocketPair()`, ["WebSocketPair is not provided"]],
  ["a path in a string", "const font = `/var/task/${1} a.ttf`", ["/var/task does not exist"]]
])("warns only about the features in use, given %s", async (_, text, warnings) => {
  const { settings } = await init({ "vercel.json": {}, "api/a.js": `// é\n${text}\nexport default () => "é"` })
  expect(settings.warnings ?? []).toEqual(warnings.map((each) => `api/a.js: ${each}`))
})

const listsOf = (extra: number) => {
  const times = <A>(count: number, make: (at: number) => A) =>
    Array.from({ length: count + extra }, (_, at) => make(at))
  return {
    variables: { vars: Object.fromEntries(times(64, (at) => [`V${at}`, "1"])) },
    "KV bindings": { kv_namespaces: times(32, (at) => ({ binding: `K${at}` })) },
    schedules: { triggers: { crons: times(10, (at) => `${at} * * * *`) } }
  }
}

it.each(["variables", "KV bindings", "schedules"] as const)("says if a deploy takes no more %s", async (name) => {
  expect((await init(worker(listsOf(0)[name]))).printed).not.toMatch(/Will not work|No plan yet/)
  expect((await init(worker(listsOf(1)[name]))).printed)
    .toMatch(new RegExp(`Will not work:\\n.*no deploy accepts its ${name}: expected [^]*No plan yet`))
})

it("suggests a binding for a name that a Worker passes on", async () => {
  const { printed } = await init({ ...worker(), "a.js": "export default { fetch: (_, env) => load(env.KV) }" })
  expect(printed).toMatch(/they read KV.*"kv"/)
})

it("names an empty bucket on workerd, and only the settings for previews that do not apply", async () => {
  const previews = { vars: { A: "1" }, novelty: 1 }
  const { printed } = await init(worker({ r2_buckets: [{ binding: "FILES", bucket_name: "a" }], previews }))
  expect(printed).toContain("r2_buckets: starts empty")
  expect(printed.match(/previews\S*/g)).toEqual(["previews.novelty"])
})
