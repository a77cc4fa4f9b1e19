import { afterAll, describe, expect, it } from "@effect/vitest"
import * as Project from "../../bundler/Project.ts"
import * as Projects from "./Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

const outcome = (files: Projects.Files, path = ""): Promise<string> =>
  Projects.failure(projects.bundle(projects.write(files) + path))

const pages = { "index.html": "", "admin/index.html": "" }
const build = { "package.json": {}, "dist/index.html": "", "dist/admin/index.html": "" }
const middleware = "export default () => new Response(null, { status: 401 })"
const lambda = "exports.handler = async () => ({ statusCode: 200 })"
const service = (extra: string): string =>
  `functions:\n  a:\n    handler: handler.handler\n    events: [{ http: { path: a, method: get${extra} } }]`

describe("A site's access check", () => {
  it.each([
    ["middleware.js", middleware],
    ["_worker.js", "export default { fetch: (request, env) => env.ASSETS.fetch(request) }"],
    ["functions/admin/_middleware.js", "export const onRequest = ({ next }) => next()"],
    ["netlify/edge-functions/login.js", middleware],
    ["admin/.htaccess", "\ufeffAuthType Basic\r\nRequire valid-user\r\n"],
    [".htaccess", `<Files "*.html">\nDeny from all\n</Files>`],
    [".htaccess", "RewriteRule ^admin/ - [F,L]"],
    [".htaccess", "Redirect 403 /admin"],
    [".htaccess", "RewriteCond %{REMOTE_ADDR} !^192\\.0\\.2\\.\nRewriteRule ^admin - [F]"],
    [".htaccess", "RewriteCond %{REQUEST_URI} ^/admin\nRewriteRule .* - [F]"],
    [".htaccess", "RewriteCond %{HTTP_COOKIE} !user=\nRewriteRule ^admin/ /index.html [R,L]"],
    [".htaccess", "Order allow,deny"],
    ["nginx.conf", "server { location /admin { allow 192.0.2.0/24; deny all; } }"],
    ["nginx.conf", "server {\n  location /admin {\n    return 404;\n  }\n}"],
    ["Caddyfile", "shop.test {\n  respond /admin/* 403\n  file_server\n}"],
    ["Caddyfile", ":80 {\n  @blocked {\n    path /admin/*\n  }\n  handle @blocked {\n    respond 403\n  }\n}"],
    ["staticwebapp.config.json", `{ "routes": [{ "route": "/admin/*", "statusCode": 401 }] }`],
    ["staticwebapp.config.json", `{ "routes": [{ "route": "/admin*", "statusCode": 404 }] }`],
    ["staticwebapp.config.json", "{"],
    ["staticwebapp.config.json", `{ "routes": [{ "route": "/admin/*", "allowedRoles": ["admin"] }] }`]
  ])("in %s stops the deploy, until that file is private", async (path, text) => {
    const message = await outcome({ ...pages, [path]: text })
    expect(message).toContain(`"private": ["/${path}"]`)
    const accepted = projects.write({ ...pages, [path]: text, "function.json": { private: [`/${path}`] } })
    expect((await projects.bundle(accepted)).plan?.public?.files).toEqual(["admin/index.html", "index.html"])
  })

  it.each([
    [
      ".htaccess",
      "Options -Indexes\nErrorDocument 404 /404.html\nOrder allow,deny\nAllow from all\nRedirect 301 /old /admin/"
    ],
    [".htaccess", "<Files .htaccess>\nOrder allow,deny\nDeny from all\n</Files>\n# Deny from all"],
    [".htaccess", "<LimitExcept GET HEAD>\nRequire all denied\n</LimitExcept>"],
    [
      ".htaccess",
      "RewriteEngine On\nRewriteCond %{HTTPS} off\nRewriteRule ^ https://%{HTTP_HOST}%{REQUEST_URI} [R=301,L]"
    ],
    [
      ".htaccess",
      "<IfModule mod_rewrite.c>\nRewriteCond %{REQUEST_FILENAME} !-f\nRewriteRule . /index.html [L]\n</IfModule>"
    ],
    [".htaccess", "RewriteCond %{HTTP_USER_AGENT} badbot [NC]\nRewriteRule .* - [F]"],
    ["nginx.conf", "server { listen 80; root /srv; location / { try_files $uri /index.html; } } # deny all;"],
    ["nginx.conf", "server { location ~ /\\. { deny all; } location /api { proxy_pass http://api; } }"],
    ["Caddyfile", "shop.test {\n  root * /srv\n  encode gzip\n  reverse_proxy /api/* api:80\n  file_server\n}"],
    ["staticwebapp.config.json", `{ "navigationFallback": {}, "routes": [{ "route": "/old", "statusCode": 404 }] }`]
  ])("is not in this %s, which is not published either: %j", async (path, text) => {
    const { plan } = await projects.bundle(projects.write({ ...pages, [path]: text }))
    expect(plan?.public?.files).toEqual(["admin/index.html", "index.html"])
  })

  it.each(["", "/dist"])("beside its build stops the deploy of %j", async (path) => {
    expect(await outcome({ ...build, "middleware.js": middleware }, path)).toContain("middleware.js")
    const rule = `[[redirects]]\nfrom = "/admin/*"\nto = "/"\nstatus = 404\nforce = true`
    expect(await outcome({ ...build, "netlify.toml": rule }, path)).toContain("refuses requests")
  })

  it.each(["/admin/*", "/admin", "/admin/index.html", "https://shop.test/*"])(
    "by Basic-Auth for %s stops it",
    async (path) => {
      const message = await outcome({ ...pages, "_headers": `${path}\n  Basic-Auth: ada:hunter2` })
      expect(message).toContain(`protects ${path} with Basic-Auth`)
      expect(message).not.toContain("hunter2")
    }
  )

  it("by Basic-Auth stops a project with routes", async () => {
    const settings = { routes: [{ path: "/a", file: "a.js" }], headers: { "/a": { "Basic-Auth": "a:b" } } }
    expect(await outcome({ "function.json": settings, "a.js": middleware })).toContain("protects /a with Basic-Auth")
  })
})

