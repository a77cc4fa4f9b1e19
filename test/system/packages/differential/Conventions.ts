/** Programs that rely on Shoal's own conventions, and so cannot be compared with plain Node.js. */
import type { Program } from "./Program.ts"

const type = "module"
const fs = `import fs from "node:fs"\n`
const server = (text: string, port: string): string =>
  `createServer((req, res) => res.end("${text}")).listen(${port}, "127.0.0.1")`

export const all: ReadonlyArray<Program> = [
  {
    name: "server-with-page",
    type,
    files: {
      "app.js": `import { createServer } from "node:http"\n${server("from the server", "3000")}`,
      "index.html": `<script src="/app.js"></script>`
    },
    requests: ["/app.js", "/"],
    expected: "from the server"
  },
  {
    name: "working-directory",
    type,
    files: { "index.js": `${fs}export default () => Response.json(fs.readdirSync(".").includes("index.js"))` },
    expected: "true"
  },
  {
    name: "main-guard",
    type,
    files: {
      "index.js": `module.exports = () => new Response("served")\nif (require.main === module) process.exit(2)`
    },
    expected: "served"
  },
  {
    name: "mixed-module",
    type,
    files: { "index.js": `${fs}module.exports = () => new Response(typeof fs)` },
    expected: "object"
  },
  {
    name: "commonjs-import",
    type,
    files: {
      "index.js": `${fs}import all, { text } from "./old.js"\nexport default () => new Response(text + all.text)`,
      "old.js": `module.exports = { text: "old" }`
    },
    expected: "oldold"
  },
  {
    name: "commonjs-variables",
    type,
    files: {
      "index.js":
        `${fs}export default () => new Response([typeof require, typeof __dirname, typeof __filename, typeof module])`
    },
    expected: "function,string,string,object"
  },
  {
    name: "fixed-port-first",
    type,
    files: {
      "index.js": `import { createServer } from "node:http"
        ${server("app", "3000")}
        ${server("metrics", "process.env.PORT ?? SPARE_PORT")}`
    },
    // This cannot be told apart from an app on PORT with a metrics server on a fixed port.
    expected: "metrics"
  },
  {
    name: "development-server",
    type,
    files: {
      "index.js": `${fs}import { createServer } from "node:http"
        if (process.env.PORT) ${server("development", "process.env.PORT")}
        export default () => new Response("handler")`
    },
    expected: "handler"
  },
  {
    name: "development-tool",
    files: { "index.mjs": `export default () => new Response("handler")` },
    scripts: { start: "wrangler dev" },
    expected: "handler"
  },
  {
    name: "missing-runner",
    files: { "server.ts": `import { createServer } from "node:http"\n${server("compiled", "3000 as number")}` },
    scripts: { start: "tsx watch server.ts" },
    expected: "compiled"
  },
  {
    name: "worker-port",
    files: { "index.mjs": `export default () => new Response("db:" + (process.env.PORT ?? 5432))` },
    expected: "db:3000"
  },
  {
    name: "env-file-escape",
    files: { "index.mjs": "export default () => Response.json(process.env.A)", "live.env": `A="C:\\repo"` },
    settings: { envFile: "live.env" },
    expected: `"C:\\repo"`
  },
  {
    name: "listed-env-file",
    files: {
      "index.mjs": `${fs}export default () => Response.json(fs.readdirSync(new URL("config", import.meta.url)))`,
      "config/a.txt": "",
      "config/.env.production": ""
    },
    settings: { files: ["config"] },
    expected: `["a.txt"]`
  },
  {
    name: "own-helper",
    files: {
      "index.mjs": `export default (req, res) => {
        if (!res.json) res.json = () => res.end("own")
        res.json(1)
      }`
    },
    expected: "own"
  },
  {
    name: "event-parameter",
    files: { "index.mjs": "export default async (event) => ({ statusCode: 201, status: 202, body: event.method })" },
    expected: "GET"
  }
]
