import { afterAll, describe, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import type { Options } from "../../../../src/contract/options/Options.ts"
import type { Publication } from "../../../../src/contract/Publication.ts"
import * as Project from "../../../bundler/Project.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const temporary = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-static-"))
afterAll(() => Fs.rmSync(temporary, { recursive: true }))

interface Version {
  readonly options: Options
  readonly files: ReadonlyArray<string>
  readonly redirects?: string
  readonly headers?: string
  readonly publication?: Partial<Publication>
  readonly contents?: Record<string, string>
  /** Whether the site was deployed before 0.4.0. */
  readonly isOld?: boolean
}

/** Serves versions of `web`. Each file contains its own path. The app requires a cookie and has only one page. */
const start = async (versions: ReadonlyArray<Version>) => {
  const root = Fs.mkdtempSync(Path.join(temporary, "site-"))
  const manifests = versions.map(
    ({ contents, files, isOld, headers = "", options, publication, redirects = "" }, at) => {
      const id = String(at).repeat(64)
      Project.write(Path.join(root, id), {
        ...Object.fromEntries(files.map((path) => [path, path])),
        ...contents,
        ...isOld ? {} : { ".shoal-site.json": JSON.stringify({ redirects, headers, ...publication }) }
      })
      return { ...Fakes.manifestOf("web"), version: id, bundle: id, createdAt: at, options }
    }
  )
  const nodes = await Nodes.start({
    functions: [],
    handler: ({ headers, url }, stream) =>
      Fakes.reply(stream, "from the app", {
        status: !headers.some(([name]) => name === "cookie") ? 401 : url === "/page" ? 200 : 404
      })
  })
  const { control } = nodes.first
  let answered = 0
  Object.defineProperty(control, "bundlePath", {
    get: () => {
      const request = control.seen("bundle")[answered++]?.[0]
      return Path.join(root, request?.digest ?? "", request?.directory ?? ".shoal-site.json")
    }
  })
  const get = (path: string, headers = {}, method = "GET") =>
    Nodes.call(nodes.first, `/function/web${path}`, { method, headers })
  const goLive = async (at: number) => {
    const live = String(at).repeat(64)
    nodes.cluster.functions = [{ name: "web", aliases: { live }, manifests }]
    nodes.push()
    await expect.poll(async () => (await get("/page")).headers["x-shoal-version"]).toBe(live)
  }
  await goLive(versions.length - 1)
  return { ...nodes, get, goLive }
}

const site = { static: {} }
const cookie = { cookie: "user=1" }

