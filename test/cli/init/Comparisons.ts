/** A project for each platform, the requests to send to it, and the known differences from the platform's runtime. */
import type * as Projects from "../deploy/Projects.ts"

export interface Comparison {
  /** The runtime in `platforms/reference.mjs`. */
  readonly runtime: string
  readonly files: Projects.Files
  /** Whether the project must not find the platforms' packages. */
  readonly isStandalone?: boolean
  /** The path that every request's URL is added to. */
  readonly path: string
  /** The reason for each difference, by a pattern for the requests and the parts of the response. */
  readonly differences: ReadonlyArray<readonly [requests: string, parts: string, reason: string]>
}

const post = (type: string, body: string | Uint8Array<ArrayBuffer>) => ({
  method: "POST",
  headers: { "content-type": type },
  body
})

/** The query parameter `do` selects a response. By default, a handler echoes what it received. */
export const requests: Readonly<Record<string, RequestInit & { readonly url?: string }>> = {
  plain: {},
  query: { url: "?a=1&a=2&b=x%20y+z&c=&d=%C3%A9" },
  nested: { url: "?a[b]=1" },
  headers: { headers: { "x-mixed": "Value", cookie: "a=1; b=x%20y; a=2" } },
  head: { method: "HEAD", url: "?do=text" },
  delete: { method: "DELETE" },
  json: post("application/json; charset=utf-8", `{"a":["é",1]}`),
  empty: post("application/json", ""),
  malformed: post("application/json", "{"),
  form: post("application/x-www-form-urlencoded", "a=1&a=2&b=x+y"),
  text: post("text/plain", "é"),
  xml: post("application/xml", "<a/>"),
  binary: post("application/octet-stream", Uint8Array.of(0, 255, 1)),
  upload: post(
    "multipart/form-data; boundary=b",
    `--b\r\nContent-Disposition: form-data; name="a"\r\n\r\n1\r\n--b--\r\n`
  ),
  ...Object.fromEntries(
    ["text", "bytes", "cookies", "redirect", "nothing", "throw"].map((
      name
    ) => [`reply-${name}`, { url: `?do=${name}` }])
  )
}

const fetchHandler = (extra: string) => `async (request, second, third) => {
  const url = new URL(request.url)
  switch (url.searchParams.get("do")) {
    case "text": return new Response("é", { status: 201 })
    case "bytes": return new Response(Uint8Array.of(0, 255))
    case "cookies": return new Response("", { headers: [["set-cookie", "a=1"], ["set-cookie", "b=2"]] })
    case "redirect": return Response.redirect("https://example.test/", 302)
    case "nothing": return new Response(null, { status: 204 })
    case "throw": throw new Error("broken")
  }
  const { method, headers } = request
  return Response.json({
    method, url: url.pathname + url.search, header: headers.get("x-mixed"), cookie: headers.get("cookie"),
    body: [...new Uint8Array(await request.arrayBuffer())].join(), ${extra}
  })
}`

const listener = (extra: string) => `(req, res) => {
  switch (req.query.do) {
    case "text": return res.status(201).send("é")
    case "bytes": return res.send(Buffer.of(0, 255))
    case "cookies": return res.setHeader("set-cookie", ["a=1", "b=2"]).send(1 === 1)
    case "redirect": return res.redirect("https://example.test/")
    case "nothing": return res.status(204).send("dropped")
    case "throw": throw new Error("broken")
  }
  const { method, url, query, cookies, body } = req
  res.json({ method, url, query, cookies, body, header: req.headers["x-mixed"], ${extra} })
}`

const lambda = (extra: string) => `async (event) => {
  switch (event.queryStringParameters?.do) {
    case "text": return { statusCode: 201, body: "é" }
    case "bytes": return { statusCode: 200, isBase64Encoded: true, body: "AP8=", headers: { "Content-Type": "image/png" } }
    case "cookies": return event.version === "2.0"
      ? { statusCode: 200, cookies: ["a=1", "b=2"], body: "a" }
      : { statusCode: 200, multiValueHeaders: { "Set-Cookie": ["a=1", "b=2"] }, body: "a" }
    case "redirect": return { statusCode: 302, headers: { Location: "https://example.test/" } }
    case "nothing": return { statusCode: 204 }
    case "throw": throw new Error("broken")
  }
  const { body, isBase64Encoded, queryStringParameters: query } = event
  const echo = { body, isBase64Encoded, query, header: event.headers["x-mixed"], ${extra} }
  return { statusCode: 200, headers: { "content-type": "application/json" }, body: JSON.stringify(echo) }
}`

const restFields = "method: event.httpMethod, path: event.path, lists: event.multiValueQueryStringParameters"

