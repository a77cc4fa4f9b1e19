/** What a project must do, both under `TestFunctions` with `bundle` and on a node. */
import { expect, it } from "@effect/vitest"

export const secrets = { KEY: "key", MAIL_TOKEN: "token" }

const json = JSON.stringify
const variables = `import { env as imported } from "node:process"
  import { region } from "../../lib/region"
  globalThis.owner ??= region
  export default (_, env) => Response.json({ env: { ...env }, process: { ...process.env }, imported: imported.REGION, region, owner })`
const answer = `export default () => new Response(String(v))`
const worker = `const seen = typeof WORD === "undefined" ? "none" : WORD
  addEventListener("fetch", (event) => event.respondWith(new Response(seen + " " + WORD)))`

/** Each of these functions responds with 7. */
const loaders: Record<string, Record<string, string>> = {
  extensionless: { "index.ts": `import v from "../../lib/v"; ${answer}` },
  suffix: { "index.ts": `import v from "../../lib/v.js"; ${answer}` },
  alias: { "index.ts": `import v from "@lib/v"; ${answer}` },
  folder: { "index.ts": `import v from "./v"; ${answer}`, "v/index.ts": "export default 7" },
  enum: {
    "index.ts": `enum E { A = 7 }; class C { constructor(readonly v: E) {} }; const { v } = new C(E.A); ${answer}`
  },
  json: { "index.ts": `import { v } from "./v.json"; ${answer}`, "v.json": `{ "v": 7 }` },
  text: { "index.ts": `import v from "./v.txt"; ${answer}`, "v.txt": "7" },
  jsx: {
    "index.tsx": `/** @jsxRuntime classic */\n/** @jsx h */\nconst h = (_, p) => p.v; const v = <a v="7" />; ${answer}`
  },
  commonjs: { "index.js": `const { v } = require("seven"); module.exports = () => new Response(String(v))` },
  sleeps: { "index.ts": `const v = await new Promise((done) => setTimeout(done, 50, 7)); ${answer}` },
  beside: {
    "index.ts": `import fs from "node:fs"; const v = fs.readFileSync(new URL("v.txt", import.meta.url)); ${answer}`,
    "v.txt": "7"
  },
  relative: {
    "index.ts": `import { readFile } from "node:fs/promises"; const v = await readFile("v.txt"); ${answer}`,
    "v.txt": "7"
  },
  listens: {
    "package.json": json({ scripts: { start: "node server.js" }, dependencies: { seven: "1" } }),
    "server.js": `const server = require("http").createServer((_, res) => res.end(String(require("seven").v)))
      setTimeout(() => server.listen(process.env.PORT), 20)`
  },
  exported: {
    "index.ts": `export const seven = () => new Response("7")`,
    "function.json": json({ type: "fetch", export: "seven" })
  }
}

