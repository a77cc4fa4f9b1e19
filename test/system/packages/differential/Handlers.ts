/** Programs that export a Fetch handler. Most of them break if they are bundled or run in a thread. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { DatabaseSync } from "node:sqlite"
import type { Program } from "./Program.ts"

const routeLoader = `
  import { readdirSync } from "node:fs"
  import { join } from "node:path"
  import { db } from "./db.mjs"
  db.open = true
  const directory = join(import.meta.dirname, "routes")
  const route = await import(join(directory, readdirSync(directory)[0]))
  export default () => Response.json(route.default())`

const notes = (name: string): Program => ({
  name: `sqlite-${name}`,
  files: {
    "index.mjs": `
      import { DatabaseSync } from "node:sqlite"
      const db = new DatabaseSync("notes.db")
      db.exec("create table if not exists notes (text); insert into notes values ('${name}')")
      export default () => Response.json(db.prepare("select distinct text from notes").all())`
  },
  settings: { disposable: ["notes.db"] },
  expected: `[{"text":"${name}"}]`
})

const modules: ReadonlyArray<Program> = [
  {
    name: "route-directory",
    files: {
      "index.mjs": routeLoader,
      "db.mjs": "export const db = { open: false }",
      "routes/a.mjs": `import { db } from "../db.mjs"; export default () => db.open`
    },
    expected: "true"
  },
  {
    name: "route-with-package",
    files: {
      "index.mjs": routeLoader,
      "db.mjs": "export const db = { open: false }",
      "routes/a.mjs": `import ms from "ms"; import { db } from "../db.mjs"; export default () => [db.open, ms("1s")]`
    },
    packages: ["ms"],
    expected: "[true,1000]"
  },
  {
    name: "commonjs-plugins",
    files: {
      "index.js": `
        const fs = require("fs"), path = require("path")
        const directory = path.join(__dirname, "plugins")
        const plugins = fs.readdirSync(directory).map((file) => require(path.join(directory, file)))
        module.exports = () => Response.json(plugins.map((plugin) => plugin()))`,
      "plugins/a.js": `module.exports = () => require("ms")("2s")`
    },
    packages: ["ms"],
    expected: "[2000]"
  },
  {
    name: "template-import",
    files: {
      "index.mjs": `export default async ({ url }) =>
        Response.json((await import(\`./locales/\${new URL(url).searchParams.get("l")}.mjs\`)).default)`,
      "locales/de.mjs": `export default "Hallo"`,
      "locales/fr.mjs": `export default "Bonjour"`
    },
    requests: ["/?l=de", "/?l=fr"],
    expected: "Bonjour"
  },
  {
    name: "package-from-config",
    files: {
      "index.js": `
        const { parser } = require("./config.json")
        module.exports = () => Response.json(require(parser)("3s"))`,
      "config.json": `{ "parser": "ms" }`
    },
    packages: ["ms"],
    expected: "3000"
  },
  {
    name: "create-require",
    files: {
      "index.mjs": `
        import { createRequire } from "node:module"
        import data from "./data.json" with { type: "json" }
        const require = createRequire(import.meta.url)
        export default () => Response.json([data, require("./legacy.cjs")])`,
      "data.json": "[1]",
      "legacy.cjs": "module.exports = 2"
    },
    expected: "[[1],2]"
  },
  {
    name: "optional-package",
    files: {
      "index.js": `
        let code
        try { require("not-installed") } catch (error) { code = error.code }
        module.exports = () => Response.json(code)`
    },
    expected: "MODULE_NOT_FOUND"
  },
  {
    name: "require-cycle",
    files: {
      "index.js": `const a = require("./a"); module.exports = () => Response.json(a)`,
      "a.js": `exports.early = 1; exports.seen = require("./b"); exports.late = 2`,
      "b.js": `module.exports = Object.keys(require("./a"))`
    },
    expected: `"seen":["early"]`
  },
  {
    name: "require-cache",
    files: {
      "index.js": `module.exports = () => {
        delete require.cache[require.resolve("./counter")]
        return Response.json(require("./counter"))
      }`,
      "counter.js": "module.exports = globalThis.loads = (globalThis.loads ?? 0) + 1"
    },
    requests: ["/", "/"],
    expected: "2"
  },
  {
    name: "sloppy-mode",
    files: {
      "index.js": `
        total = 7
        module.exports = () => Response.json([total, (function () { return this === globalThis })()])`
    },
    expected: "[7,true]"
  },
  {
    name: "class-names",
    files: {
      "index.mts": `
        import * as a from "./a.mts"
        import * as b from "./b.mts"
        export default (): Response => Response.json([a.Order.name, b.Order.name, a.find.name, b.find.name])`,
      "a.mts": "export class Order {}; export const find = () => 1",
      "b.mts": "export class Order {}; export const find = () => 2"
    },
    expected: `["Order","Order","find","find"]`
  },
  {
    name: "decorators",
    files: {
      "index.mts": `
        const loud = (method: () => string, _: unknown) => () => method().toUpperCase()
        class Greeter { @loud greet() { return "hello" } }
        export default () => new Response(new Greeter().greet())`
    },
    packages: ["esbuild"],
    needsCompiler: true,
    expected: "HELLO"
  }
]

const files: ReadonlyArray<Program> = [
  {
    name: "state-file",
    files: {
      "index.mjs": `
        import fs from "node:fs"
        export default () => {
          const state = JSON.parse(fs.readFileSync("state.json", "utf8"))
          state.n++
          fs.writeFileSync("state.json", JSON.stringify(state))
          return Response.json(state)
        }`,
      "state.json": `{"n":0}`
    },
    requests: ["/", "/", "/"],
    expected: `{"n":3}`
  },
  {
    name: "sqlite-file",
    files: {
      "index.mjs": `
        import { DatabaseSync } from "node:sqlite"
        const db = new DatabaseSync("./towns.db")
        export default () => Response.json(db.prepare("select name from towns").all())`
    },
    prepare: (directory) => {
      using db = new DatabaseSync(Path.join(directory, "towns.db"))
      db.exec("create table towns (name); insert into towns values ('Tromsø')")
    },
    settings: { disposable: ["towns.db"] },
    expected: "Tromsø"
  },
  notes("first"),
  notes("second"),
  {
    name: "chdir",
    files: {
      "index.js": `
        process.chdir(__dirname + "/data")
        module.exports = () => new Response(require("fs").readFileSync("a.txt"))`,
      "data/a.txt": "in data"
    },
    expected: "in data"
  },
  {
    name: "file-by-url",
    files: {
      "index.mjs": `
        import { readFile } from "node:fs/promises"
        export default async ({ url }) => readFile("./pages" + decodeURIComponent(new URL(url).pathname))
          .then((page) => new Response(page), ({ code }) => new Response(code, { status: 404 }))`,
      "pages/über uns.md": "\ufeff# About\r\n"
    },
    requests: ["/missing", "/%C3%BCber%20uns.md"],
    expected: "# About\r\n"
  },
  {
    name: "empty-directory",
    files: {
      "index.mjs": `
        import fs from "node:fs"
        export default async (request) => {
          fs.writeFileSync("uploads/a.txt", await request.text())
          return Response.json(fs.readdirSync("uploads"))
        }`
    },
    prepare: (directory) => Fs.mkdirSync(Path.join(directory, "uploads")),
    requests: [{ path: "/", method: "PUT", body: "text" }],
    expected: `["a.txt"]`
  },
  {
    name: "symlink",
    files: {
      "index.mjs": `
        import { readFileSync } from "node:fs"
        export default () => new Response(readFileSync(new URL("current/a.txt", import.meta.url)))`,
      "v2/a.txt": "linked"
    },
    prepare: (directory) => Fs.symlinkSync("v2", Path.join(directory, "current")),
    expected: "linked"
  },
  {
    name: "webassembly",
    files: {
      "index.mjs": `
        import { readFileSync } from "node:fs"
        const { instance } = await WebAssembly.instantiate(readFileSync(new URL("add.wasm", import.meta.url)))
        export default () => Response.json(instance.exports.add(40, 2))`
    },
    prepare: (directory) =>
      Fs.writeFileSync(
        Path.join(directory, "add.wasm"),
        "0061736d0100000001070160027f7f017f030201000707010361646400000a09010700200020016a0b",
        "hex"
      ),
    expected: "42"
  }
]

const processes: ReadonlyArray<Program> = [
  {
    name: "worker-thread",
    files: {
      "index.mjs": `
        import { once } from "node:events"
        import { isMainThread, parentPort, Worker } from "node:worker_threads"
        if (!isMainThread) parentPort.postMessage("from the worker")
        export default async () => Response.json(await once(new Worker(new URL(import.meta.url)), "message"))`
    },
    expected: "from the worker"
  },
  {
    name: "fork",
    files: {
      "index.js": `
        const { fork } = require("child_process"), { once } = require("events")
        module.exports = async () => Response.json((await once(fork(__dirname + "/child.js"), "message"))[0])`,
      "child.js": `process.send(require("ms")("4s"), () => process.exit())`
    },
    packages: ["ms"],
    expected: "4000"
  },
  {
    name: "shell-script",
    files: {
      "index.mjs": `
        import { execFileSync } from "node:child_process"
        export default () => new Response(execFileSync("./bin/greet.sh", ["Ann"]))`,
      "bin/greet.sh": `#!/bin/sh\necho "hello $1" | tr a-z A-Z`
    },
    prepare: (directory) => Fs.chmodSync(Path.join(directory, "bin/greet.sh"), 0o755),
    expected: "HELLO ANN"
  },
  {
    name: "time-zone",
    files: {
      "index.mjs": `
        process.env.TZ = "Asia/Tokyo"
        export default () => Response.json({ hours: new Date(0).getHours() })`
    },
    expected: `{"hours":9}`
  }
]

const fetchApi: ReadonlyArray<Program> = [
  {
    name: "form-data",
    files: {
      "index.mjs": `export default async (request) => {
        const copy = request.clone(), file = (await request.formData()).get("file")
        const { size } = await copy.blob()
        return Response.json([request.url, request instanceof Request, size, file.name, await file.text()])
      }`
    },
    requests: [{
      path: "/upload?a=%20+b",
      method: "POST",
      headers: { "content-type": "multipart/form-data; boundary=x" },
      body: `--x\r\ncontent-disposition: form-data; name="file"; filename="a.txt"\r\n\r\nnaïve\r\n--x--\r\n`
    }],
    expected: `"a.txt","naïve"`
  },
  {
    name: "streamed-response",
    files: {
      "index.mjs": `
        import { AsyncLocalStorage } from "node:async_hooks"
        const user = new AsyncLocalStorage()
        async function* lines() { for (const n of [1, 2]) yield Buffer.from(await n + user.getStore()) }
        const headers = [["set-cookie", "a=1"], ["set-cookie", "b=2; Expires=Thu, 01 Jan 2099 00:00:00 GMT"]]
        export default () => user.run("ann", () =>
          new Response(ReadableStream.from(lines()).pipeThrough(new TransformStream()), { status: 201, headers }))`
    },
    expected: "1ann2ann"
  }
]

export const all: ReadonlyArray<Program> = [...modules, ...files, ...processes, ...fetchApi]