it.each<[Projects.Files, string]>([
  [
    {
      "handler.js": lambda,
      "package.json": { main: "handler.js" },
      "serverless.yml": service(", authorizer: aws_iam")
    },
    "is restricted"
  ],
  [{ ...pages, "vercel.json": { routes: [{ src: "/admin/(.*)", status: 403 }] } }, "refuses requests"],
  [{ ...pages, "vercel.json": { redirects: [{ source: "/admin", missing: [{ type: "cookie" }] }] } }, "cookie"],
  [{ ...pages, "site/index.html": "", "netlify.toml": `[build]\npublish = "site"` }, "not public there"],
  [{
    ...build,
    "vercel.json": { outputDirectory: "dist", buildCommand: "a" },
    ".vercelignore": "public/a.csv",
    "public/a.csv": "",
    "dist/a.csv": ""
  }, "a.csv"],
  [
    { ...build, "functions/admin/[[all]].js": "export const onRequest = ({ next }) => next()" },
    "runs before the files"
  ],
  [{ ...pages, "vercel.json": "{" }, "cannot be checked"],
  [
    { "index.js": "export default { fetch() {} }", "wrangler.json": { main: "index.js", vars: { KEY: "a" } } },
    "not be set: KEY"
  ]
])("stops a deploy that would lose the settings of %j", async (files, reason) => {
  expect(await outcome(files)).toContain(reason)
})

describe.each(["", "/dist"])("The remedy for a deploy of %j", (path) => {
  it.each<Projects.Files>([
    { "middleware.js": middleware },
    { "dist/admin/.htaccess": "Require valid-user" },
    { "vercel.json": { routes: [{ src: "/(.*)", status: 403 }] } },
    { "dist/mail.php": "<?php mail();" },
    { "dist/index.html": `<a href="a.zip">`, "dist/a.zip": "", ".gitignore": "dist\n*.zip" }
  ])("works from outside the build: %j", async (files) => {
    const directory = projects.write({ ...build, ...files })
    const message = await Projects.failure(projects.bundle(directory + path))
    expect(message).toContain(`${directory}/function.json`)
    expect(message.includes(`"main": "dist" there, and run \`shoal deploy ${directory}\``)).toBe(path !== "")

    const setting = /"(?:private|public|files)": \[.*?\]/.exec(message)?.[0] ?? `"files": [${/"!.*?"/.exec(message)}]`
    Project.write(directory, { "function.json": `{ ${path === "" ? "" : `"main": "dist",`} ${setting} }` })
    expect((await projects.bundle(directory)).plan?.public?.files).toContain("admin/index.html")
  })
})

