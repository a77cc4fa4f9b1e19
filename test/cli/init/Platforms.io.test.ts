/** Runs translated projects, and compares detected handlers with declared ones. */
import { afterAll, describe, expect, it, onTestFinished } from "@effect/vitest"
import { once } from "node:events"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import { gzipSync } from "node:zlib"
import * as Projects from "../deploy/Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

const start = async (files: Projects.Files) => {
  const directory = projects.write(files)
  await projects.init(directory)
  return projects.start(directory)
}

const form = { headers: { "content-type": "application/x-www-form-urlencoded" }, body: "a=1" }

describe("a translated project", () => {
  it("passes on the redirects of a Worker's origin, with their cookies", async () => {
    const origin = Http.createServer(({ url }, response) =>
      url === "/login"
        ? response.writeHead(302, { location: "/home", "set-cookie": "s=1" }).end()
        : response.end("home")
    )
    await once(origin.listen(0, "127.0.0.1"), "listening")
    onTestFinished(() => origin.close().closeAllConnections())
    const files = {
      "wrangler.json": { main: "worker.js" },
      "worker.js": `export default { async fetch(request) {
        const response = await fetch(new Request("http://127.0.0.1:${
          (origin.address() as AddressInfo).port
        }/login", request))
        if (!("scheduler" in globalThis)) return response
        await scheduler.wait(1)
        const copy = new Response(response.body.pipeThrough(new IdentityTransformStream()), response)
        copy.headers.set("x-cookies", copy.headers.getAll("set-cookie").length + request.headers.getAll("set-cookie").length)
        return copy
      } }`
    }
    const app = await start(files)
    for (const [line, sent] of [["/", {}], ["POST /", form]] as const) {
      const { headers, status } = await app.call(line, sent)
      expect([status, headers.get("set-cookie"), headers.get("x-cookies")]).toEqual([302, "s=1", "1"])
    }
  })

  it("gives a Worker typed variables, constants, UTF-8 headers and automatic encoding", async () => {
    const app = await start({
      "wrangler.json": { main: "worker.js", vars: { OPEN: false, TEXT: "1" }, define: { BUILD: "'b'" } },
      "worker.js": `export default { fetch({ headers, url }, { OPEN, TEXT }) {
        const init = { headers: { "content-encoding": "gzip", a: "报告" }, encodeBody: url.split("/").pop() || undefined }
        const response = Response.json([OPEN, TEXT, BUILD, headers.get("cf-ipcountry")], init)
        response.headers.set("b", response.clone().headers.get("a")[0])
        return response
      } }`
    })
    const text = `[false,"1","b",null]`
    const sent = { headers: { "accept-encoding": "gzip", "cf-ipcountry": "XX" } }
    const response = await app.call("/", sent)
    expect([response.headers.get("content-encoding"), response.body[0]]).toEqual(["gzip", "\x1f"])
    expect(Buffer.from(`${response.headers.get("a")}${response.headers.get("b")}`, "latin1").toString()).toBe("报告报")
    expect([await app.text("/"), await app.text("/manual", sent)]).toEqual([`200 ${text}`, `200 ${text}`])
  })

  it("forwards a compressed response of a Worker's origin", async () => {
    const origin = Http.createServer((_, response) =>
      response.writeHead(200, { "content-encoding": "gzip" }).end(gzipSync("text"))
    )
    await once(origin.listen(0, "127.0.0.1"), "listening")
    onTestFinished(() => origin.close().closeAllConnections())
    const app = await start({
      "wrangler.json": { main: "worker.js" },
      "worker.js": `export default { fetch: () => fetch("http://127.0.0.1:${(origin.address() as AddressInfo).port}") }`
    })
    const { body, headers } = await app.call("/", { headers: { "accept-encoding": "gzip" } })
    expect([headers.get("content-encoding"), body]).toEqual([null, "text"])
  })

  it("applies the first of Netlify's rules, and reaches a builder", async () => {
    const answer = (text: string) => `exports.handler = async () => ({ statusCode: 200, body: "${text}" })`
    const files = {
      "netlify.toml": `[[redirects]]\nfrom = "/api/*"\nto = "/.netlify/functions/:splat"\nstatus = 200\n` +
        `[[redirects]]\nfrom = "/*"\nto = "/.netlify/builders/page/:splat"\nstatus = 200\nforce = true`,
      "node_modules/@netlify/functions/index.js": "exports.builder = (handler) => handler",
      "netlify/functions/price.js": answer("price"),
      "netlify/functions/page.js": `const { builder } = require("@netlify/functions")\n${
        answer("page").replace(/= (.*)/, "= builder($1)")
      }`
    }
    const app = await start(files)
    const paths = ["/api/price", "/.netlify/functions/price", "/about"]
    expect(await Promise.all(paths.map((path) => app.text(path)))).toEqual(["200 price", "200 price", "200 page"])
  })

  it("gives Netlify's headers only to files", async () => {
    const app = await start({
      "netlify.toml": `[build]\npublish = "site"\n[[headers]]\nfor = "/*"\nvalues = { Cache-Control = "public" }`,
      "site/a.txt": "",
      "netlify/functions/me.js": `export default () => new Response("private")`
    })
    const paths = ["/a.txt", "/.netlify/functions/me"]
    const responses = await Promise.all(paths.map((path) => app.call(path)))
    expect(responses.map(({ headers }) => headers.get("cache-control"))).toEqual(["public", null])
  })

  const lambda = {
    "a.js":
      `exports.link = async ({ path, requestContext }) => ({ statusCode: 401, body: [requestContext.stage, path, requestContext.path].join() })
      exports.form = async ({ body }) => ({ statusCode: 200, body })`,
    "serverless.json": {
      provider: {
        stage: "live",
        httpApi: {
          cors: { allowedOrigins: ["https://a.test", "https://b.test"], exposedResponseHeaders: ["x-id"], maxAge: 60 }
        }
      },
      functions: {
        link: { handler: "a.link", events: [{ http: { path: "link", method: "any", cors: true } }] },
        form: { handler: "a.form", events: [{ httpApi: "POST /form" }] }
      }
    }
  }

  it("gives a Lambda handler its stage, its forms and its CORS", async () => {
    const app = await start(lambda)
    expect([await app.text("/link"), await app.text("/live/link")]).toEqual([
      "401 live,/link,/link",
      "401 live,/link,/live/link"
    ])
    expect(await app.text("POST /form", form)).toBe("200 YT0x")
    const preflight = (path: string, origin: string) =>
      app.call(`OPTIONS ${path}`, { headers: { origin, "access-control-request-method": "POST" } })
    expect((await preflight("/link", "https://a.test")).status).toBe(204)
    const { headers } = await preflight("/form", "https://b.test")
    expect(["allow-origin", "expose-headers", "max-age"].map((name) => headers.get(`access-control-${name}`)))
      .toEqual(["https://b.test", "x-id", "60"])
    expect((await preflight("/form", "https://c.test")).headers.has("access-control-allow-origin")).toBe(false)
  })

  it("gives raw bodies only to the OpenFaaS function that asks for them", async () => {
    const handler = "module.exports = async ({ body }) => String(Buffer.isBuffer(body))"
    const app = await start({
      "stack.yml":
        "provider:\n  name: openfaas\nfunctions:\n  a: { lang: node22, handler: a, environment: { RAW_BODY: true } }\n" +
        "  b: { lang: node22, handler: b }",
      "a/handler.js": handler,
      "b/handler.js": handler
    })
    expect([await app.text("POST /a", form), await app.text("POST /b", form)]).toEqual(["200 true", "200 false"])
  })

  it("keeps the defaults of Cloudflare Pages", async () => {
    const app = await start({
      "wrangler.json": { pages_build_output_dir: "public" },
      "public/index.html": "home",
      "public/_redirects": "# A comment\r\n/promo /sale\r\n/old /sale 301",
      "functions/api.js": "export const onRequest = () => new Response()"
    })
    const page = { headers: { accept: "text/html" } }
    expect(await Promise.all(["/orders/7", "/promo", "/old"].map((path) => app.text(path, page)))).toEqual([
      "200 home",
      "302 /sale",
      "301 /sale"
    ])
  })

  it.each(["export const GET = () => (later(), new Response())", "export default (req, res) => (later(), res.end())"])(
    "finishes the work of Vercel's waitUntil before it stops: %s",
    async (handler) => {
      const mark = `done ${handler.length}`
      const app = await start({
        "api/a.js": `const later = () => globalThis[Symbol.for("@vercel/request-context")]?.get?.()?.waitUntil?.(
          Promise.reject(new Error("${mark}")))\n${handler}`
      })
      expect(await app.text("/api/a")).toBe("200")
      await expect.poll(() => JSON.stringify(projects.log.seen)).toMatch(new RegExp(`waitUntil[^"]*${mark}`))
    }
  )
})

