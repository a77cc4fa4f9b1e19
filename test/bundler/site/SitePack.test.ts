import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Site from "../../../src/bundler/site/Site.ts"
import * as SiteIndex from "../../../src/contract/SiteIndex.ts"
import * as Project from "../Project.ts"

const pack = (files: Readonly<Record<string, string | Uint8Array>>) =>
  Site.pack(
    "site",
    Object.entries(files).map(([path, bytes]) => ({ path, bytes: Buffer.from(bytes), executable: false }))
  )

const withRules = (rules: string | Uint8Array) => pack({ "index.html": "", "docs/index.html": "", _redirects: rules })

describe("packing a site", () => {
  it("does not publish the rule files", () => {
    const { notices, assets } = pack({ "index.html": "", _redirects: "/a /b", _headers: "/*\n X-A: 1" })
    assert.deepStrictEqual(
      [Object.keys(Project.filesOf({ assets })), assets.files, notices],
      [[".shoal-site.json", "index.html"], 1, []]
    )
  })

  it("reads UTF-8 and UTF-16 with a BOM, and names an unreadable file", () => {
    const text = "/a /é\r\n"
    const { index } = withRules(text).assets
    for (const encoding of ["utf8", "utf16le"] as const) {
      assert.deepStrictEqual(withRules(Buffer.from(`\ufeff${text}`, encoding)).assets.index, index)
    }
    assert.throws(() => withRules(Buffer.from(text, "latin1")), /_redirects is not UTF-8 text/)
  })

  it("warns about unsupported lines and missing targets", () => {
    assert.deepStrictEqual(withRules("\n/api/* https://a.test/:splat 200\n/* /app.html 200").notices, [
      "site/_redirects:2 is ignored: proxying to another server is not supported",
      "site/_redirects:3 is ignored: /app.html does not exist"
    ])
  })

  it("warns about a plain rule that a file shadows", () => {
    assert.deepStrictEqual(withRules("/docs /manual 302\n/docs /manual 302!").notices, [
      "site/_redirects:1 is ignored: /docs/index.html takes precedence. Delete the file, or end the rule with 302!"
    ])
  })

  it.each([
    ["/docs/* 200! Role=admin", ["index.html"]],
    ["/docs/* /docs/:splat 200! Country=de Role=admin,editor", ["index.html"]],
    ["/docs/* /login 401!", ["index.html"]],
    ["/docs /404 404! # drafts", ["index.html"]],
    ["/* /login 403!", []],
    ["/docs /index.html 404!", ["index.html"]],
    ["/docs/* /index.html 404!", ["docs/index.html", "index.html"]],
    ["/docs/* /login 401", ["docs/index.html", "index.html"]]
  ])("withholds only the pages that a rule cannot protect: %j", (rules, published) => {
    const { assets, notices } = withRules(rules)
    assert.sameMembers(Object.keys(Project.filesOf({ assets })), [".shoal-site.json", ...published])
    assert.strictEqual(/were not published.*docs\/index\.html/.test(notices.join()), published.length < 2)
  })

  it.each(["/* /blocked 451! Country=de", "/ /docs 302! Role=user"])(
    "stops at %j, which would hide a page",
    (rules) => {
      assert.throws(() => withRules(rules), /line 1 that Shoal cannot apply.*site\/index\.html/)
    }
  )

  it.each([
    ["/x /y\n/a /b\n/b /a", /line 2: \/a -> \/b -> \/a\./],
    ["/a /a", /line 1: \/a -> \/a\./],
    ["/* /en/:splat", /line 1: \/example -> \/en\/example -> \/en\/en\/example/],
    ["/docs/ /docs 301!", /line 1: \/docs\/ -> \/docs -> \/docs\//]
  ])("rejects the loop in %j", (rules, message) => {
    assert.throws(() => withRules(rules), message)
  })

  it("marks the rules that have a placeholder before an extension, unless they would loop", () => {
    const settingsOf = (rules: string) => {
      const { assets, notices } = withRules(rules)
      const { extensions } = JSON.parse(String(Project.filesOf({ assets })[".shoal-site.json"]))
      return [extensions, notices.join("\n") || undefined]
    }
    assert.deepStrictEqual(settingsOf("/:slug /docs/ 302"), [undefined, undefined])
    assert.deepStrictEqual(settingsOf("/posts/:slug.html /docs/ 302"), [true, undefined])
    const [extensions, notice] = settingsOf("/:slug.html /gone.html")
    assert.isUndefined(extensions)
    assert.match(notice, /^.*would make a redirect loop: \/example\.html -> \/gone\.html -> \/gone\.html$/)
  })

  it("accepts rules that end at a file", () => {
    for (const rules of ["/* /", "/docs /docs/ 301!", "/* /docs 302", "/a /a/"]) {
      assert.isEmpty(withRules(rules).notices, rules)
    }
  })
})

describe("a forced redirect", () => {
  const pages = ["index.html", "login.html", "staff.html", "staff.html.gz", "team.html", "team/index.html"]

  /** Returns a function that follows redirects as a browser does, and names the file at which they end. */
  const browse = (rules: string): (path: string) => string => {
    const packed = Project.filesOf(pack({ ...Object.fromEntries(pages.map((path) => [path, ""])), _redirects: rules }))
    const files = new Set(Object.keys(packed).map((path) => `/${path}`))
    const settings = SiteIndex.parseSettings(JSON.parse(String(packed[SiteIndex.settingsFile])))
    const visit = (path: string, hops = 0): string => {
      if (hops > 20) return "loop"
      const request = { path, url: path, hasSlash: path.endsWith("/"), acceptsHtml: true, spa: false }
      const found = SiteIndex.resolve({ files, settings }, request)
      if (found._tag === "AddSlash") return visit(`${path}/`, hops + 1)
      if (found._tag === "Redirect") return visit(found.target, hops + 1)
      return found._tag === "File" ? found.path : "missing"
    }
    return visit
  }

  it.each([
    "/staff /login 302!",
    "/staff /login.html 200!",
    "/staff.html /login 302!",
    "/:page.html /:page 301!\n/staff /login 302!"
  ])(
    "covers every URL of its file: %j",
    (rules) => {
      const visit = browse(rules)
      for (const url of ["/staff", "/staff.html", "/staff.html.gz"]) assert.strictEqual(visit(url), "/login.html", url)
      assert.strictEqual(visit("/team.html"), "/team.html")
    }
  )

  it.each([
    "/staff.html /staff 301!",
    "/staff /staff.html 301!",
    "/staff /login 302",
    "/staff /staff.html 200!",
    "/staff /login.html 200"
  ])(
    "leaves the page public: %j",
    (rules) => {
      const visit = browse(rules)
      for (const url of ["/staff", "/staff.html"]) assert.strictEqual(visit(url), "/staff.html", url)
    }
  )

  it("never gains a loop by covering other URLs", () => {
    const urls = ["/staff", "/staff.html", "/team", "/team/", "/team.html", "/team/index.html"]
    const rules = urls.flatMap((from) => urls.filter((to) => to !== from).map((to) => `${from} ${to} 302!`))
    const accepted = rules.flatMap((first) => rules.map((second) => `${first}\n${second}`)).flatMap((text) => {
      const visit = Result.try(() => browse(text))
      if (Result.isFailure(visit)) assert.include(String(visit.failure), "redirect loop")
      return Result.isFailure(visit) ? [] : [{ text, visit: visit.success }]
    })
    assert.isAbove(accepted.length, 500)
    assert.deepStrictEqual(
      accepted.filter(({ visit }) => urls.some((url) => visit(url) === "loop")).map(({ text }) => text),
      []
    )
  })
})
