/** Programs that start their own HTTP server. */
import type { Program } from "./Program.ts"

/** The files of a CommonJS server with the given request listener. */
const serve = (listener: string): Program["files"] => ({
  "server.js": `require("http").createServer(${listener}).listen(process.env.PORT, "127.0.0.1")`
})

const startup: ReadonlyArray<Program> = [
  { name: "port-variable", files: serve(`(req, res) => res.end("listening")`), expected: "listening" },
  {
    name: "require-main",
    files: {
      "server.js": `
        const server = require("http").createServer((req, res) => res.end("main module"))
        if (require.main === module) server.listen(FIXED_PORT, "127.0.0.1")`
    },
    expected: "main module"
  },
  {
    name: "import-meta-main",
    files: {
      "server.mjs": `
        import { createServer } from "node:http"
        const body = JSON.stringify([process.argv[1] === import.meta.filename, process.argv.length, !!process.send])
        if (import.meta.main) createServer((req, res) => res.end(body)).listen(process.env.PORT, "127.0.0.1")`
    },
    expected: "[true,2,false]"
  },
  {
    name: "late-listen",
    files: {
      "server.mjs": `
        import { createServer } from "node:http"
        const server = createServer((req, res) => res.end("connected"))
        setTimeout(() => server.listen({ port: process.env.PORT ?? 3000, host: "127.0.0.1" }), 200)`
    },
    expected: "connected"
  },
  {
    name: "self-request",
    files: serve(`async (req, res) => res.end(req.url === "/inner"
      ? "inner"
      : "outer " + await (await fetch("http://127.0.0.1:" + process.env.PORT + "/inner")).text())`),
    expected: "outer inner"
  },
  {
    name: "socket-address",
    files: serve(`async ({ socket, url }, res) => res.end(url === "/inner"
      ? socket.remoteAddress
      : await (await fetch("http://" + socket.localAddress + ":" + socket.localPort + "/inner")).text())`),
    expected: "127.0.0.1"
  },
  {
    name: "cluster",
    files: {
      "server.js": `
        const cluster = require("cluster")
        if (cluster.isPrimary) cluster.fork()
        else require("http").createServer((req, res) => res.end("worker " + cluster.worker.id))
          .listen(process.env.PORT, "127.0.0.1")`
    },
    expected: "worker 1"
  },
  {
    name: "tcp-server",
    files: {
      "server.js": `require("net").createServer((socket) => {
        socket.on("error", () => {}).once("data", () => socket.end("HTTP/1.0 200 OK\\r\\n\\r\\nraw"))
      }).listen(process.env.PORT, "127.0.0.1")`
    },
    requests: ["/", "/"],
    expected: "raw"
  },
  {
    name: "private-backend",
    files: {
      "server.js": `
        const http = require("http")
        const backend = http.createServer((req, res) => res.end("backend " + req.url)).listen(0, "127.0.0.1", () => {
          const target = { host: "127.0.0.1", port: backend.address().port }
          http.createServer((req, res) => http.get({ ...target, path: req.url }, (reply) => reply.pipe(res)))
            .listen(process.env.PORT, "127.0.0.1")
        })`
    },
    requests: ["/a"],
    expected: "backend /a"
  },
  {
    name: "uncaught-listener",
    files: {
      "server.js": `
        let caught = 0, waiting
        process.on("uncaughtException", () => waiting.end("caught " + ++caught))
        require("http").createServer((req, res) => {
          waiting = res
          setImmediate(() => { throw new Error("late") })
        }).listen(process.env.PORT, "127.0.0.1")`
    },
    requests: ["/", "/"],
    expected: "caught 2"
  },
  {
    name: "sibling-directory",
    files: {
      "server/index.mjs": `
        import { readFileSync } from "node:fs"
        import { createServer } from "node:http"
        globalThis._importMeta_ = import.meta
        const assets = { "/a.css": "../public/a.css" }
        createServer((req, res) => res.end(readFileSync(new URL(assets[req.url], globalThis._importMeta_.url))))
          .listen(process.env.PORT, "127.0.0.1")`,
      "public/a.css": "a { color: teal }"
    },
    requests: ["/a.css"],
    expected: "teal"
  }
]