describe("a declared handler answers as a detected one does", () => {
  const typed = (type: string, body: string) => ({ headers: { "content-type": type }, body })
  const requests: Record<string, readonly [string, Projects.Sent?]> = {
    get: ["/a?x=1&x=2&y=%C3%A9"],
    cookies: ["/", { headers: { cookie: `a=1;b=2; s=1; s=2; q="x%20y"; p=a+b` } }],
    json: ["POST /", typed("application/json", `{"a":1}`)],
    form: ["POST /", form],
    text: ["PUT /", typed("text/plain", "é")],
    pdf: ["POST /", typed("application/pdf", "%PDF")],
    nothing: ["/?nothing"]
  }
  const differences = async (type: string, code: string) => {
    const apps = await Promise.all(
      [{}, { type }].map((settings) => projects.start(projects.write({ "index.js": code, "function.json": settings })))
    )
    const found: Array<string> = []
    for (const [name, [line, sent]] of Object.entries(requests)) {
      const [detected = {}, declared = {}] = await Promise.all(
        apps.map(async (app): Promise<Record<string, unknown>> => {
          const { body, headers, status } = await app.call(line, sent)
          expect(status).toBe(200)
          return {
            type: headers.get("content-type"),
            ...String(body).startsWith("{") ? JSON.parse(String(body)) : { text: String(body) }
          }
        })
      )
      const keys = new Set([...Object.keys(detected), ...Object.keys(declared)])
      found.push(
        ...[...keys].filter((key) => JSON.stringify(detected[key]) !== JSON.stringify(declared[key])).map((key) =>
          `${name} ${key}`
        )
      )
    }
    return found
  }

  it("for Vercel", async () => {
    const code = `export default (req, res) => "nothing" in req.query ? res.send(null)
      : res.status(200).json({ query: req.query, cookies: req.cookies, body: req.body, url: req.url })`
    expect(await differences("vercel", code)).toEqual([])
  })

  it("for Lambda", async () => {
    const code = `exports.handler = async ({ requestContext, headers, multiValueHeaders, ...event }, context) => ({
      statusCode: 200,
      headers: "nothing" in (event.queryStringParameters ?? {}) ? {} : { "content-type": "application/json" },
      body: JSON.stringify({ ...event, http: requestContext.http, stage: requestContext.stage, memory: context.memoryLimitInMB,
        isNamed: context.functionName.startsWith("project-") }) })`
    expect(await differences("lambda", code)).toEqual([])
  })
})
