import { afterAll, expect, it } from "@effect/vitest"
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Projects from "../../cli/deploy/Projects.ts"
import * as Project from "../Project.ts"

const projects = Projects.make()
afterAll(projects.close)

const published = async (directory: string) => (await projects.bundle(directory)).plan?.public?.files
const site = { "index.html": "", "dump.sql": "", "notes.txt": "" }

it.each([".gitignore", ".vercelignore", ".assetsignore", ".surgeignore"])("withholds what %s lists", async (name) => {
  const rules = "# données\r\n*.sql \r\n"
  for (const text of [`\ufeff${rules}`, Buffer.from(rules, "latin1"), Buffer.from(`\ufeff${rules}`, "utf16le")]) {
    const directory = projects.write({ ...site, "dump.sql.gz": "", [name]: text })
    Fs.symlinkSync("dump.sql", `${directory}/latest`)
    const { plan, printed } = await projects.bundle(directory)
    expect(plan?.public?.files).toEqual(["index.html", "notes.txt"])
    expect(printed).toContain("ignores them: dump.sql")
  }
})

it("withholds what firebase.json ignores in that site", async () => {
  const withSite = (directory: string) =>
    published(
      projects.write({ ...site, "firebase.json": { hosting: [{ public: directory, ignore: ["**/*.sql", "*.json"] }] } })
    )
  expect(await withSite(".")).toEqual(["index.html", "notes.txt"])
  expect(await withSite("other")).toContain("dump.sql")
})

it("publishes a tracked file, and withholds one that only the repository ignores", async () => {
  const directory = projects.write({ ...site, ".gitignore": "vendor", "vendor/a.js": "", "vendor/b.js": "" })
  for (const args of [["init", "-q"], ["add", "-f", "vendor/a.js"]]) execFileSync("git", args, { cwd: directory })
  Project.write(directory, { ".git/info/exclude": "*.sql" })
  expect(await published(directory)).toEqual(["index.html", "notes.txt", "vendor/a.js"])
})

it.each([
  { ".gitignore": "dist\n*.html\n/a.txt" },
  { ".gitignore": "dist/*\n!dist/.gitkeep" },
  { "dist/.gitignore": "*" }
])("publishes a build that is ignored as a whole: %j", async (rules) => {
  const directory = projects.write({ "package.json": {}, "dist/index.html": "", "dist/a.txt": "", ...rules })
  expect(await published(directory)).toEqual(["a.txt", "index.html"])
  execFileSync("git", ["init", "-q"], { cwd: directory })
  expect(await published(directory)).toEqual(["a.txt", "index.html"])
})

it.each(["dist\n*.sql", "*.sql\n/dist/\n*.js", "dist/*\ndump.*"])(
  "withholds what %j singles out in a build",
  async (rules) => {
    const files = {
      "package.json": {},
      "dist/index.html": "",
      "dist/a.js": "",
      "dist/dump.sql": "",
      ".gitignore": rules
    }
    const directory = projects.write(files)
    expect(await published(directory)).toEqual(["a.js", "index.html"])
    execFileSync("git", ["init", "-q"], { cwd: directory })
    expect(await published(`${directory}/dist`)).toEqual(["a.js", "index.html"])

    Project.write(directory, { "function.json": JSON.stringify({ main: "dist", files: ["dist/dump.sql"] }) })
    expect(await published(directory)).toContain("dump.sql")
  }
)

it("withholds Jekyll's drafts, unless they are named", async () => {
  const files = {
    "index.html": "",
    "_config.yml": "title: Shop",
    "_drafts/a.md": "",
    "_next/a.js": "",
    "drafts/a.md": ""
  }
  expect(await published(projects.write(files))).toEqual(["_config.yml", "_next/a.js", "drafts/a.md", "index.html"])
  expect(await published(projects.write({ ...files, "function.json": { files: ["_drafts"] } }))).toContain(
    "_drafts/a.md"
  )
})

it("stops if a style loads an ignored font, but not if it only mentions one", async () => {
  const withStyle = (style: string) =>
    projects.write({
      "index.html": `<link rel="stylesheet" href="css/a.css">`,
      "css/a.css": `@import "b.css";`,
      "css/b.css": style,
      "fonts/a.woff2": "",
      ".gitignore": "*.woff2"
    })
  for (const url of ["../fonts/a.woff2", `"/fonts/a.woff2?v=1"`]) {
    expect(await Projects.failure(published(withStyle(`@font-face { src: url(${url}) }`)))).toContain(
      `"files": ["fonts/a.woff2"]`
    )
  }
  expect(await published(withStyle("@font-face { src: url(https://cdn.test/fonts/a.woff2) }"))).not.toContain(
    "fonts/a.woff2"
  )
})

it("applies the rules inside a directory that is ignored itself", async () => {
  const files = { ".gitignore": "a", "a/.gitignore": "*.sql", "a/index.html": "", "a/dump.sql": "" }
  expect(await published(`${projects.write(files)}/a`)).toEqual(["index.html"])
})

it.each([
  [{ files: ["dump.sql"] }, ["dump.sql"]],
  [{ files: ["gen/*.js"] }, ["gen/a.js"]],
  [{ public: ["*", "gen/**"] }, ["gen/a.js"]],
  [{ public: ["**", "dump.sql"] }, ["dump.sql"]]
])("publishes only the ignored files that %j names", async (settings, named) => {
  const files = { "index.html": "", "dump.sql": "", "gen/a.js": "", ".gitignore": "*.sql\ngen" }
  expect(await published(projects.write({ ...files, "function.json": settings }))).toEqual([...named, "index.html"])
})

it("stops if a page loads an ignored file, and takes either answer", async () => {
  const files = { "index.html": `<script src="gen/a.js"></script>`, "gen/a.js": "", ".gitignore": "gen" }
  const message = await Projects.failure(projects.bundle(projects.write(files)))
  expect(message).toMatch(/"files": \["gen"\].*"private": \["\/gen"\]/s)
  expect(await published(projects.write({ ...files, "function.json": { files: ["gen"] } }))).toContain("gen/a.js")
  expect(await published(projects.write({ ...files, "function.json": { private: ["/gen"] } }))).toEqual(["index.html"])
})

it("does not take a generated home page for a build", async () => {
  const directory = projects.write({ ...site, ".gitignore": "*.html\n*.sql" })
  expect(await Projects.failure(projects.bundle(directory))).toContain(`"files": ["index.html"]`)
})

it.each([{ main: "a.js" }, { routes: [{ path: "/a", file: "a.js" }] }])(
  "covers the static files of %j",
  async (code) => {
    const files = {
      "function.json": { ...code, static: "public" },
      "a.js": "export default () => new Response()",
      "public/a.css": "",
      "public/dump.sql": "",
      ".gitignore": "*.sql\nbuild"
    }
    expect(await published(projects.write(files))).toEqual(["a.css"])
    const built = projects.write({ ...files, "public/build/app.js": "" })
    expect(await Projects.failure(projects.bundle(built))).toContain(`"files": ["public/build"]`)
  }
)
