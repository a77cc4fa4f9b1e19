import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Path from "node:path"
import * as Bundler from "../../../src/bundler/Bundler.ts"
import * as Decisions from "../../../src/bundler/site/Decisions.ts"
import * as SiteBackend from "../../../src/bundler/site/SiteBackend.ts"
import * as Project from "../Project.ts"

type Files = Record<string, string | Uint8Array>

const handler = `const code = "PRIVATE"; export default (req, res) => res.json({ ok: req.query.c === code })`
const purge = `require("https").request({ auth: "PRIVATE" })`
const listener = `addEventListener("fetch", (event) => event.respondWith(new Response("text")))`
const guard = "export const onRequest = ({ next }) => next()"
const loading = (url: string): Files => ({ "index.html": `<script src="${url}"></script>` })

const cases: ReadonlyArray<readonly [name: string, published: Files, withheld: Files]> = [
  ["functions", {}, {
    "api/a.js": handler,
    "check.js": handler,
    "netlify/functions/a.js": "",
    "functions/a.ts": guard
  }],
  ["a function that a page calls", { "index.html": `<script>fetch("/api/a.js")</script>` }, { "api/a.js": handler }],
  ["a function's imports", { ...loading("lib/shared.js"), "lib/shared.js": "" }, {
    "api/a.js": `import "../lib/db"; import "../lib/shared.js"; ${handler}`,
    "api/a.js.map": "",
    "api/b.js": "export default wrap(1)",
    "lib/db.ts": `import "./users.json"`,
    "lib/users.json": ""
  }],
  ["declared functions", { "vercel.json": "{}", "netlify.toml": `[functions]\r\n directory = "./lambda"` }, {
    "api/a.js": "export default wrap(1)",
    "lambda/a.js": ""
  }],
  ["a declared Worker, which looks like a service worker", { "sw.js": listener }, {
    "wrangler.toml": `\ufeffmain = './edge.js'\r\n# main = "sw.js"`,
    "wrangler.staging.jsonc": `{\n  // "main": "sw.js",\n  "name": "a", "main": "edge/staging.js" }`,
    "edge.js": listener,
    "edge/staging.js": listener
  }],
  ["a controller", {}, { "backend/a.js": "function send(req, res) { res.json(1) }\nmodule.exports = send" }],
  ["a computed import", {
    "index.html": `<script>import("./functions/" + name); fetch("/api/" + name)</script>`,
    "functions/zip.js": "export default (blob) => new Response(blob)"
  }, { "api/a.js": "export default () => new Response(1)" }],
  ["a namesake", { ...loading("js/ui.js"), "js/ui.js": `import "./a.js"`, "js/a.js": "" }, { "a.js": purge }],
  ["a namesake on another host", loading("https://b.test/api.js"), { "api.js": handler }],
  ["a comment", { "index.html": `<!-- <script src="a.js"></script> -->` }, { "a.js": purge }],
  ["any size and encoding", {}, {
    "large.js": `${"// filler\n".repeat(8000)}${purge}`,
    "latin.js": Buffer.from(`// é\r\n${purge}`, "latin1"),
    "wide.js": Buffer.from(`\ufeff${purge}`, "utf16le")
  }],
  ["a server's settings", { "admin/config.yml": "", "openapi.yml": "" }, {
    "app.py": "import flask",
    "config.yml": ""
  }],
  ["nested PHP", { "index.html": `<form action="mail/send.php">` }, { "mail/send.php": "<p><?php mail() ?>" }],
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
  ["an import map", {
    "index.html": `<script type="importmap">{ "imports": { "client": "./api/client.js", "app/": "/js/" } }</script>
      <script type="module">import "app/bus.js"; import "client"</script>`,
    "api/client.js": "export default (blob) => new Response(blob)",
    "js/bus.js": `import "events"`
  }, { "js/purge.js": purge }],
  ["an import map that nothing imports", {
    "index.html": `<script type="importmap">{ "imports": {
      "mail": "./api/mail.js", "echo": "./api/echo.js", "client": "./api/client.js" } }</script>`,
    "api/client.js": "export default (blob) => new Response(blob)"
  }, { "api/mail.js": handler, "api/echo.js": "export default (request) => new Response(request.url)" }],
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
  ["the data of a handler's module", { "posts.json": "" }, {
    "api/users.js": `import "../lib/users.js"; ${handler}`,
    "lib/users.js": `export * from "./db.js"`,
    "lib/db.js": `import fs from "node:fs"; export const keys = fs.readFileSync("lib/keys.json")`,
    "lib/keys.json": "",
    "build.js": `import fs from "node:fs"; fs.readFileSync("posts.json")`
  }],
  ["mapped modules that a page imports by a computed name", {
    "index.html": `<script type="importmap">{ "imports": {
      "a": "/api/client.js", "b": "/lib/shared.js", "c": "/js/bus.js", "d": "/api/get.js" } }</script>
      <script type="module">import(name)</script>`,
    "vercel.json": "{}",
    "api/client.js": "// Sends a request.\nexport default (request) => fetch(request)",
    "api/get.js": "export const GET = (url) => fetch(url).catch(() => new Response())",
    "lib/shared.js": "",
    "js/bus.js": `import "events"`
  }, { "api/mail.js": `import "../lib/shared.js"; ${handler}` }],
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
  ["the data of other languages", { "index.html": `<script>fetch("book/" + page)</script>` }, {
    "book/sign.php": `<?php new PDO("sqlite:" . __DIR__ . "/guests.db"); file('../store/' . $year . '.txt');`,
    "book/guests.db": "",
    "store/2026.txt": "",
    "api/a.py": `import flask\nfrom lib import keys\nopen(f"rates-{year}.csv")`,
    "lib/keys.py": "",
    "rates-2026.csv": ""
  }],
  ["directories in variables, wrapped calls and punctuation", { "store/menu.json": "", "data/users.json": "" }, {
    "api/a.js": `const home = path.join(process.cwd(), "store"); on("data"); read(path.join(home, "users.json"))
      read(join(\n  root,\n  "vault",\n  "keys.json",\n)); ${handler}`,
    "store/users.json": "",
    "vault/keys.json": "",
    "save.php": `<?php $home = "orders/"; file("$home/all.csv"); file($home . "new.csv"); file("leads (1).csv");`,
    "orders/all.csv": "",
    "orders/new.csv": "",
    "leads (1).csv": ""
  }],
  ["URLs, messages and comments", { "menu.json": "", "cv.pdf": "", "posts/a.md": "" }, {
    "api/a.js": "fetch(`${API}/${id}.json`); console.log(`${name}.pdf`); " + handler,
    "build.js": "// Runs for each pull request.\nrequire('fs').readFileSync(`posts/${name}.md`)"
  }],
  ["the content that tools work on", { "search.json": "", "guide.md": "" }, {
    "build.js": `require("fs").writeFileSync("search.json", "")`,
    "check.js": `require("fs").globSync("*.md")`
  }],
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
  ["a URL on the page's own origin", {
    "index.html":
      "<script>fetch(location.origin + '/products.json'); fetch(`${window.location.origin}/tax.json`)</script>",
    "products.json": "",
    "tax.json": ""
  }, { "netlify/functions/pay.js": `require("../../products.json"); require("../../tax.json")` }],
  ["a link that a handler returns", { "downloads/app-1.zip": "" }, {
    "netlify/functions/a.js": "Response.json({ url: `/downloads/app-${n}.zip`, size: read(`/paid/app-${n}.zip`) })",
    "paid/app-1.zip": ""
  }],
  ["a README that no page loads", { "README.md": "[settings](settings.json ':ignore')" }, {
    "api/a.js": `import "../settings.json"; ${handler}`,
    "settings.json": ""
  }],
  ["a README that Docsify loads", {
    ...loading("//cdn.test/docsify.js"),
    "README.md": "[a](menu.json ':include')",
    "menu.json": ""
  }, {
    "api/a.js": `import "../menu.json"; ${handler}`
  }],
  ["declarations in malformed files", { "netlify.toml": `[build\nfunctions = "lambda"` }, { "lambda/a.js": "" }],
  ["browser scripts", {
    ...loading("/api/my%20cache.js?v=1"),
    "api/my cache.js": "export default (blob) => new Response(blob)",
    "api/users.js": `export default () => fetch("/users")`,
    "functions/sum.js": "export const sum = (a, b) => a + b",
    "chunks/1.js": `if (typeof window === "undefined") require("fs")`,
    "sw.js": `addEventListener("fetch", (event) => event.respondWith(new Response("offline")))`
  }, {}],
  ["API docs", {
    "api/index.html": "<a href=../examples/a.js>Download</a>",
    "api/search.js": `var index = [\`${purge}\n${handler}\`]`,
    "examples/a.js": handler
  }, {}]
]