const functions: typeof loaders = {
  ...loaders,
  eu: {
    "index.ts": variables,
    "vars.env": "FILED=yes",
    "function.json": json({
      env: { REGION: "eu" },
      envFile: "vars.env",
      secrets: ["KEY", "MAIL=@MAIL_TOKEN"],
      domains: ["eu.site.test"]
    })
  },
  us: { "index.ts": variables, "function.json": json({ env: { REGION: "us" } }) },
  one: { "index.js": worker, "function.json": json({ type: "cloudflare", env: { WORD: "one" } }) },
  two: { "index.js": worker, "function.json": json({ type: "cloudflare", env: { WORD: "two" } }) },
  routed: {
    "user.mjs": `export const handler = async (event) => ({ statusCode: 201, body: event.pathParameters.id })`,
    "page.js": `export default (req, res) => res.status(202).json(req.query)`,
    "function.json": json({
      routes: [
        { path: "/users/:id", file: "user.mjs", type: "lambda" },
        { path: "/page", file: "page.js", type: "vercel" }
      ]
    })
  },
  site: {
    "index.html": "<h1>home</h1>",
    "large.txt": "0123456789".repeat(70_000),
    ".env": "TOKEN=1",
    _redirects: "/old /index.html 301",
    "function.json": json({ domains: ["shop.site.test"] })
  },
  prefixed: {
    "index.ts": "export default (request) => new Response(new URL(request.url).pathname)",
    "function.json": json({ domains: ["shop.site.test/kept"], keepDomainPrefix: true })
  },
  throws: { "index.ts": `import { fail } from "../../lib/fail"\n\nexport default () => fail()` },
  "throws-app": {
    "index.ts": `import { fail } from "../../lib/fail"\n\nexport default () => fail()`,
    "function.json": json({ runtime: "process" })
  },
  api: {
    "function.json": json({ domains: ["shop.site.test/api"], limits: { bodyBytes: 2048, timeoutMs: 2000 } }),
    "index.ts": `import { gzipSync } from "node:zlib"
      export default async (request, _, { base }) => {
        const [, route, status] = new URL(request.url).pathname.split("/")
        if (route === "slow") await new Promise((done) => setTimeout(done, 5000))
        if (route === "go") return new Response(null, { status: Number(status), headers: { location: base + "/echo" } })
        if (route === "loop") return new Response(null, { status: 302, headers: { location: "loop" } })
        if (route === "gzip") return new Response(gzipSync("packed"), { headers: { "content-encoding": "gzip" } })
        if (route === "long") return new Response("a".repeat(5000))
        const headers = [["set-cookie", "a=1"], ["set-cookie", "b=2"], ["x-shoal-own", "1"], ["upgrade", "h2"]]
        const { method, url } = request
        return Response.json({ method, url, body: await request.text(), headers: Object.fromEntries(request.headers) }, { headers })
      }`
  },
  caller: {
    "index.ts": `import http from "node:http"
      import { buffer } from "node:stream/consumers"
      export default async (request, env) => {
        const [, client, ...rest] = new URL(request.url).pathname.split("/")
        const url = env.SHOAL_SERVER + "/function/api/" + rest.join("/")
        if (client === "http") {
          const response = await new Promise((done, fail) => http.request(url, { method: "PUT" }, done).on("error", fail).end("sent"))
          return Response.json([response.statusCode, (await buffer(response)).toString("latin1"), response.headers["set-cookie"]])
        }
        try {
          const response = await fetch(url, { method: "POST", body: "sent" })
          if (client === "change") response.headers.set("a", "b")
          return client === "forward" ? response : Response.json({ ...await response.json(), redirected: response.redirected })
        } catch (error) {
          return Response.json((error.cause ?? error).message)
        }
      }`
  }
}

export const files: Record<string, string> = {
  "shoal.json": json({ name: "shop", functions: ["fns/*"] }),
  "package.json": json({ dependencies: { seven: "1" } }),
  "tsconfig.json": json({ compilerOptions: { paths: { "@lib/*": ["./lib/*"] } } }),
  "node_modules/seven/package.json": json({ name: "seven", version: "1.0.0" }),
  "node_modules/seven/index.js": "exports.v = 7",
  "lib/v.ts": "export default 7",
  "lib/region.ts": "export const region = process.env.REGION",
  "lib/fail.ts": `enum Unused { A }\ntype T = string\nexport const fail = () => {\n  throw new Error("broken")\n}`,
  ...Object.fromEntries(
    Object.entries(functions).flatMap(([name, own]) =>
      Object.entries(own).map(([path, text]) => [`fns/${name}/${path}`, text])
    )
  )
}

export interface Target {
  readonly isNode: boolean
  /** Does not follow redirects. */
  readonly fetch: (path: string, init?: RequestInit) => Promise<Response>
  /** Sends a `GET` request to `https://NAME.site.test`. */
  readonly visit: (name: string, path: string, headers?: Record<string, string>) => Promise<Response>
  readonly log: (name: string) => Promise<string>
}

