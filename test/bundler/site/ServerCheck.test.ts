import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Path from "node:path"
import * as Bundler from "../../../src/bundler/Bundler.ts"
import * as Project from "../Project.ts"

type Files = Record<string, string | Uint8Array>

const handler = `const code = "PRIVATE"; export default (req, res) => res.json({ ok: req.query.c === code })`
const purge = `require("https").request({ auth: "PRIVATE" })`
const listener = `addEventListener("fetch", (event) => event.respondWith(new Response("text")))`
const guard = "export const onRequest = ({ next }) => next()"
const loading = (url: string): Files => ({ "index.html": `<script src="${url}"></script>` })

const cases: ReadonlyArray<readonly [name: string, published: Files, withheld: Files]> = [
  [
    "functions",
    {},
    { "api/a.js": handler, "check.js": handler, "netlify/functions/a.js": "", "functions/a.ts": guard }
  ],
  ["a function that a page calls", { "index.html": `<script>fetch("/api/a.js")</script>` }, { "api/a.js": handler }],
  [
    "a function's imports",
    { ...loading("lib/shared.js"), "lib/shared.js": "" },
    {
      "api/a.js": `import "../lib/db"; import "../lib/shared.js"; ${handler}`,
      "api/a.js.map": "",
      "api/b.js": "export default wrap(1)",
      "lib/db.ts": `import "./users.json"`,
      "lib/users.json": ""
    }
  ],
  [
    "declared functions",
    { "vercel.json": "{}", "netlify.toml": `[functions]\r\n directory = "./lambda"` },
    { "api/a.js": "export default wrap(1)", "lambda/a.js": "" }
  ],
  [
    "a declared Worker, which looks like a service worker",
    { "sw.js": listener },
    {
      "wrangler.toml": `\ufeffmain = './edge.js'\r\n# main = "sw.js"`,
      "wrangler.staging.jsonc": `{\n  // "main": "sw.js",\n  "name": "a", "main": "edge/staging.js" }`,
      "edge.js": listener,
      "edge/staging.js": listener
    }
  ],
  ["a controller", {}, { "backend/a.js": "function send(req, res) { res.json(1) }\nmodule.exports = send" }],
  [
    "a computed import",
    {
      "index.html": `<script>import("./functions/" + name); fetch("/api/" + name)</script>`,
      "functions/zip.js": "export default (blob) => new Response(blob)"
    },
    { "api/a.js": "export default () => new Response(1)" }
  ],
  ["a namesake", { ...loading("js/ui.js"), "js/ui.js": `import "./a.js"`, "js/a.js": "" }, { "a.js": purge }],
  ["a namesake on another host", loading("https://b.test/api.js"), { "api.js": handler }],
  ["a comment", { "index.html": `<!-- <script src="a.js"></script> -->` }, { "a.js": purge }],
  [
    "any size and encoding",
    {},
    {
      "large.js": `${"// filler\n".repeat(8000)}${purge}`,
      "latin.js": Buffer.from(`// é\r\n${purge}`, "latin1"),
      "wide.js": Buffer.from(`\ufeff${purge}`, "utf16le")
    }
  ],
  [
    "a server's settings",
    { "admin/config.yml": "", "openapi.yml": "" },
    { "app.py": "import flask", "config.yml": "" }
  ],
  ["nested PHP", { "index.html": `<form action="mail/send.php">` }, { "mail/send.php": "<p><?php mail() ?>" }],
  ["a backup of PHP", {}, { "wp-config.php.bak": "<?php $key = 1;", "db.php~": "<?php $key = 1;" }],
  ["ASP.NET", {}, { "login.aspx": "<%@ Page %>" }],
  ["JSP", {}, { "shop/login.jsp": "<% login(); %>" }],
  ["CGI", {}, { "cgi-bin/mail.pl": "#!/usr/bin/perl" }],
  ["a database", {}, { "data.sqlite": "", "data.sqlite-wal": "" }],
  ["templates", {
    "index.html":
      "<script>fetch(`${base}config.json`, `${base}/data/places.db?v=1`, `settings-${language}.json`)</script>",
    "admin.html": `<script>fetch("database-" + year + ".db"); fetch(\`\${name}.json\`); fetch(\`\${api}/api/a.js\`)
        fetch(\`\${api}/secrets.json\`, \`\${api}/orders.db\`)</script>`,
    "config.json": "",
    "data/places.db": "",
    "settings-en.json": "",
    "database-2026.db": ""
  }, {
    "build.js": `require("fs").statSync("orders.db")`,
    "orders.db": "",
    "secrets.json": "",
    "settings-prod-secrets.json": "",
    "data/users.db": "",
    "api/a.js": handler
  }],
  [
    "an import map",
    {
      "index.html": `<script type="importmap">{ "imports": { "client": "./api/client.js", "app/": "/js/" } }</script>
      <script type="module">import "app/bus.js"; import "client"</script>`,
      "api/client.js": "export default (blob) => new Response(blob)",
      "js/bus.js": `import "events"`
    },
    { "js/purge.js": purge }
  ],
  [
    "an import map that nothing imports",
    {
      "index.html": `<script type="importmap">{ "imports": {
      "mail": "./api/mail.js", "echo": "./api/echo.js", "client": "./api/client.js" } }</script>`,
      "api/client.js": "export default (blob) => new Response(blob)"
    },
    { "api/mail.js": handler, "api/echo.js": "export default (request) => new Response(request.url)" }
  ],
  ["handlers that only an import map lists", {
    "index.html": `<script type="importmap">{ "imports": {
      "a": "/server/a.js", "b": "/api/b.js", "c": "/api/c.js", "d": "/api/d.js" } }</script>`,
    "vercel.json": "{}"
  }, {
    "server/a.js": `import "./keys.js"; ${handler}`,
    "server/keys.js": "",
    "api/b.js": "export function GET() { return Response.json({}) }",
    "api/c.js": `export { default } from "../server/c.js"`,
    "server/c.js": handler,
    "api/d.js": "export default (req) => fetch(process.env.UPSTREAM, req)"
  }],
  ["a handler's module in a directory that a page imports from", {
    "index.html": "<script>import(`./locales/${language}.js`)</script>",
    "locales/en.js": ""
  }, {
    "api/mail.js": `import "../locales/en.js"; import "../locales/token.js"; read("locales/smtp.json"); ${handler}`,
    "locales/token.js": "",
    "locales/smtp.json": ""
  }],
  [
    "the data of a handler's module",
    { "posts.json": "" },
    {
      "api/users.js": `import "../lib/users.js"; ${handler}`,
      "lib/users.js": `export * from "./db.js"`,
      "lib/db.js": `import fs from "node:fs"; export const keys = fs.readFileSync("lib/keys.json")`,
      "lib/keys.json": "",
      "build.js": `import fs from "node:fs"; fs.readFileSync("posts.json")`
    }
  ],
  [
    "mapped modules that a page imports by a computed name",
    {
      "index.html": `<script type="importmap">{ "imports": {
      "a": "/api/client.js", "b": "/lib/shared.js", "c": "/js/bus.js", "d": "/api/get.js" } }</script>
      <script type="module">import(name)</script>`,
      "vercel.json": "{}",
      "api/client.js": "// Sends a request.\nexport default (request) => fetch(request)",
      "api/get.js": "export const GET = (url) => fetch(url).catch(() => new Response())",
      "lib/shared.js": "",
      "js/bus.js": `import "events"`
    },
    { "api/mail.js": `import "../lib/shared.js"; ${handler}` }
  ],
  ["a handler's files that a computed URL may stand for", {
    "index.html": "<script>fetch(`${API}/config.json`); fetch(API + '/settings.json'); fetch('data/' + name)</script>",
    "data/menu.json": "",
    "logo.png": ""
  }, {
    "netlify/functions/mail.js": "require('../../config'); require(`../../config.${stage}.json`); attach('logo.png')",
    "api/mail.js":
      `import "../settings"; read(join(root, "data", "users.csv")); require("../env/" + stage); ${handler}`,
    "config.json": "",
    "config.production.json": "",
    "settings.json": "",
    "env/live.js": "",
    "data/users.csv": ""
  }],
  [
    "the data of other languages",
    { "index.html": `<script>fetch("book/" + page)</script>` },
    {
      "book/sign.php": `<?php new PDO("sqlite:" . __DIR__ . "/guests.db"); file('../store/' . $year . '.txt');`,
      "book/guests.db": "",
      "store/2026.txt": "",
      "api/a.py": `import flask\nfrom lib import keys\nopen(f"rates-{year}.csv")`,
      "lib/keys.py": "",
      "rates-2026.csv": ""
    }
  ],
  [
    "directories in variables, wrapped calls and punctuation",
    { "store/menu.json": "", "data/users.json": "" },
    {
      "api/a.js": `const home = path.join(process.cwd(), "store"); on("data"); read(path.join(home, "users.json"))
      read(join(\n  root,\n  "vault",\n  "keys.json",\n)); ${handler}`,
      "store/users.json": "",
      "vault/keys.json": "",
      "save.php": `<?php $home = "orders/"; file("$home/all.csv"); file($home . "new.csv"); file("leads (1).csv");`,
      "orders/all.csv": "",
      "orders/new.csv": "",
      "leads (1).csv": ""
    }
  ],
  [
    "URLs, messages and comments",
    { "menu.json": "", "cv.pdf": "", "posts/a.md": "" },
    {
      "api/a.js": "fetch(`${API}/${id}.json`); console.log(`${name}.pdf`); " + handler,
      "build.js": "// Runs for each pull request.\nrequire('fs').readFileSync(`posts/${name}.md`)"
    }
  ],
  [
    "the content that tools work on",
    { "search.json": "", "guide.md": "" },
    { "build.js": `require("fs").writeFileSync("search.json", "")`, "check.js": `require("fs").globSync("*.md")` }
  ],
  ["the data that a script downloads", {
    "index.html": "<script>fetch(`data/${year}.json`)</script>",
    "data/2024.json": ""
  }, {
    "scripts/update.js": `const { get } = require("https"), fs = require("fs")
      const req = get(read("data/token.json"), read("data/apikey.json"), read("source.json"), (res) => res.pipe(write("data/2024.json")))
      req.on("error", () => console.error("Response failed"))`,
    "data/token.json": "",
    "data/apikey.json": "",
    "source.json": "",
    "lib/relay.js": `module.exports = (req, res) => res.end(require("fs").readFileSync("data/upstream.json"))`,
    "data/upstream.json": "",
    "lib/action.js": `exports.main = () => ({ statusCode: 200, body: require("fs").readFileSync("store/a.json") })`,
    "store/a.json": ""
  }],
  ["examples", {
    "index.html": `<a href="examples/hello.php" download>a</a> <a href="download.php" title="download">b</a>
      <a href="export.php?format=csv" download>c</a> <a href="report.php" download="report.pdf">d</a>
      <a href="tools/dump.php" download>e</a>`,
    "guide/README.md": `[code](../examples/read.js ':include :type=code') [source](../tools/purge.js)`,
    "examples/hello.php": "<?php echo 1;",
    "examples/read.js": `require("fs")`
  }, {
    "download.php": "<?php echo 1;",
    "tools/dump.php": `<?php oci_connect("scott", "tiger");`,
    "export.php": "<?php echo 1;",
    "report.php": `<?php $db = new PDO("mysql:host=db", "app", "hunter2");`,
    "tools/purge.js": purge
  }],
  [
    "a URL on the page's own origin",
    {
      "index.html":
        "<script>fetch(location.origin + '/products.json'); fetch(`${window.location.origin}/tax.json`)</script>",
      "products.json": "",
      "tax.json": ""
    },
    { "netlify/functions/pay.js": `require("../../products.json"); require("../../tax.json")` }
  ],
  [
    "a link that a handler returns",
    { "downloads/app-1.zip": "" },
    {
      "netlify/functions/a.js": "Response.json({ url: `/downloads/app-${n}.zip`, size: read(`/paid/app-${n}.zip`) })",
      "paid/app-1.zip": ""
    }
  ],
  [
    "a README that no page loads",
    { "README.md": "[settings](settings.json ':ignore')" },
    { "api/a.js": `import "../settings.json"; ${handler}`, "settings.json": "" }
  ],
  ["a README that Docsify loads", {
    ...loading("//cdn.test/docsify.js"),
    "README.md": "[a](menu.json ':include')",
    "menu.json": ""
  }, {
    "api/a.js": `import "../menu.json"; ${handler}`
  }],
  ["declarations in malformed files", { "netlify.toml": `[build\nfunctions = "lambda"` }, { "lambda/a.js": "" }]
]