describe("A site's server code", () => {
  it.live.each(cases)("is told from public files: %s", ([, published, withheld]) =>
    Effect.gen(function*() {
      const site = { "index.html": "", ...published }
      const directory = yield* Project.of({ ...site, ...withheld })
      const bundled = yield* Bundler.bundle(directory)
      assert.sameMembers([...Project.pathsOf(bundled)], Object.keys(site))
      for (const path of Object.keys(withheld)) assert.include(bundled.notices?.join(), path)

      const { decisions = [], explicit } = bundled.plan?.public ?? {}
      assert.sameMembers(decisions.filter(Decisions.withholds).map(({ path }) => path), Object.keys(withheld))
      const frozen = yield* Bundler.bundle(directory, { visibility: { public: explicit } })
      assert.sameMembers([...Project.pathsOf(frozen)], Object.keys(site))
      assert.isUndefined(frozen.plan?.public?.explicit)
    }).pipe(Effect.scoped))

  it.live.each(["", "dist/"])("is reported if it guards the pages in %j", (output) =>
    Effect.gen(function*() {
      const files = { [`${output}index.html`]: "", [`${output}_worker.js`]: "", "functions/_middleware.js": guard }
      const bundled = yield* Bundler.bundle(Path.join(yield* Project.of(files), output))
      assert.deepStrictEqual(Project.pathsOf(bundled), ["index.html"])
      assert.match(bundled.notices?.join() ?? "", /access check in .*_middleware\.js is not applied/)
    }).pipe(Effect.scoped))

  it.live.each([
    { domains: ["tool.test"], published: ["index.html", "install.js"] },
    { domains: ["blog.test", "tool.test/docs"], published: ["index.html"] },
    { domains: [], published: ["index.html"] }
  ])(
    "is published for an installation command only on its own domain: $domains",
    ({ domains, published }) =>
      Effect.gen(function*() {
        const page = "<pre>curl -fsSL https://tool.test/install.js | node</pre>"
        const site = yield* Project.of({ "index.html": page, "install.js": purge })
        assert.deepStrictEqual(Project.pathsOf(yield* Bundler.bundle(site, { domains })), published)
      }).pipe(Effect.scoped)
  )

  it.live("is reported if it is a _worker.js that turns visitors away", () =>
    Effect.gen(function*() {
      const site = yield* Project.of({ "index.html": "", "_worker.js": "new Response(null, { status: 401 })" })
      assert.include((yield* Bundler.bundle(site)).accessProblem, "every page would be public")
      const accepted = yield* Bundler.bundle(site, { visibility: { private: ["_worker.js"] } })
      assert.deepStrictEqual([Project.pathsOf(accepted), accepted.accessProblem], [["index.html"], undefined])
    }).pipe(Effect.scoped))

  it.live("is reported if a _worker.js imports its access check", () =>
    Effect.gen(function*() {
      const site = yield* Project.of({
        "index.html": "",
        "_worker.js": `import fetch from "./guard.js"; export default { fetch }`,
        "guard.js": "export default () => new Response(null, { status: 401 })"
      })
      assert.include((yield* Bundler.bundle(site)).accessProblem, "guard.js checks access")
      const accepted = yield* Bundler.bundle(site, { visibility: { private: ["_worker.js"] } })
      assert.deepStrictEqual([Project.pathsOf(accepted), accepted.accessProblem], [["index.html"], undefined])
    }).pipe(Effect.scoped))

  it.live("tells a _worker.js that guards the site from one that calls another server", () =>
    Effect.gen(function*() {
      const deploys = (code: string, visibility = {}) =>
        Effect.flatMap(
          Project.of({ "index.html": "", "_worker.js": code }),
          (site) => Effect.map(Bundler.bundle(site, { visibility }), ({ accessProblem }) => accessProblem === undefined)
        )
      const guard = `Response.redirect(new URL("/login", request.url))`
      assert.isTrue(yield* deploys("if ((await fetch(api, { headers: { Authorization } })).status === 401) renew()"))
      assert.isTrue(yield* deploys("if ([401, 403, 500].includes(upstream.status)) renew()"))
      assert.isFalse(yield* deploys("new Response(body, { status: isKnown ? 200 : 401 })"))
      assert.isFalse(yield* deploys("app.use(bearerAuth({ token }))"))
      assert.isFalse(yield* deploys("const DENIED = 403"))
      assert.isFalse(yield* deploys("if (given !== env.SITE_PASSWORD) return notFound()"))
      assert.isFalse(yield* deploys(guard))
      assert.isFalse(yield* deploys(guard, { public: ["*.html"] }))
      assert.isTrue(yield* deploys(guard, { public: ["*.html"], private: ["_worker.js"] }))
    }).pipe(Effect.scoped))

  it.live("stays public on workerd if a page that the Worker renders loads it", () =>
    Effect.gen(function*() {
      const files = {
        "main.js": `export default '<script src="/t.js"></script>'`,
        "t.js": `import "./shared.js"`,
        "shared.js": "",
        "keys.js": ""
      }
      const paths = Object.keys(files)
      const decisions = SiteBackend.findBundled(yield* Project.of(files), { paths, code: paths }, {})
      assert.deepStrictEqual(decisions.filter(Decisions.withholds).map(({ path }) => path), ["keys.js", "main.js"])
    }).pipe(Effect.scoped))

  it.live("still guards the site if only its source map is private", () =>
    Effect.gen(function*() {
      const site = yield* Project.of({ "index.html": "", "_worker.js": "deny(401)", "_worker.js.map": "{}" })
      assert.isDefined((yield* Bundler.bundle(site, { visibility: { private: ["*.map"] } })).accessProblem)
    }).pipe(Effect.scoped))

  it.live("is published on request", () =>
    Effect.gen(function*() {
      const site = yield* Project.of({ "index.html": "", "a.js": purge, "b.js": purge })
      const listed = yield* Bundler.bundle(site, { files: [Path.join(site, "a.js")] })
      assert.deepStrictEqual(Project.pathsOf(listed), ["a.js", "index.html"])
      const all = yield* Bundler.bundle(site, { runtime: "static" })
      assert.deepStrictEqual(Project.pathsOf(all), ["a.js", "b.js", "index.html"])
      assert.match(all.notices?.join() ?? "", /anyone can download .*b\.js/)
    }).pipe(Effect.scoped))
})