export const suite = ({ fetch, isNode, log, visit }: Target): void => {
  const read = async (path: string, init?: RequestInit) => JSON.parse(await (await fetch(path, init)).text())
  const summary = async (pending: Promise<Response>) => [(await pending).status, await (await pending).text()]

  it("gives each function its own variables, secrets, modules and globals", async () => {
    const common = {
      NODE_ENV: "production",
      SHOAL_SERVER: expect.any(String),
      ...isNode && { SHOAL_LOCAL_SERVER: expect.any(String) }
    }
    const own = { eu: { FILED: "yes", KEY: "key", MAIL: "token" }, us: {} }
    for (const [region, extra] of Object.entries(own)) {
      const env = { ...common, ...extra, REGION: region }
      expect(await read(region)).toEqual({
        env,
        process: { ...env, PORT: "3000", ...isNode && { HOME: "/tmp", PWD: "/tmp" } },
        imported: region,
        region,
        owner: region
      })
    }
    for (const name of ["one", "two", "one"]) expect(await summary(fetch(name))).toEqual([200, `${name} ${name}`])
  })

  it.each(Object.keys(loaders))("loads the function %s", async (name) => {
    expect(await summary(fetch(name))).toEqual([200, "7"])
  })

  it.each(["throws", "throws-app"])("names the source in a stack trace of %s", async (name) => {
    expect(await read(name)).toMatchObject({ reason: "handler-error" })
    await expect.poll(() => log(name)).toMatch(/broken.*at fail \(lib\/fail\.ts:4:\d+\).*index\.ts:3:/s)
  })

  it("serves routes, domains and files", async () => {
    expect(await summary(fetch("routed/users/7"))).toEqual([201, "7"])
    expect(await summary(fetch("routed/page?a=1"))).toEqual([202, `{"a":"1"}`])
    expect(await summary(visit("shop", "/"))).toEqual([200, "<h1>home</h1>"])
    expect(await summary(visit("shop", "/kept/a"))).toEqual([200, "/kept/a"])
    expect(await summary(fetch("prefixed/a"))).toEqual([200, "/a"])
    expect(await summary(fetch("site/large.txt"))).toEqual([200, files["fns/site/large.txt"]])
    expect(await summary(visit("shop", "/large.txt", { range: "bytes=3-5" }))).toEqual([206, "345"])
    for (const path of ["routed/other", "site/.env", "site/function.json"]) expect((await fetch(path)).status).toBe(404)
  })

  it("passes the same headers in both directions", async () => {
    const response = await fetch("api/echo", { method: "POST", headers: { "x-shoal-schedule": "1", "x-own": "1" } })
    expect(response.headers.getSetCookie()).toEqual(["a=1", "b=2"])
    const transport = [
      "connection",
      "content-length",
      "date",
      "keep-alive",
      "server-timing",
      "x-shoal-hops",
      "x-shoal-node",
      "x-shoal-start"
    ]
    expect([...new Set(response.headers.keys())]).toEqual(
      ["content-type", "set-cookie", "x-call-id", "x-shoal-version", ...isNode ? transport : []].sort()
    )
    expect(Object(await response.json()).headers).toEqual({
      accept: "*/*",
      "accept-encoding": "gzip, deflate",
      "accept-language": "*",
      "content-length": "0",
      host: expect.any(String),
      "sec-fetch-mode": "cors",
      "user-agent": "node",
      "x-forwarded-for": "127.0.0.1",
      "x-forwarded-prefix": "/function/api",
      "x-own": "1"
    })
    expect(await (await visit("shop", "/api/echo?a=1", { "x-forwarded-host": "other.test" })).json()).toMatchObject({
      url: "https://shop.site.test/echo?a=1",
      headers: { "x-forwarded-host": "shop.site.test", "x-forwarded-prefix": "/api", "x-forwarded-proto": "https" }
    })
    expect(await read("caller/change/echo")).toBe("immutable")
    expect(await read("caller/http/echo")).toEqual([200, expect.stringMatching(/"PUT".*"sent"/), ["a=1", "b=2"]])
  })

  it("follows redirects only in fetch", async () => {
    expect((await fetch("api/go/302")).headers.get("location")).toBe("/function/api/echo")
    expect((await fetch("site/old")).headers.get("location")).toBe("/function/site/index.html")
    expect(await read("caller/read/go/302")).toMatchObject({ method: "GET", body: "", redirected: true })
    expect(await read("caller/read/go/307")).toMatchObject({ method: "POST", body: "sent", redirected: true })
    expect(await read("caller/read/loop")).toBe("redirect count exceeded")
    expect(await read("caller/http/go/302")).toEqual([302, "", null])
  })

  it("decodes a compressed response only in fetch", async () => {
    expect(await summary(fetch("api/gzip"))).toEqual([200, "packed"])
    expect(await summary(fetch("caller/forward/gzip"))).toEqual([200, "packed"])
    expect((await read("caller/http/gzip"))[1].slice(0, 2)).toBe("\x1f\x8b")
    const long = await visit("shop", "/api/long", { "accept-encoding": "gzip" })
    expect(long.headers.get("content-encoding")).toBe(isNode ? "gzip" : null)
  })

  it("enforces the limits on bodies, headers and time", async () => {
    const status = async (init: RequestInit) => (await fetch("api/echo", { method: "POST", ...init })).status
    const many = (length: number) => Array.from({ length }, (_, at): [string, string] => [`h${at}`, "1"])
    expect([await status({ body: "a".repeat(2048) }), await status({ body: "a".repeat(2049) })]).toEqual([200, 413])
    expect(await status({ headers: { cookie: "a".repeat(15_000) } })).toBe(200)
    expect(await status({ headers: { cookie: "a".repeat(17_000) } })).toBe(431)
    expect([await status({ headers: many(80) }), await status({ headers: many(600) })]).toEqual([200, 431])
    expect(await read("api/slow", { method: "POST" })).toMatchObject({ reason: "timeout", retryable: false })
    expect(await summary(fetch("missing", { headers: { accept: "text/html" } }))).toEqual([
      404,
      expect.stringContaining("<h1>")
    ])
  })
}
