/** Compares translations with the packages that Vercel reads its formats with. */
import { afterAll, expect, it } from "@effect/vitest"
import ignore from "ignore"
import { pathToRegexp } from "path-to-regexp"
import * as VercelPattern from "../../../src/cli/init/VercelPattern.ts"
import * as SitePattern from "../../../src/contract/SitePattern.ts"
import * as SiteRedirects from "../../../src/contract/SiteRedirects.ts"
import * as Project from "../../bundler/Project.ts"
import * as Projects from "../deploy/Projects.ts"
import * as Choices from "./Choices.ts"

const projects = Projects.make()
afterAll(projects.close)

const filesOf = (paths: ReadonlyArray<string>, text = "") => Object.fromEntries(paths.map((path) => [path, text]))
const handlers = ["api/a.js", "api/seed.mjs", "api/internal/health.js"]
const pages = ["draft.html", "Draft.txt", "internal/a.txt", "internal/b/[c].txt", "b/draft.html"]
const words =
  "seed.mjs draft.* api/internal api/internal/health.js internal/ *.txt **/b /b public/b/* internal/** \\[c\\].txt /draft.html"
    .split(" ")
const generated = Array.from({ length: 12 }, (_, at) => {
  const { pick, several } = Choices.make(at + 1)
  return several(6, () => pick(["", "", "!"]) + pick(words)).join("\r\n")
})

it.each([
  "seed.mjs\ndraft.html\n/*\n!api\n!public\n!vercel.json",
  "api/internal\n!api/internal/health.js",
  ...generated
])("ignores the same files as `ignore` for %j", async (text) => {
  const rules = ignore().add(text)
  const vercel = { ".vercelignore": text, "vercel.json": {}, "public/index.html": "" }
  const { settings } = await projects.init(
    projects.write({ ...vercel, ...filesOf(handlers, "export default () => {}") })
  )
  expect(settings.routes.map(({ file }: { file: string }) => file).sort()).toEqual(rules.filter(handlers).sort())
  const cloudflare = {
    "public/.assetsignore": text,
    "wrangler.json": { assets: { directory: "public" } },
    "public/index.html": ""
  }
  for (const [files, prefix] of [[vercel, "public/"], [cloudflare, ""]] as const) {
    const directory = projects.write(files)
    await projects.init(directory)
    // The rules also cover files that are added later.
    Project.write(`${directory}/public`, filesOf(pages))
    const expected = ["index.html", ...pages].filter((path) => !rules.ignores(prefix + path))
    expect((await projects.bundle(directory)).plan?.public?.files.toSorted()).toEqual(expected.sort())
  }
})

it("matches the same paths as path-to-regexp, apart from a trailing slash", () => {
  const parts = "/a /b /a /:N /:N+ /:N* /:N? /(.*) /(.+) /:N(.*) /:N.html /:N*.html /a(.*) /([^/]+) /a-:N /:N(\\d+)"
    .split(" ")
  const extend = (
    paths: ReadonlyArray<string>
  ) => ["", ...paths.flatMap((path) => ["a", "b", "a-1", "b.html"].map((name) => `${path}/${name}`))]
  const paths = extend(extend(extend([""])))
  let compared = 0
  for (let seed = 1; seed <= 600; seed++) {
    const { pick, several } = Choices.make(seed)
    const source = several(3, () => pick(parts)).map((part, at) => part.replace("N", `n${at}`)).join("")
    const patterns = VercelPattern.convert(source)
    if (patterns.length === 0) continue
    compared++
    const { redirects } = SiteRedirects.parse(patterns.map(({ path }) => `${path} /to`).join("\n"))
    const reference = pathToRegexp(source, [], { strict: true, sensitive: true, delimiter: "/" })
    const expected = paths.map((path) =>
      [path, (reference.exec(path) ?? reference.exec(`${path}/`))?.slice(1).join("|")] as const
    )
    const actual = paths.map((path) => {
      const [rule, captures = {}] = redirects.match(path)[0] ?? []
      const groups = rule && [...patterns[rule.line - 1]?.groups ?? []].filter(([name]) => /^\d/.test(name))
      return [path, groups?.map(([, value]) => SitePattern.fill(value, captures)).join("|")]
    })
    expect(actual, source).toEqual(expected)
    expect(paths.filter((path) => redirects.match(`${path}/`).length > 0), source).toEqual(
      expected.filter(([, found]) => found !== undefined).map(([path]) => path)
    )
  }
  expect(compared).toBeGreaterThan(200)
})

it.each([
  ["/api/*", "/api/*"],
  ["/*.html", "/*.html"],
  ["/*/b", "/*/b"],
  ["/docs(.+)", "/docs*"],
  ["/docs:path*", "/docs*"],
  ["/:name.html/raw", "/:name.html/raw"]
])("translates %s as 0.7.0 did", (source, path) => {
  expect(VercelPattern.convert(source)).toMatchObject([{ path }])
})