const listIn = (message: string): ReadonlyArray<string> => JSON.parse(/"public": (.*)/.exec(message)?.[1] ?? "null")

describe("A site with server code", () => {
  it.live.each(cases)("stops with a list that has nothing private: %s", ([, needed, secret]) =>
    Effect.gen(function*() {
      const site = { "index.html": "", ...needed }
      const directory = yield* Project.of({ ...site, ...secret })
      const { message } = yield* Effect.flip(Bundler.bundle(directory))
      const listed = Project.pathsOf(yield* Bundler.bundle(directory, { visibility: { public: listIn(message) } }))
      assert.includeMembers(Object.keys(site), [...listed])

      // The message names every other file, and adding its path publishes it.
      const omitted = /That leaves out (.*)\. If/.exec(message)?.[1]?.split(", ") ?? []
      const missing = Object.keys(site).filter((path) => !listed.includes(path))
      for (const path of missing) assert.isTrue(omitted.some((each) => `${path}/`.startsWith(`${each}/`)), path)
      const visibility = { public: [...listIn(message), ...missing] }
      assert.sameMembers([...Project.pathsOf(yield* Bundler.bundle(directory, { visibility }))], Object.keys(site))
    }).pipe(Effect.scoped))

  it.live("gets a list that covers its pages, assets and linked data", () =>
    Effect.gen(function*() {
      const directory = yield* Project.of({
        "index.html": `<script src="js/app.js"></script> <a href="cv.pdf">CV</a>`,
        "about.html": "",
        "js/app.js": "fetch(`data/${year}.json`)",
        "js/chunks/1.js": "",
        "data/2026.json": "",
        "cv.pdf": "",
        "notes.txt": "",
        "forms/send.php": "<?php mail()"
      })
      const { message } = yield* Effect.flip(Bundler.bundle(directory))
      assert.deepStrictEqual(listIn(message), ["*.html", "cv.pdf", "data/**", "js/**"])
      assert.include(message, "That leaves out forms, notes.txt.")
    }).pipe(Effect.scoped))

  it.live.each(
    [
      { runtime: "static" },
      { visibility: { public: ["**"] } },
      { visibility: { private: ["api"] } },
      { visibility: { public: ["*.html", "*.json"] } }
    ] as const
  )("also stops with %j, which leaves its data in doubt", (options) =>
    Effect.gen(function*() {
      const directory = yield* Project.of({ "index.html": "", "a.json": "", "api/a.js": `read("a.json"); ${handler}` })
      assert.deepStrictEqual(listIn((yield* Effect.flip(Bundler.bundle(directory, options))).message), ["*.html"])
    }).pipe(Effect.scoped))

  it.live("needs no list if that code is private, and the pages load all the rest", () =>
    Effect.gen(function*() {
      const directory = yield* Project.of({ ...loading("app.js"), "app.js": "", "build.js": purge })
      const bundled = yield* Bundler.bundle(directory, { visibility: { private: ["build.js"] } })
      assert.deepStrictEqual(Project.pathsOf(bundled), ["app.js", "index.html"])
    }).pipe(Effect.scoped))

  it.live("publishes it by name", () =>
    Effect.gen(function*() {
      const site = yield* Project.of({ "index.html": "", "examples/a.js": purge, "b.json": "" })
      const listed = yield* Bundler.bundle(site, { files: [Path.join(site, "examples")] })
      assert.deepStrictEqual(Project.pathsOf(listed), ["b.json", "examples/a.js", "index.html"])
    }).pipe(Effect.scoped))
})