describe("A rule that the deploy does not apply", () => {
  const site = { "index.html": "", "app.css": "", "admin/a.html": "" }
  const netlify = (from: string, to: string, rest: string) => ({
    "netlify.toml": `[[redirects]]\nfrom = "${from}"\nto = "${to}"\n${rest}`
  })
  const vercel = (source: string, destination: string, more = {}) => ({
    "vercel.json": { redirects: [{ source, destination, ...more }] }
  })
  const firebase = (hosting: object) => ({ "firebase.json": { hosting: { public: ".", ...hosting } } })
  const published = async (directory: string) =>
    (await projects.bundle(directory)).plan?.public?.files.filter((path) => path in site)

  const translatable = [
    netlify("/admin/*", "/index.html", "status = 302\nforce = true"),
    netlify("/admin/a", "/index.html", "status = 200\nforce = true"),
    vercel("/admin/:p*", "/"),
    { "vercel.json": { routes: [{ src: "/admin/(.*)", dest: "/index.html" }] } }
  ]
  const unsupported = [
    netlify("/admin/*", "https://sso.test/admin/:splat", "status = 200\nforce = true"),
    netlify("/admin/*", "/", `force = true\nconditions = { Cookie = ["guest"] }`),
    { "netlify.toml": `[[headers]]\nfor = "/admin/*"\nvalues = { Basic-Auth = "a:b" }` },
    vercel("/(admin|staff)/:p*", "/"),
    vercel("/admin/:p*", "/", { missing: [{ type: "cookie", key: "user" }] }),
    { "vercel.json": { routes: [{ src: "/admin.*", status: 403 }] } }
  ]

  it.each<Projects.Files>([
    ...translatable,
    ...unsupported,
    firebase({ redirects: [{ source: "/admin/**", destination: "/" }] }),
    firebase({ redirects: [{ source: "/admin/:rest*", destination: "/" }] }),
    firebase({ redirects: [{ regex: "/admin/(?P<rest>.*)", destination: "/" }] }),
    { "_redirects": "/admin/* / 302! Country=de" }
  ])("stops it until the file that it hides is private: %j", async (files) => {
    const directory = projects.write({ ...site, ...files })
    const message = await Projects.failure(projects.bundle(directory))
    expect(message).toContain("netlify.toml" in files || "vercel.json" in files ? `"private": ["/admin"]` : `"private"`)
    expect(message.includes("shoal init --force")).toBe(translatable.some((each) => each === files))

    Project.write(directory, { "function.json": `{ "private": ["/admin"] }` })
    expect(await published(directory)).toEqual(["app.css", "index.html"])
  })

  it.each<Projects.Files>(translatable)("is carried over by shoal init: %j", async (files) => {
    const directory = projects.write({ ...site, ...files })
    expect((await projects.init(directory)).settings.redirects).toEqual([expect.stringMatching(/^\/admin.*!$/)])
    expect(await published(directory)).toContain("index.html")
  })

  it.each<Projects.Files>(unsupported)("is not dropped by shoal init: %j", async (files) => {
    const directory = projects.write({ ...site, ...files })
    await projects.init(directory)
    expect(await Projects.failure(projects.bundle(directory))).toContain(`under "private". Then remove "blocked"`)
  })

  it.each<Projects.Files>([
    netlify("/*", "/index.html", "status = 200"),
    netlify("/admin/*", "/", "status = 302"),
    netlify("/old/*", "/", "force = true"),
    netlify("/index.html", "/", "force = true"),
    netlify("https://shop.netlify.test/*", "https://shop.test/:splat", "force = true"),
    vercel("/(old|older)/:p*", "/"),
    vercel("/:p*", "https://shop.test/:p*", { has: [{ type: "host", value: "www.shop.test" }] }),
    { "vercel.json": { routes: [{ handle: "filesystem" }, { src: "/(.*)", dest: "/index.html" }] } },
    { "vercel.json": { routes: [{ src: "/(.*)", dest: "/$1" }, { src: "/admin/(.*)", dest: "/" }] } },
    firebase({
      rewrites: [{ source: "**", destination: "/" }],
      redirects: [{ source: "/old{,/**}", destination: "/" }]
    }),
    { "_redirects": "/api/* https://api.test/:splat 200!" }
  ])("does not stop it if it hides no file: %j", async (files) => {
    expect(await published(projects.write({ ...site, ...files }))).toEqual(Object.keys(site).sort())
  })

  it("is no loss for a router, whose forced rewrite covers every URL of a file", async () => {
    const { text } = await projects.start(projects.write({
      "function.json": {
        static: "public",
        emulation: 2,
        routes: [{ path: "/login", file: "guard.js" }],
        redirects: ["/admin /login 200!", "/* /index.html 200"]
      },
      "guard.js": middleware,
      "public/admin.html": "secret",
      "public/index.html": "home"
    }))
    expect([await text("/admin"), await text("/admin.html"), await text("/")]).toEqual(["401", "401", "200 home"])
  })
})

it("names the function.json that a site already has", async () => {
  const directory = projects.write({ ...build, "middleware.js": middleware, "dist/function.json": {} })
  const message = await Projects.failure(projects.bundle(`${directory}/dist`))
  expect(message.split(" to ").at(-1)).toBe(`${directory}/dist/function.json`)
})

