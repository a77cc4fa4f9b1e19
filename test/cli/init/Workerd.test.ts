import { afterAll, expect, it } from "@effect/vitest"
import * as Platforms from "../../../src/bundler/Platforms.ts"
import * as Translation from "../../../src/cli/init/Translation.ts"
import * as Projects from "../deploy/Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

const worker = (config: object, code = "export default {}") => ({
  "wrangler.json": { main: "a.js", ...config },
  "a.js": code
})
const pages = { "wrangler.json": { pages_build_output_dir: "." }, "index.html": "", "functions/_middleware.js": "" }
const init = (files: Projects.Files) => projects.init(projects.write(files))
const force = (files: Projects.Files, runtime: "handler" | "workerd") => {
  const directory = projects.write(files)
  return Translation.make(directory, [Platforms.describe(directory, "cloudflare")], undefined, { runtime })
}

it.each<[string, Projects.Files]>([
  ["R2", worker({ d1_databases: [{ binding: "DB" }], r2_buckets: [{ binding: "B" }] })],
  ["migrations that only Wrangler's rules select", {
    ...worker({ d1_databases: [{ binding: "DB", migrations_pattern: "migrations/*/up.sql" }] }),
    "migrations/1/up.sql": ""
  }],
  ["R2", worker({ env: { live: { r2_buckets: [{ binding: "B" }] } } })],
  ["MD5, DigestStream", worker({}, `crypto.subtle.digest("MD5"); new crypto.DigestStream()`)],
  ["readAtLeast, TRACE", worker({}, `reader.readAtLeast(1, bytes); fetch(url, { method: "TRACE" })`)],
  ["a definition of import.meta.env.A", worker({ define: { "import.meta.env.A": "1" } })],
  ["Wrangler's rules", {
    "wrangler.json": { compatibility_date: "2025-01-01", rules: [{ type: "Text" }] },
    "index.js": ""
  }],
  ["Pages middleware", pages]
])("selects workerd for a project that uses %s", async (reason, files) => {
  const { printed, settings } = await init(files)
  expect(printed).toContain(`because it uses ${reason}.`)
  expect(Object.keys(settings).filter((key) => key !== "environments")).toEqual(["name", "workerd", "limits"])
})

it("selects each environment of Wrangler's", async () => {
  const { settings } = await init(worker({ env: { live: { r2_buckets: [{ binding: "B" }] } } }))
  expect(settings.environments.live.workerd).toEqual({ environment: "live" })
})

it("keeps a handler if workerd would add nothing, and shares a namespace between its bindings", async () => {
  const id = "0123456789abcdef".repeat(2)
  const kv_namespaces = [
    { binding: "A", id },
    { binding: "B", id },
    { binding: "C", id: "x" },
    { binding: "D", id: "x" }
  ]
  const { settings } = await init(worker({ kv_namespaces, ai: { binding: "AI" } }))
  expect(settings).toMatchObject({
    type: "cloudflare",
    kv: { A: id, B: id, C: true, D: true },
    warnings: [expect.stringContaining("env.AI will be undefined")],
    limits: { timeoutMs: 900_000, bodyBytes: 100 * 2 ** 20 }
  })
})

it("lets the user choose either runtime, without losing an access check", async () => {
  expect((await force(pages, "handler")).draft.blockers).toEqual([expect.stringContaining("_middleware.js")])
  expect((await force(worker({}), "workerd")).draft.fields.workerd).toEqual({})
  await expect(force({ "wrangler.json": {}, "index.js": "" }, "workerd")).rejects.toThrow(`with "main"`)
})
