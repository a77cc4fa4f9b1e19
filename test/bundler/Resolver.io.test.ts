import { afterAll, describe, expect, it } from "@effect/vitest"
import * as Projects from "../cli/deploy/Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

const importing = (specifier: string) =>
  `import value from "${specifier}"\nexport default { fetch: () => new Response(value) }`
const trying = (specifier: string) => `let value = "missing"
  try { value = (await import("${specifier}")).default } catch {}
  export default { fetch: () => new Response(value) }`
const exporting = (text: string) => `export default "${text}"`
const aliasing = (folder: string) => ({ compilerOptions: { paths: { "@/*": [`./${folder}/*`], lib: ["./src/a.js"] } } })
const sources = { "src/a.js": exporting("src"), "other/a.js": exporting("other"), "src/page.html": "page" }

describe.each(["worker", "process"])("in the %s runtime", (runtime) => {
  it.each<[string, string, Projects.Files]>([
    ["jsconfig.json", "src", { "jsconfig.json": aliasing("src") }],
    ["tsconfig.json without allowJs", "src", { "tsconfig.json": aliasing("src") }],
    ["a file with a BOM, comments and CRLF", "src", {
      "jsconfig.json": `\ufeff// aliases\r\n{ "compilerOptions": { "paths": { "@/*": ["./src/*"], }, }, }\r\n`
    }],
    ["an extended file", "src", { "jsconfig.json": { extends: "./base.json" }, "base.json": aliasing("src") }],
    ["baseUrl", "src", { "jsconfig.json": { compilerOptions: { baseUrl: "src" } }, "index.js": importing("a") }],
    ["an alias of an asset", "page", { "jsconfig.json": aliasing("src"), "index.js": importing("@/page.html") }],
    ["the nearest file", "other", {
      "jsconfig.json": aliasing("src"),
      "other/jsconfig.json": aliasing("."),
      "other/b.js": `export { default } from "@/a"`,
      "index.js": importing("./other/b.js")
    }],
    ["tsconfig.json before jsconfig.json", "src", {
      "tsconfig.json": { compilerOptions: { ...aliasing("src").compilerOptions, allowJs: true } },
      "jsconfig.json": aliasing("other")
    }],
    ["an installed package before an alias", "package", {
      "jsconfig.json": aliasing("src"),
      "node_modules/lib/package.json": { type: "module", main: "index.js" },
      "node_modules/lib/index.js": exporting("package"),
      "index.js": importing("lib")
    }],
    ["no alias to an optional package's configuration", "missing", {
      "jsconfig.json": { compilerOptions: { baseUrl: "." } },
      "agent.js": exporting("configuration"),
      "index.js": trying("agent")
    }],
    ["no alias to a declaration", "missing", {
      "jsconfig.json": { compilerOptions: { paths: { "@/a": ["./a.d.ts"] } } },
      "a.d.ts": "export {}",
      "index.js": trying("@/a")
    }],
    ["an alias of an optional module", "src", { "jsconfig.json": aliasing("src"), "index.js": trying("@/a") }],
    ["such an alias that resembles a package", "src", { "jsconfig.json": aliasing("src"), "index.js": trying("lib") }],
    ["no broken jsconfig.json that is not needed", "src", {
      "jsconfig.json": { extends: "missing" },
      "index.js": importing("./src/a")
    }]
  ])("applies %s", async (_, expected, files) => {
    const directory = projects.write({
      ...sources,
      "index.js": importing("@/a"),
      "function.json": { runtime },
      ...files
    })
    expect(await (await projects.start(directory)).text("/")).toBe(`200 ${expected}`)
  })
})

it("keeps a module that a handler imports by an alias out of the site", async () => {
  const { plan } = await projects.bundle(projects.write({
    "function.json": { routes: [{ path: "/a", file: "a.js" }], static: "." },
    "jsconfig.json": aliasing("src"),
    "index.html": "",
    "a.js": importing("@/a"),
    "src/a.js": exporting("secret")
  }))
  expect(plan?.public?.files).toEqual(["index.html"])
})

describe("the first error", () => {
  const routes = [{ path: "/*", file: "index.ts" }]
  const settings = { plain: {}, routes: { routes }, assets: { routes, static: "public" } }
  const broken = { "tsconfig.json": { extends: "@missing/base" } }
  const write = (fields: object, files: Projects.Files) =>
    projects.write({ ...sources, "public/a.txt": "", "function.json": fields, ...files })
  const failures: ReadonlyArray<readonly [RegExp, Projects.Files]> = [
    [/tsconfig.*@missing\/base/, { ...broken, "index.ts": importing("./src/a") }],
    [/jsconfig\.json': key must be a string at line 1 column 3/, {
      "jsconfig.json": "{ oops",
      "index.ts": importing("@/a")
    }],
    [/jsconfig\.json cannot be used\. .*base\.json': invalid type: string "a"/, {
      "jsconfig.json": { extends: "./base.json" },
      "base.json": { compilerOptions: { paths: "a" } },
      "index.ts": importing("@/a")
    }],
    [/page\.html is imported with \?raw/, { "index.ts": importing("./src/page.html?raw") }],
    [/index\.ts:1:\d+ Could not resolve 'absent'/, { "index.ts": importing("absent") }],
    [/index\.ts:1:\d+ /, { "index.ts": "export default {{" }]
  ]

  it.each(Object.entries(settings))("fails a dry run with %s", async (_, fields) => {
    for (const [cause, files] of failures) {
      expect(await Projects.failure(projects.bundle(write(fields, files)))).toMatch(cause)
    }
  })

  it("is reported only if it keeps cloudflare:workers from loading", async () => {
    const worker = { ...settings.assets, type: "cloudflare" }
    const index = `import { env } from "cloudflare:workers"
      export const later = () => import("./b.ts")
      export default { fetch: () => new Response(typeof env) }`
    const files = { "index.ts": index, "b.ts": importing("absent") }
    expect(await Projects.failure(projects.bundle(write(worker, { ...files, ...broken })))).toMatch(/@missing\/base/)
    expect(await (await projects.start(write(worker, files))).text("/")).toBe("200 object")
  })

  it("is a warning if the other routes can still start", async () => {
    for (const [cause, files] of failures) {
      expect((await projects.bundle(write({ routes, independent: true }, files))).printed).toMatch(cause)
    }
  })

  it.each<[string, Projects.Files]>([
    ["Node.js needs no tsconfig.json", { ...broken, "index.ts": importing("./src/a.js") }],
    ["the broken module is never loaded", {
      "index.ts": `export const later = () => import("./b.ts")\n${importing("./src/a.js")}`,
      "b.ts": importing("absent")
    }]
  ])("does not stop a process if %s", async (_, files) => {
    expect(await (await projects.start(write(settings.assets, files))).text("/")).toBe("200 src")
  })
})
