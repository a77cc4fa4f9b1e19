/** Projects whose start script does more than run one file, or that need files which their code does not name. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import type { Program } from "./Program.ts"

const serve = (body: string): string =>
  `require("node:http").createServer((req, res) => res.end(${body})).listen(process.env.PORT, "127.0.0.1")`

const migrate = { "migrate.js": `require("node:fs").writeFileSync("schema.txt", "migrated")` }
const migrated = { "server.js": serve(`require("node:fs").readFileSync("schema.txt")`), ...migrate }

const scripts: ReadonlyArray<Program> = [
  {
    name: "login-wrapper",
    files: {
      "index.js": `module.exports = (req, res) => res.end("private")`,
      "server.js": `require("node:http")
        .createServer((req, res) => req.headers.cookie ? require("./index.js")(req, res) : res.writeHead(401).end("log in"))
        .listen(process.env.PORT, "127.0.0.1")`
    },
    scripts: { start: "node server.js" },
    expected: "log in"
  },
  {
    name: "generator-layout",
    files: {
      "app.js": `module.exports = (req, res) => res.end(globalThis.database ?? "no database")`,
      "bin/www": `#!/usr/bin/env node
        globalThis.database = "connected"
        require("node:http").createServer(require("../app")).listen(process.env.PORT, "127.0.0.1")`
    },
    scripts: { start: "node ./bin/www" },
    expected: "connected"
  },
  {
    name: "script-arguments",
    files: {
      "server.js": serve("[process.env.MODE, process.env.FROM_FILE, ...process.argv.slice(2)].join()"),
      "app.conf": "FROM_FILE=yes"
    },
    scripts: { start: "MODE=live node --env-file=app.conf server.js --region eu" },
    expected: "live,yes,--region,eu"
  },
  {
    name: "npm-variables",
    files: { "server.js": serve("[process.env.npm_package_name, process.env.npm_lifecycle_event].join()") },
    scripts: { start: "npm run serve", serve: "node server.js" },
    expected: "npm-variables,serve"
  },
  {
    name: "prestart",
    files: migrated,
    scripts: { prestart: "node migrate.js", start: "node server.js" },
    expected: "migrated"
  },
  {
    name: "two-commands",
    files: migrated,
    scripts: { start: "node migrate.js && node server.js" },
    expected: "migrated"
  },
  {
    name: "preload",
    files: { "server.js": serve("String(globalThis.traced)"), "instrument.mjs": "globalThis.traced = true" },
    scripts: { start: "node --import ./instrument.mjs server.js" },
    expected: "true"
  },
  {
    name: "package-program",
    files: {
      "app.js": `module.exports = async (app) => app.get("plugin")`,
      "node_modules/host/package.json": `{ "bin": "cli.js" }`,
      "node_modules/host/cli.js": `#!/usr/bin/env node
        require(process.cwd() + "/" + process.argv[3])({ get: (text) => ${serve("text")} })`
    },
    prepare: (directory) => {
      Fs.chmodSync(Path.join(directory, "node_modules/host/cli.js"), 0o755)
      Fs.mkdirSync(Path.join(directory, "node_modules/.bin"))
      Fs.symlinkSync("../host/cli.js", Path.join(directory, "node_modules/.bin/host"))
    },
    scripts: { start: "host start app.js" },
    expected: "plugin"
  },
  {
    name: "metrics-port",
    files: {
      "server.js": `require("node:http").createServer((req, res) => res.end("metrics")).listen(SPARE_PORT, "127.0.0.1")
        setTimeout(() => ${serve(`"shop"`)}, 200)`
    },
    expected: "shop"
  }
]

const files: ReadonlyArray<Program> = [
  {
    name: "default-directory",
    files: {
      "server.js": `require("knex")({ client: "pg" }).migrate.config.migrationSource.getMigrations()
        .then((found) => ${serve("found.map(({ file }) => file).join()")}, ({ code }) => ${serve("code")})`,
      "migrations/1_users.js": ""
    },
    packages: ["knex", "pg"],
    expected: "1_users.js"
  },
  {
    name: "glob",
    files: {
      "server.js": serve(`require("node:fs").globSync(require("./settings.json").migrations).join()`),
      "settings.json": `{ "migrations": ["dist/migrations/*.js"] }`,
      "dist/migrations/1.js": ""
    },
    expected: "dist/migrations/1.js"
  },
  {
    name: "workspace",
    files: {
      "api/server.js": serve(`require("node:fs").readdirSync("../web/dist").join()`),
      "api/package.json": `{ "name": "api", "scripts": { "start": "node server.js" } }`,
      "web/dist/index.html": ""
    },
    scripts: { start: "npm start --prefix api" },
    expected: "index.html"
  }
]

export const all: ReadonlyArray<Program> = [...scripts, ...files]