it.live.each<Files>([
  {
    ...loading("/api/my%20cache.js?v=1"),
    "api/my cache.js": "export default (blob) => new Response(blob)",
    "functions/sum.js": "export const sum = (a, b) => a + b",
    "chunks/1.js": `if (typeof window === "undefined") require("fs")`,
    "sw.js": listener,
    "data.json": ""
  },
  {
    "index.html": `<script>fetch("places.sqlite")</script>`,
    "places.sqlite": "",
    "img/Thumbs.db": "",
    "login.aspx.html": "",
    "guide.php.html": "<?php echo 1;",
    "family.pl": "parent(a, b).",
    "notes.txt.bak": ""
  },
  { "index.html": "", "api/index.html": "", "api/search.js": `var index = [\`${purge}\n${handler}\`]` }
])("publishes browser scripts that resemble server code: %#", (files) =>
  Effect.gen(function*() {
    assert.sameMembers([...Project.pathsOf(yield* Bundler.bundle(yield* Project.of(files)))], Object.keys(files))
  }).pipe(Effect.scoped))

it.live("publishes a build whole, beside the server code of its project", () =>
  Effect.gen(function*() {
    const files = { "package.json": "{}", "api/a.js": handler, "dist/index.html": "", "dist/search.json": "" }
    assert.deepStrictEqual(Project.pathsOf(yield* Bundler.bundle(yield* Project.of(files))), [
      "index.html",
      "search.json"
    ])
  }).pipe(Effect.scoped))

it.live("stops for a database in a build that no page loads", () =>
  Effect.gen(function*() {
    const directory = yield* Project.of({ "package.json": "{}", "dist/index.html": "", "dist/data.sqlite": "" })
    const { message } = yield* Effect.flip(Bundler.bundle(directory))
    assert.include(message, "has a database")
    assert.deepStrictEqual(listIn(message), ["dist/*.html"])
  }).pipe(Effect.scoped))