it.each(["vercel.json", "firebase.json", "wrangler.json", "package.json", "function.json"])(
  "names a malformed %s",
  async (name) => {
    expect(await outcome({ ...pages, [name]: "{ a" })).toMatch(
      new RegExp(`/${name}(?: cannot be parsed| is not valid|:1:)`)
    )
  }
)

describe("A site's api directory", () => {
  it.each<Record<string, string>>([
    { "index.html": `<script src="api/client.js"></script>`, "api/client.js": "window.load = () => fetch('/a')" },
    {
      "index.html": `<script type="module" src="api/client.js"></script>`,
      "api/client.js": "export default { load() {} }"
    },
    { "index.html": "", "api/index.html": "", "api/search.js": `var index = ["export default function"]` }
  ])("is published if it has browser scripts or documentation: %j", async (files) => {
    expect((await projects.bundle(projects.write(files))).plan?.public?.files).toEqual(Object.keys(files).sort())
  })

  it.each<Projects.Files>([
    { "index.html": "", "api/a.js": "export default wrap(1)" },
    {
      "index.html": `<script src="api/a.js"></script>`,
      "api/a.js": "export default (req, res) => res.send(process.env.KEY)"
    }
  ])("stops the deploy if it has functions: %j", async (files) => {
    expect(await outcome(files)).toContain("api/a.js")
  })
})

it("stops only the deploy of a file that the platform restricts", async () => {
  const files = {
    "package.json": {},
    "handler.js": lambda,
    "other.js": lambda,
    "serverless.yml": service(", authorizer: aws_iam")
  }
  expect(await outcome(files, "/handler.js")).toContain("GET /a is restricted")
  expect(await outcome(files, "/other.js")).toBe("succeeded")
})

it.each<Projects.Files>([
  { ...pages, "vercel.json": { cleanUrls: true, rewrites: [{ source: "/(.*)", destination: "/" }] }, "README.md": "" },
  { ...build, "netlify.toml": `[build]\npublish = "dist"` },
  { "handler.js": lambda, "package.json": { main: "handler.js" }, "serverless.yml": service("") },
  {
    ...pages,
    ".htaccess": `<FilesMatch "\\.(bak|sql)$">\nRequire all denied\n</FilesMatch>\nRewriteRule "(^|/)\\." - [F]`
  },
  { "index.html": `<script src="middleware.js"></script>`, "middleware.js": "export default (store) => store" },
  { ...pages, "_headers": "/admin/*\n  Basic-Auth: a:b", "function.json": { private: ["admin"] } },
  {
    ...pages,
    "vercel.json": {},
    "middleware.js": middleware,
    "function.json": { private: ["middleware.js", "vercel.json"] }
  },
  { ...pages, "vercel.json": { routes: [{ src: "/a", status: 403 }] }, "function.json": { files: ["!vercel.json"] } }
])("deploys %j", async (files) => {
  expect(await outcome(files)).toBe("succeeded")
})

it("sends every URL of a file to the route that overrides it", async () => {
  const { text } = await projects.start(projects.write({
    "function.json": {
      static: "public",
      routes: ["/admin", "/team/index.html"].map((path) => ({ path, file: "guard.js", overridesFiles: true })),
      redirects: ["/en/* /:splat 200"]
    },
    "guard.js": middleware,
    ...Object.fromEntries(
      ["admin.html", "admin.html.gz", "team/index.html", "about.html"].map((path) => [`public/${path}`, "page"])
    )
  }))
  for (const url of ["/admin.html", "/admin.html.gz", "/%61dmin.html", "/en/admin"]) {
    expect(await text(url)).toBe("307 /admin")
  }
  for (const url of ["/team", "/team/", "/team/index"]) expect(await text(url)).toBe("307 /team/index.html")
  for (const url of ["/admin", "/team/index.html"]) expect(await text(url)).toBe("401")
  for (const url of ["/about.html", "/en/about"]) expect(await text(url)).toBe("200 page")
})

it("keeps the gateway from serving a file that a route covers by another URL", async () => {
  const bundle = (route: object) =>
    projects.bundle(projects.write({
      "function.json": {
        static: "public",
        routes: [{ path: "/admin", file: "guard.js", ...route }, { path: "/a", file: "guard.js" }]
      },
      "guard.js": middleware,
      "public/admin.html": "",
      "public/b.html": ""
    }))
  expect((await bundle({})).options.staticDirectory).toBeDefined()
  expect((await bundle({ overridesFiles: true })).options.staticDirectory).toBeUndefined()
  expect((await bundle({ blocked: "a" })).plan?.public?.files).toEqual(["b.html"])
})