const serverless = (event: string, method: string, extra: string): Projects.Files => ({
  "serverless.yml": `service: echo\nprovider: { name: aws, runtime: nodejs20.x }\nplugins: [serverless-offline]\n` +
    `functions: { echo: { handler: handler.echo, events: [{ ${event}: "${method} /items/{id}" }] } }`,
  "handler.js": `exports.echo = ${lambda(`params: event.pathParameters, ${extra}`)}`
})

/** The requests whose responses are echoes. */
const echoes = "(?!head$|reply-).*"
const omitted = "Payload format 2.0 leaves out an empty field, but serverless-offline sends null or an empty list."

export const comparisons: Readonly<Record<string, Comparison>> = {
  "Vercel": {
    runtime: "vercel",
    path: "/api/echo",
    files: { "api/echo.js": `module.exports = ${listener("")}` },
    differences: [["malformed|reply-throw", "status", "The local runtime exits, where Shoal answers 400 or 500."]]
  },
  "Netlify": {
    runtime: "netlify",
    path: "/items/7",
    files: {
      "netlify/functions/echo.mjs": `export const config = { path: "/items/:id" }\nexport default ${
        fetchHandler(`params: second.params, a: second.cookies.get("b"), set: second.cookies.set("c", "3")`)
      }`
    },
    differences: [[
      "binary|upload",
      "echo.body",
      "Netlify's local runtime decodes these bodies twice, which corrupts them."
    ]]
  },
  "Netlify's Lambda format": {
    runtime: "netlify",
    path: "/.netlify/functions/echo/a",
    files: {
      "netlify/functions/echo.mjs": `export const handler = ${lambda(`${restFields}, rawQuery: event.rawQuery`)}`
    },
    differences: [
      ["plain|query|nested|headers|delete", "echo.isBase64Encoded", "The local runtime also sets it without a body."],
      ["query|nested", "echo.rawQuery", "The local runtime includes the question mark."],
      ["binary|upload", "echo.body", "The local runtime says that it encoded these bodies, but does not."],
      ["reply-bytes", "content", "The local runtime does not decode the response."],
      ["reply-redirect|reply-nothing", "type", "Shoal also gives an empty response the default type."]
    ]
  },
  "Cloudflare": {
    runtime: "cloudflare",
    path: "/a%20b",
    files: {
      "wrangler.json": { main: "worker.js", vars: { MODE: "test" } },
      "worker.js": `export default { fetch: ${
        fetchHandler(`mode: second.MODE, ip: headers.get("cf-connecting-ip"), wait: typeof third.waitUntil`)
      } }`
    },
    differences: []
  },
  "a REST API on Lambda": {
    runtime: "serverless",
    path: "/items/a%20b",
    files: serverless("http", "ANY", `${restFields}, resource: event.resource`),
    differences: [
      [echoes, "echo.params", "serverless-offline decodes path parameters, but API Gateway's REST APIs do not."],
      [
        "upload",
        "echo.body echo.isBase64Encoded",
        "This API lists no binary types, so Shoal encodes only invalid UTF-8."
      ],
      ["reply-throw", "status", "Shoal answers 500 for a handler's error, and 502 only if its instance fails."]
    ]
  },
  "an HTTP API on Lambda": {
    runtime: "serverless",
    path: "/items/a%20b",
    files: serverless(
      "httpApi",
      "*",
      "method: event.requestContext.http.method, path: event.rawPath, cookies: event.cookies"
    ),
    differences: [
      [`(?!query|nested)(?:${echoes})`, "echo.query", omitted],
      [`(?!headers)(?:${echoes})`, "echo.cookies", omitted],
      ["plain|query|nested|headers|delete|empty", "echo.body", omitted],
      ["headers", "echo.cookies", "serverless-offline groups cookies by name."],
      [
        "form",
        "echo.body echo.isBase64Encoded",
        "An HTTP API sends a form in base64, but serverless-offline does not."
      ],
      ["head|reply-(?:text|cookies|redirect|nothing)", "type", "The default type of an HTTP API is text, not JSON."],
      ["reply-throw", "status", "serverless-offline sends the error with status 200."]
    ]
  },
  "Google Cloud": {
    runtime: "google",
    path: "/a",
    files: {
      "package.json": { dependencies: { "@google-cloud/functions-framework": "*" } },
      "index.js": `require("@google-cloud/functions-framework").http("echo", ${listener("raw: req.rawBody")})`
    },
    differences: []
  },
  "Google Cloud, if the project lacks the framework": {
    runtime: "google",
    isStandalone: true,
    path: "/a",
    files: {
      "index.js": `exports.echo = ${
        listener(`raw: req.rawBody, path: req.path, type: req.get("Content-Type"), length: req.get("Content-Length")`)
      }`
    },
    differences: [[
      "plain|query|nested|headers|delete",
      "echo.body",
      "Shoal follows Express 4, because older functions read req.body.name from a request without a body."
    ]]
  }
}