const http: ReadonlyArray<Program> = [
  {
    name: "urls",
    files: serve(`(req, res) => res.end(req.method + " " + req.headers.host + req.url)`),
    requests: [
      "/system/status",
      "/ui",
      "/function/urls",
      "//a%2Fb/%E2%9C%93;v=1?x=%20+&x",
      { path: "/", method: "OPTIONS" },
      { path: "/a", method: "PROPFIND" },
      { path: "/readyz", method: "DELETE" }
    ],
    expected: "DELETE urls.test/readyz"
  },
  {
    name: "statuses",
    files: serve(`(req, res) => res.writeHead(Number(req.url.slice(1)), { location: "/next" }).end("body")`),
    requests: ["/204", "/304", "/307", { path: "/200", method: "HEAD" }, "/503", "/418"],
    expected: "body"
  },
  {
    name: "headers",
    files: serve(`(req, res) => {
      res.setHeader("Set-Cookie", ["a=1", "b=2"]).setHeader("Vary", ["Accept", "Cookie"]).setHeader("X-Empty", "")
      res.writeEarlyHints({ link: "</a.css>; rel=preload" })
      res.end(JSON.stringify([req.headers.authorization, req.headers["x-name"], req.headers.cookie]))
    }`),
    requests: [{ path: "/", headers: { authorization: "Bearer app", "x-name": "Zoë", cookie: "a=1; b=2" } }],
    expected: "a=1; b=2"
  },
  {
    name: "echo",
    files: serve("(req, res) => req.pipe(res)"),
    requests: [
      { path: "/", method: "POST", body: "" },
      { path: "/", headers: { "content-length": "5" }, body: "query" },
      { path: "/", method: "PATCH", headers: { "transfer-encoding": "chunked" }, body: "chunked" },
      { path: "/", method: "POST", headers: { expect: "100-continue" }, body: "continued" },
      { path: "/", method: "PUT", body: `${"é".repeat(500_000)}end` }
    ],
    expected: "éend"
  },
  {
    name: "socket-timeout",
    files: serve(`(req, res) => res.setTimeout(50, () => res.writeHead(503).end("too slow"))`),
    expected: "too slow"
  },
  {
    name: "gzip",
    files: serve(`(req, res) => {
      const isGzip = req.headers["accept-encoding"] === "gzip"
      res.writeHead(200, isGzip ? { "content-encoding": "gzip" } : {})
      res.end(isGzip ? require("zlib").gzipSync("compressible") : "compressible")
    }`),
    requests: [{ path: "/", headers: { "accept-encoding": "gzip" } }, "/"],
    expected: "compressible"
  }
]

const frameworks: ReadonlyArray<Program> = [
  {
    name: "express-site",
    files: {
      "server.js": `
        const express = require("express")
        express()
          .use(express.static("dist", { etag: false, lastModified: false }), express.urlencoded())
          .post("/login", (req, res) => res.cookie("user", req.body.user).redirect("/me"))
          .get("/me", (req, res) => res.json([req.protocol, req.hostname, req.ip, req.headers.cookie]))
          .listen(FIXED_PORT, "127.0.0.1")`,
      "dist/index.html": `<script src="/assets/app.js"></script>`,
      "dist/assets/app.js": `console.log("app")`
    },
    packages: ["express"],
    requests: [
      "/",
      "/assets",
      { path: "/assets/app.js", headers: { range: "bytes=0-6" } },
      "/missing",
      {
        path: "/login",
        method: "POST",
        headers: { "content-type": "application/x-www-form-urlencoded" },
        body: "user=ann"
      },
      { path: "/me", headers: { cookie: "user=ann" } }
    ],
    expected: "user=ann"
  },
  {
    name: "express-error",
    files: {
      "server.js": `require("express")()
        .get("/", () => { throw new Error("a secret") })
        .listen(FIXED_PORT, "127.0.0.1")`
    },
    packages: ["express"],
    // The test's node runs as under `shoal dev`, which sets no default.
    settings: { env: { NODE_ENV: "production" } },
    expected: "<pre>Internal Server Error</pre>"
  },
  {
    name: "fastify",
    files: {
      "server.js": `require("fastify")()
        .get("/:id", async ({ params }) => params)
        .listen({ port: Number(process.env.PORT) })`
    },
    packages: ["fastify"],
    requests: ["/a/b", "/7"],
    expected: `{"id":"7"}`
  },
  {
    name: "express-views",
    files: {
      "server.js": `require("express")()
        .engine("txt", (file, { name }, done) => done(null, require("fs").readFileSync(file, "utf8") + name))
        .set("view engine", "txt")
        .get("/", (req, res) => res.render("hello", { name: "Ann" }))
        .listen(process.env.PORT || 3000, "127.0.0.1")`,
      "views/hello.txt": "Hello, "
    },
    packages: ["express"],
    expected: "Hello, Ann"
  }
]

export const all: ReadonlyArray<Program> = [...startup, ...http, ...frameworks]
