import { assert, describe, expect, it } from "@effect/vitest"
import { createHash } from "node:crypto"
import * as Http from "node:http"
import * as HashedAsset from "../../src/contract/HashedAsset.ts"
import * as SiteHeaders from "../../src/contract/SiteHeaders.ts"
import * as SiteIndex from "../../src/contract/SiteIndex.ts"
import * as SiteRedirects from "../../src/contract/SiteRedirects.ts"

const files = new Set(["/index.html", "/old.html", "/docs/index.html", "/404.html", "/de/404.html", "/gone.html"])

const resolve = (redirects: string, url: string) =>
  SiteIndex.resolve(
    { files, settings: SiteIndex.parseSettings({ redirects, headers: "" }) },
    { path: SiteIndex.pathOf(url), url, hasSlash: url.endsWith("/"), acceptsHtml: true, spa: false }
  )

/** Returns a function that joins pseudorandom pieces. */
const generator = (seed: number) => {
  const bytes = createHash("shake128", { outputLength: 512 }).update(String(seed)).digest().values()
  const next = (): number => bytes.next().value ?? 0
  return (pieces: ReadonlyArray<string>, most: number): string =>
    Array.from({ length: 1 + next() % most }, () => pieces[next() % pieces.length]).join("")
}

const urlPieces = "/ / / a go %2F %5C \\ %0D%0A %09 evil.test @ : %3F %23 .. %25 ü %E2%80%A8 %00 :splat".split(" ")

describe("_redirects", () => {
  it.each([
    ["/a /b", "/a/", { target: "/b", status: 301 }],
    ["/a\t/b#top  302 # moved", "/a", { target: "/b#top", status: 302 }],
    ["/* /first\n/a /second", "/a", { target: "/first" }],
    ["/blog/* https://blog.example.com/:splat 308", "/blog/x/y%20z", { target: "https://blog.example.com/x/y%20z" }],
    ["/blog/* /news/:splat", "/blog", { target: "/news/" }],
    ["/:year/:slug /posts/:slug?year=:year", "/2020/a%26b", { target: "/posts/a%26b?year=2020" }],
    ["/wiki/* /w/:splat", "/wiki/a%2Fb/Help:Contents;v=1", { target: "/w/a%2Fb/Help:Contents;v=1" }],
    ["/über/* /w/:splat", "/%C3%BCber/%C3%A4%3Ab%2Fc?x=%ff", { target: "/w/%C3%A4%3Ab%2Fc" }],
    ["/wiki/* /w/:splat", "/%77iki/100%25", { target: "/w/100%25" }],
    ["/s/* /find?q=:splat", "/s/a&b", { target: "/find?q=a%26b" }],
    ["", "/old/", { target: "/old", status: 301 }],
    ["/old /old/ 301!", "/old/", { path: "/404.html" }],
    ["/über /größe", "/%C3%BCber", { target: "/gr%C3%B6%C3%9Fe" }],
    ["/a.b(* /c", "/axb(", { path: "/404.html" }],
    ["/old /new", "/old", { path: "/old.html", status: 200 }],
    ["/old /new 301!", "/old", { target: "/new" }],
    ["/docs /docs/ 301!", "/docs/", { path: "/docs/index.html" }],
    ["/* /index.html 200", "/users/1", { path: "/index.html", status: 200 }],
    ["/shop/* /gone 410", "/shop/1", { path: "/gone.html", status: 410 }],
    ["", "/de/a/b", { path: "/de/404.html", status: 404 }],
    ["", "/dex", { path: "/404.html", status: 404 }]
  ])("applies %j to %s", (rules, url, expected) => {
    expect(resolve(rules, url)).toMatchObject(expected)
  })

  it("skips each unsupported line and gives its number", () => {
    const { problems, redirects } = SiteRedirects.parse([
      "# comment",
      "/api/* https://api.example.com/:splat 200",
      "/ /de 302 Language=de",
      "/store id=:id /blog/:id",
      "https://old.example.com/* /:splat",
      "/a /b 999",
      "/a",
      "/* https://example.com:splat",
      "/* //example.com",
      "/ok /b"
    ].join("\r\n"))
    assert.deepStrictEqual(problems.map(({ line }) => line), [2, 3, 4, 5, 6, 7, 8, 9])
    assert.deepStrictEqual(redirects.rules.map(({ line }) => line), [10])
  })

  it("never lets a request choose the host or add a header", () => {
    const rules = [
      "/go/* /:splat",
      "/go* /:splat",
      "/:a/* /:splat/:a",
      "/* https://site.test/:splat",
      "/* /x?to=:splat"
    ]
    let redirected = 0
    for (let seed = 0; seed < 5000; seed++) {
      const found = resolve(rules[seed % rules.length] ?? "", `/go${generator(seed)(urlPieces, 6)}`)
      if (found._tag !== "Redirect") continue
      redirected++
      assert.match(found.target, /^[!-~]+$/, `seed ${seed}`)
      assert.strictEqual(new URL(found.target, "https://site.test/").origin, "https://site.test", `seed ${seed}`)
    }
    assert.isAbove(redirected, 1000)
  })
})

