import { afterAll, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Projects from "../../cli/deploy/Projects.ts"
import * as Project from "../Project.ts"

const projects = Projects.make()
afterAll(projects.close)

const site = (rules: ReadonlyArray<string>, ...paths: ReadonlyArray<string>): string =>
  projects.write({
    "function.json": { main: "dist", private: rules },
    ...Object.fromEntries(["index.html", ...paths].map((path) => [`dist/${path}`, ""]))
  })

it("withholds a private file under each of its names", async () => {
  const directory = site(
    ["./dist/a.csv", "caf\u00e9.pdf", "/dist/d/"],
    "a.csv",
    "a.csv.gz",
    "cafe\u0301.pdf",
    "d/b.txt"
  )
  Fs.symlinkSync("d", `${directory}/dist/latest`)
  Fs.symlinkSync("d/b.txt", `${directory}/dist/b.txt`)
  expect(Project.pathsOf(await projects.bundle(directory))).toEqual(["index.html"])
})

it.each(["/drafts/", "drafts/*.csv", "*.{csv,db}", "dist\\drafts"])("refuses the misspelled rule %s", async (rule) => {
  expect(await Projects.failure(projects.bundle(site([rule], "drafts/a.csv")))).toContain(`would be public: ${rule}.`)
})

it("accepts exceptions, and rules for files that do not exist", async () => {
  const { printed } = await projects.bundle(site(["/*", "!dist", "/coverage/", "dist/*.csv", "!a.csv"], "a.csv"))
  expect(printed).not.toContain("warning")
})

it("warns when a deploy of the output bypasses the lists", async () => {
  expect((await projects.bundle(`${site(["*.csv"], "a.csv")}/dist`)).printed).toContain("do not apply")
})

it("stops for a glob that matches a server's source", async () => {
  const bundle = (globs: ReadonlyArray<string>) =>
    projects.bundle(projects.write({
      "function.json": { main: "server.js", static: ".", public: globs },
      "server.js":
        `require("./keys.js"); require("http").createServer((_, res) => res.end('<script src="/page.js">')).listen(process.env.PORT)`,
      "keys.js": "",
      "page.js": ""
    }))
  expect(await Projects.failure(bundle(["*.js"]))).toContain(`"public": ["page.js"]`)
  expect(Object.keys(Project.filesOf(await bundle(["page.js"]))).filter((path) => /\.shoal-public\/\w/.test(path)))
    .toEqual([".shoal-public/page.js"])
})