describe("static sites", () => {
  it("keeps hashed assets of other versions, but not other removed files", async () => {
    await using web = await start([
      { options: site, files: ["assets/a-111.js", "assets/b-BxK3_a9Z.js", "assets/prices.js", "report.pdf"] },
      { options: { runtime: "process" }, files: ["assets/server-BxK3_a9Z.js"] },
      { options: site, files: ["assets/a-222.js"] }
    ])
    expect(await web.get("/assets/a-111.js")).toMatchObject({ status: 200, headers: { "cache-control": "no-cache" } })
    expect(await web.get("/assets/b-BxK3_a9Z.js")).toMatchObject({
      text: "assets/b-BxK3_a9Z.js",
      headers: { "cache-control": "public, max-age=31536000, immutable" }
    })
    for (const path of ["/assets/prices.js", "/report.pdf", "/assets/server-BxK3_a9Z.js"]) {
      expect(await web.get(path), path).toMatchObject({ status: 404, headers: { "cache-control": "no-cache" } })
    }
    await web.goLive(0)
    expect(await web.get("/assets/a-222.js")).toMatchObject({ status: 200, text: "assets/a-222.js" })
  })

  it("does not republish the files that a deploy before 0.4.0 withdrew", async () => {
    await using web = await start([
      { options: site, isOld: true, files: ["assets/private-9a8b7c6d.json"] },
      { options: site, isOld: true, files: ["assets/b-BxK3_a9Z.js"] },
      { options: site, files: ["assets/c-BxK3_a9Z.js"] }
    ])
    const statuses = () =>
      Promise.all(
        ["private-9a8b7c6d.json", "b-BxK3_a9Z.js", "c-BxK3_a9Z.js"].map(async (name) =>
          (await web.get(`/assets/${name}`)).status
        )
      )
    expect(await statuses()).toEqual([404, 200, 200])
    await web.goLive(1)
    expect(await statuses()).toEqual([404, 200, 404])
  })

  it.each([
    [{ withheld: ["assets/admin.3f2a9c1d.js"] }, [404, 200]],
    [{ rules: ["admin.*"] }, [404, 404]],
    [{}, [200, 200]]
  ])("keeps to what a version in between withheld: %j", async (publication, statuses) => {
    const files = ["assets/admin.3f2a9c1d.js", "assets/app.1b2a9c1d.js"]
    await using web = await start([
      { options: site, files },
      { options: site, files: ["assets/app.2b2a9c1d.js"], publication },
      { options: site, files: ["assets/app.3b2a9c1d.js"] }
    ])
    expect(await Promise.all(files.map(async (path) => (await web.get(`/${path}`)).status))).toEqual(statuses)
    expect((await web.get("/assets/app.2b2a9c1d.js")).status).toBe(200)
  })

  it("caches a file forever only if a bundler's output refers to it", async () => {
    const ordinary = ["assets/team-McDonald.jpg", "assets/banner-Q4Sale24.png", "static/report-2024Q1en.json"]
    const hashed = ["assets/index-BxK3_a9Z.js", "assets/index-Dq8-xk2P.css", "assets/logo-Cq7_xk2P.svg"]
    const page = ordinary.map((path) => `<a href="/${path}">`).join("")
    const policies = async (contents: Record<string, string>) => {
      await using web = await start([{ options: site, files: [...ordinary, ...hashed], contents }])
      const all = await Promise.all([...ordinary, ...hashed].map((path) => web.get(`/${path}`)))
      return all.map(({ headers }) => headers["cache-control"]?.endsWith("immutable"))
    }
    expect((await policies({ "index.html": page })).slice(0, 3)).toEqual([false, false, false])
    expect(
      await policies({
        "index.html": `<script type="module" crossorigin src="/${hashed[0]}"></script><link href="/${hashed[1]}">`,
        "team.html": page,
        "assets/index-BxK3_a9Z.js": "",
        "assets/index-Dq8-xk2P.css": "a{background:url(./logo-Cq7_xk2P.svg)}"
      })
    ).toEqual([false, false, false, true, true, true])
  })

  it("applies redirects and headers below the site's prefix", async () => {
    await using web = await start([{
      options: site,
      files: ["index.html", "live.m3u8"],
      redirects: "/old/* /new/:splat#top 307\n/* /index.html 200",
      headers: "/*\n Strict-Transport-Security: max-age=1\n/*.m3u8\n Cache-Control: max-age=2"
    }])
    expect(await web.get("/old/a?b=1", {}, "POST")).toMatchObject({
      status: 307,
      headers: { location: "/function/web/new/a?b=1#top", "strict-transport-security": "max-age=1" }
    })
    expect((await web.get("/live.m3u8")).headers).toMatchObject({
      "content-type": "application/vnd.apple.mpegurl",
      "cache-control": "max-age=2"
    })
    expect(await web.get("/assets/gone-BxK3_a9Z.js")).toMatchObject({
      text: "index.html",
      headers: { "cache-control": "no-cache" }
    })
    expect((await web.get("/.shoal-site.json")).status).toBe(404)
  })
})

describe("apps", () => {
  it("replaces only the app's 404 with an asset of another version", async () => {
    const options = { runtime: "process", hashedAssets: { directory: "out", path: "/_next/static" } } as const
    await using web = await start([
      { options, files: ["out/old.js", "out/both.js", "server.js"] },
      { options, files: ["out/both.js"] }
    ])
    expect(await web.get("/_next/static/old.js")).toMatchObject({ status: 401, text: "from the app" })
    expect(await web.get("/_next/static/old.js", cookie)).toMatchObject({
      status: 200,
      text: "out/old.js",
      headers: { "cache-control": "private, max-age=31536000, immutable" }
    })
    expect((await web.get("/_next/static/old.js", cookie, "HEAD")).status).toBe(200)
    for (const path of ["both.js", "other.js", "%6fld.js", "..%2fserver.js"]) {
      expect(await web.get(`/_next/static/${path}`, cookie), path).toMatchObject({ status: 404, text: "from the app" })
    }
  })

  it("serves a static directory before the app", async () => {
    const options = { runtime: "process", staticDirectory: "public" } as const
    await using web = await start([
      { options, files: ["public/old.3f2a9c1d.js", "public/old.js"] },
      { options, files: ["public/a.css", "public/docs/index.html", "public/.env", "server.js"] }
    ])
    const served = { "/a.css": "a.css", "/docs/": "docs/index.html", "/old.3f2a9c1d.js": "old.3f2a9c1d.js" }
    for (const [path, file] of Object.entries(served)) expect((await web.get(path)).text).toBe(`public/${file}`)
    for (const path of ["/", "/old.js", "/.env", "/server.js", "/..%2fserver.js"]) {
      expect((await web.get(path)).text, path).toBe("from the app")
    }
    expect((await web.get("/a.css", {}, "POST")).text).toBe("from the app")
  })
})