describe("_headers", () => {
  const { headers, problems } = SiteHeaders.parse(`
/*
  Cache-Control: max-age=60
  Link: </a.css>
  X-Frame-Options: DENY
  Content-Length: 1
/docs/:page
\tlink: </:page.css>
\tCache-Control: public
\tCache-Control: max-age=5
\t! X-Frame-Options
https://other.example.com/*
  X-Robots-Tag: noindex
admin/*
  Basic-Auth: me:secret
  X-Admin: 1`)

  it("adds, replaces and removes headers", () => {
    assert.deepStrictEqual(
      SiteHeaders.apply(headers, { path: "/docs/a\r\nb", isFile: true }, ["Cache-Control", "no-cache"]),
      ["link", "</a.css>, </a%0D%0Ab.css>", "Cache-Control", "public, max-age=5"]
    )
    assert.deepStrictEqual(problems.map(({ line }) => line), [6, 12, 14, 15])
  })

  it("does not make errors cacheable", () => {
    assert.deepStrictEqual(
      SiteHeaders.apply(headers, { path: "/missing", isFile: false }, ["Cache-Control", "no-cache"]),
      ["Cache-Control", "no-cache", "Link", "</a.css>", "X-Frame-Options", "DENY"]
    )
  })
})

it("parses any text, regardless of its line endings, into rules that produce valid responses", () => {
  const pieces = [
    ...urlPieces,
    ..."* /* /:a ( [ $ \ud800 \0 # ! 200 301! https://site.test X-A: Set-Cookie: é".split(" "),
    ..." | /| /|\n/* |\n/*\n|\n|\nX-B: |\t".split("|")
  ]
  let [redirected, added] = [0, 0]
  for (let seed = 0; seed < 5000; seed++) {
    const random = generator(seed)
    const [text, url] = [random(pieces, 30), `/${random(urlPieces, 3)}`]
    const settings = SiteIndex.parseSettings({ redirects: text, headers: text })
    const crlf = text.replaceAll("\n", "\r\n")
    assert.deepStrictEqual(SiteIndex.parseSettings({ redirects: crlf, headers: crlf }), settings, `seed ${seed}`)
    const found = resolve(text, url)
    if (found._tag === "Redirect" && ++redirected) {
      assert.match(found.target, /^(?:\/(?![/\\])|https:)[!-~]*$/, `seed ${seed}`)
    }
    const fields = SiteHeaders.apply(settings.headers, { path: SiteIndex.pathOf(url) ?? "/", isFile: true }, [])
    for (let at = 0; at < fields.length; at += 2, added++) {
      Http.validateHeaderName(fields[at] ?? "")
      Http.validateHeaderValue("name", fields[at + 1] ?? "")
    }
  }
  assert.isAbove(Math.min(redirected, added), 20)
})

describe("HashedAsset", () => {
  const cases = {
    certain: "/static/js/main.3f2a9c1d.chunk.js /_next/static/chunks/0a.js /_app/immutable/a.css " +
      "/css/site.min.0f3a9c1d77aa01bc.css",
    hashed: "/assets/index-BxK3_a9Z.js /assets/logo-Dq8-xk2P.svg /main-5XYZ2ABC.js /img/a.3f2a9c1d.png",
    likely: "/assets/a-111.js /assets/index-BxyzAbcd.js /chunk-ABCDEFGH.js /js/app.12345678.js",
    undefined:
      "/app.js /assets/my-settings.js /assets/hero-1200x630.png /assets/Inter-SemiBold.woff2 /jquery-3.7.1.js " +
      "/assets/photo-IMG_2024.jpg /assets/photo-DSC01234.jpg /report-3f2a9c1d.pdf /_nuxt/builds/latest.json " +
      "/assets/scan-20240101.png /assets/123e4567-e89b-12d3-a456-426614174abc.png /assets/tracker-v2.js /old-Tracking.js"
  }

  it("tells hashed names from ordinary ones", () => {
    for (const [expected, paths] of Object.entries(cases)) {
      for (const path of paths.split(" ")) assert.strictEqual(String(HashedAsset.classify(path)), expected, path)
    }
  })

  it("recognizes nearly every chunk that Vite can generate", () => {
    const names = Array.from({ length: 5000 }, (_, at) => createHash("sha256").update(String(at)).digest("base64url"))
    const missed = names.filter((name) => HashedAsset.classify(`/assets/Page-${name.slice(0, 8)}.js`) === undefined)
    assert.isBelow(missed.length, 25)
  })
})

it.each([[undefined, 0], [true, 1]])("reads /:slug.html in settings whose `extensions` is %s", (extensions, count) => {
  const texts = { redirects: "/:slug.html /docs/ 301!", headers: "/:slug.html\n  X-A: 1" }
  const { headers, redirects } = SiteIndex.parseSettings({ ...texts, ...extensions && { extensions } })
  expect([redirects.match("/old.html").length, headers.match("/old.html").length]).toEqual([count, count])
})
