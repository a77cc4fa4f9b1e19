/** Deploys a project with every kind of function again and again. The tests run in order. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import { vi } from "vitest"
import { cacheDirectory } from "../../../src/bundler/HashCache.ts"
import * as ProjectNames from "../../../src/contract/protocol/ProjectNames.ts"
import * as Site from "./Site.ts"

const date = `compatibility_date = "2026-01-01"\n`
const files = {
  "shoal.json": `{ "name": "all", "functions": [".", "fns/*"] }`,
  "package.json": `{ "workspaces": ["fns/*"] }`,
  "function.json": `{ "public": ["index.html"] }`,
  "index.html": "old",
  "README.md": "old",
  "node_modules/reader/package.json": "{}",
  "node_modules/reader/index.js": `module.exports = require("fs").readFileSync(__dirname + "/data.txt", "utf8")`,
  "node_modules/reader/data.txt": "old",
  "node_modules/word/package.json": "{}",
  "node_modules/word/index.js": `module.exports = "old"`,
  "fns/plain/index.js": `export default () => new Response("old")`,
  "fns/files/index.mjs": `import text from "reader"\nexport default () => new Response(text)`,
  "fns/routed/function.json": `{ "routes": [{ "path": "/*", "file": "any.js", "type": "fetch" }] }`,
  "fns/routed/any.js": `export default () => new Response("old")`,
  "fns/app/package.json": `{ "scripts": { "start": "node app.js" } }`,
  "fns/app/app.js": `require("http").createServer((_, response) => response.end("old")).listen(process.env.PORT)`,
  "fns/pages/function.json": `{ "workerd": {} }`,
  "fns/pages/wrangler.toml": `name = "pages"\n${date}compatibility_flags = ["nodejs_compat"]
    pages_build_output_dir = "public"\nvars.WHERE = "top"\nenv.production.vars.WHERE = "production"`,
  "fns/pages/public/page.txt": "old",
  "fns/pages/functions/index.js":
    `import word from "word"\nexport const onRequest = ({ env }) => new Response(word + " " + env.WHERE)`,
  "fns/advanced/function.json": `{ "workerd": { "environment": "production" } }`,
  "fns/advanced/wrangler.toml": `name = "advanced"\n${date}pages_build_output_dir = "public"
    env.preview.vars.WHERE = "preview"\nenv.production.vars.WHERE = "production"`,
  "fns/advanced/public/_worker.js": `export default { fetch: (_, env) => new Response("old " + env.WHERE) }`,
  "fns/edge/function.json": `{ "workerd": {} }`,
  "fns/edge/wrangler.toml":
    `name = "edge"\nmain = "main.js"\n${date}define.LEVEL = "1"\nvars = { WHERE = "top", LIVE = "yes" }
    [previews]\nvars.WHERE = "preview"\ndefine.LEVEL = "2"\nkv_namespaces = [{ binding = "KV", id = "a" }]`,
  "fns/edge/main.js": `import text from "../plain/text.txt"
    export default { fetch: (_, env) => new Response([text, env.WHERE, env.LIVE, LEVEL, "KV" in env].join()) }`,
  "fns/plain/text.txt": "old"
}

let site: Site.Site
let project: string

const cacheFolder = (): string => `${cacheDirectory()}/bundles/${hash("sha256", Fs.realpathSync(project))}`
const entries = (): ReadonlyArray<Fs.Stats> =>
  Fs.readdirSync(cacheFolder()).map((name) => Fs.statSync(`${cacheFolder()}/${name}`))
/** Bundling a function always replaces its entry. */
const writeTimes = (): ReadonlyArray<number> => entries().map(({ mtimeMs }) => mtimeMs)
const deploy = (...flags: Array<string>): Promise<string> => site.run("deploy", project, ...flags)
const edit = (...names: Array<keyof typeof files>): string =>
  site.write("all", Object.fromEntries(names.map((name) => [name, files[name].replace("old", "new")])))
const expectAnswer = async (name: string, body: string): Promise<void> =>
  expect(await site.cluster.node("n1").call(`/function/${name}/`)).toMatchObject({ status: 200, body })

beforeAll(async () => {
  site = await Site.start(1)
  project = site.write("all", files)

  // Other tests would evict the project from a shared cache. Only the tools are shared.
  const tools = `${cacheDirectory()}/tools`
  vi.stubEnv("XDG_CACHE_HOME", `${site.cluster.folder}/cache`)
  for (const folder of [tools, cacheDirectory()]) Fs.mkdirSync(folder, { recursive: true })
  Fs.symlinkSync(tools, `${cacheDirectory()}/tools`)
})
afterAll(() => {
  vi.unstubAllEnvs()
  return site?.cluster.stop()
})

it("uploads from the cache, and neither bundles nor changes anything the second time", async () => {
  await deploy("--dry-run")
  const before = writeTimes()
  expect(entries().map(({ mode }) => mode & 0o777)).toEqual(Array(8).fill(0o600))

  await deploy()
  await expectAnswer("pages", "old production")
  expect(await deploy()).toContain("up to date")
  expect(writeTimes()).toEqual(before)
})

it("builds the same versions without the cache, and after a change to the README", async () => {
  edit("README.md")
  expect(await deploy("--rebuild")).toContain("up to date")
})

it("notices a change to any input", async () => {
  edit(
    "node_modules/reader/data.txt",
    "node_modules/word/index.js",
    "fns/plain/text.txt",
    "fns/app/app.js",
    "fns/routed/any.js",
    "fns/advanced/public/_worker.js"
  )
  await deploy()

  for (const name of ["files", "app", "routed"]) await expectAnswer(name, "new")
  for (const name of ["pages", "advanced"]) await expectAnswer(name, "new production")
  await expectAnswer("edge", "new,top,yes,1,false")
})

it("gives a preview Wrangler's settings for previews", async () => {
  await deploy("--preview=pr-1")
  const nameOf = (name: string): string => ProjectNames.qualify({ name: "all", preview: "pr-1" }, name)
  await expectAnswer(nameOf("pages"), "new top")
  await expectAnswer(nameOf("advanced"), "new preview")
  await expectAnswer(nameOf("edge"), "new,preview,,2,true")
})

it("warns when a server loses the README that a flag had named", async () => {
  const deployApp = (...flags: ReadonlyArray<string>) => site.attempt(["deploy", `${project}/fns/app`, ...flags])
  const warning = /app no longer has the workspace's README\.md.*"files": \["\.\.\/\.\.\/README\.md"\]/
  expect(await deployApp("--env", "PAGE=../../README.md")).toMatchObject({
    code: 0,
    stderr: expect.not.stringMatching(warning)
  })
  expect(await deployApp()).toMatchObject({ code: 0, stderr: expect.stringMatching(warning) })
})
