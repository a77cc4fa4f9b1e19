import { afterAll, describe, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import type * as Manifest from "../../../../src/contract/Manifest.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const temporary = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-static-"))
afterAll(() => Fs.rmSync(temporary, { recursive: true }))

const large = "0123456789".repeat(60_000)
const names =
  "index.html 404.html about.html docs/index.html app.js app.js.br app.js.gz ü#.txt .env .well-known/id ../outside"

const start = async (fastHttp: boolean, limits: Manifest.PartialLimits = {}) => {
  const root = Fs.mkdtempSync(Path.join(temporary, "site-"))
  const write = (name: string, text = name) => {
    Fs.mkdirSync(Path.dirname(Path.join(root, name)), { recursive: true })
    Fs.writeFileSync(Path.join(root, name), text)
  }
  for (const name of names.split(" ")) write(name)
  write("large.mp4", large)
  Fs.symlinkSync("../outside", Path.join(root, "link"))
  const functions = [
    { ...Fakes.manifestOf("site", limits), options: { static: {} } },
    { ...Fakes.manifestOf("spa"), options: { static: { spa: true } } }
  ]
  const cluster = await Nodes.start({
    clients: { fastHttp },
    handler: (_, stream) => Fakes.reply(stream, "from an instance"),
    functions
  })
  cluster.first.control.bundlePath = Path.join(root, "index.html")
  const get = (path: string, headers = {}, method = "GET") =>
    Nodes.call(cluster.first, `/function/${path}`, { method, headers: { connection: "keep-alive", ...headers } })
  return { ...cluster, get, root, write }
}

describe.each([true, false])("static sites, with fast HTTP: %s", (fastHttp) => {
  it("maps URLs to public files only", async () => {
    await using site = await start(fastHttp)
    const pages = {
      "site/?q": "index.html",
      "site/about": "about.html",
      "site/docs/": "docs/index.html",
      "site/%C3%BC%23.txt": "ü#.txt",
      "site/.well-known/id": ".well-known/id",
      "spa/users/1": "index.html"
    }
    for (const [path, text] of Object.entries(pages)) expect(await site.get(path)).toMatchObject({ status: 200, text })
    for (
      const path of [
        "site/users",
        "spa/gone.js",
        "spa/%2eenv",
        "site/../outside",
        "site/..%2foutside",
        "site/link",
        "site/%",
        "site/%00"
      ]
    ) {
      expect(await site.get(path), path).toMatchObject({ status: 404, text: "404.html" })
    }
    expect((await site.get("site/docs?q")).headers.location).toBe("./docs/?q")
    expect((await site.get("site")).headers.location).toBe("./site/")
    expect((await site.get("site/", {}, "POST")).status).toBe(405)
  })

  it("handles encodings, validators and ranges", async () => {
    await using site = await start(fastHttp)
    const { headers } = await site.get("site/app.js", {}, "HEAD")
    expect(headers).toMatchObject({
      "content-type": "text/javascript; charset=utf-8",
      "content-length": "6",
      vary: "Accept-Encoding"
    })
    const cases = [
      [{ "accept-encoding": "gzip, br" }, 200, "app.js.br"],
      [{ "accept-encoding": "gzip, br;q=0", "if-none-match": headers.etag }, 200, "app.js.gz"],
      [{ "if-none-match": `"x", W/${headers.etag}` }, 304, ""],
      [{ range: "bytes=-2" }, 206, "js"],
      [{ range: "bytes=0-0", "if-range": `"stale"` }, 200, "app.js"],
      [{ range: "bytes=6-" }, 416, ""]
    ] as const
    for (const [sent, status, text] of cases) {
      expect(await site.get("site/app.js", sent)).toMatchObject({ status, text })
    }
    expect((await site.get("site/large.mp4")).text).toBe(large)
    expect(await site.get("site/large.mp4", { range: "bytes=13-15" })).toMatchObject({ status: 206, text: "345" })
  })
})

it("repairs files that have disappeared from the disk", async () => {
  await using site = await start(true)
  await site.get("site/")
  Fs.rmSync(Path.join(site.root, "about.html"))
  site.first.control.repair = () => {
    site.write("about.html")
    return true
  }
  expect(await site.get("site/about")).toMatchObject({ status: 200, text: "about.html" })
})

it("disconnects a client that never reads", async () => {
  await using site = await start(true, { timeoutMs: 50 })
  Fs.truncateSync(Path.join(site.root, "large.mp4"), 48 * 1024 * 1024)
  const response = Nodes.open(site.first, "/function/site/large.mp4").catch(() => undefined)
  const metrics = async () => (await Nodes.call(site.first, "/metrics")).text
  await expect.poll(metrics).toMatch(/outcome="aborted".* 1\n/)
  void (await response)?.destroy()
})
