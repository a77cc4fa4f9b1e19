import { assert, describe, it } from "@effect/vitest"
import { execFileSync } from "node:child_process"
import * as Scripts from "../../src/contract/Scripts.ts"

const filesOf = (files: Record<string, unknown>): Scripts.Files => ({
  read: (path) => path in files ? JSON.stringify(files[path]) : undefined,
  list: (directory) =>
    Object.keys(files).filter((path) => path.startsWith(`${directory}/`))
      .map((path) => path.slice(directory.length + 1).replace(/\/.*/, ""))
})

const expand = (scripts: object, others: object = {}) =>
  Scripts.expand("npm start", "/app", filesOf({ "/app/package.json": { scripts }, ...others }))

const linesOf = (scripts: object, others?: object) =>
  expand(scripts, others).commands.map(({ words }) => words.join(" "))

describe("Scripts.expand", () => {
  it("follows pre, post and nested scripts", () => {
    const scripts = {
      prestart: "yarn migrate --all",
      premigrate: "echo before",
      migrate: "npx -y knex@3 migrate:latest",
      start: "MODE=live npm run -s serve -- --region 'e u' 2>&1 | pino-pretty > log",
      serve: "node server.js",
      poststart: "echo done # for now"
    }
    assert.deepStrictEqual(linesOf(scripts), [
      "echo before",
      "knex migrate:latest --all",
      "node server.js --region e u",
      "pino-pretty",
      "echo done"
    ])
    assert.deepStrictEqual(Scripts.mainCommand(expand(scripts)), {
      words: ["node", "server.js", "--region", "e u"],
      cwd: "/app",
      variables: { MODE: "live" },
      script: "serve",
      isPiped: false,
      isBackground: false
    })
  })

  it("skips pre and post scripts for node --run", () => {
    assert.deepStrictEqual(linesOf({ start: "node --run a -- x", prea: "no", a: "yes" }), ["yes x"])
  })

  it.each([
    "cd packages/api && npm start",
    "npm --prefix packages/api start",
    "npm start -w packages/api",
    "npm run start --workspace=@shop/api",
    "pnpm --filter api start",
    "pnpm -C packages/api run start",
    "yarn workspace @shop/api start"
  ])("finds the package in `%s`", (start) => {
    const api = { "/app/packages/api/package.json": { name: "@shop/api", scripts: { start: "node api.js" } } }
    assert.deepStrictEqual(expand({ start }, api).commands.map(({ cwd, words }) => [cwd, ...words]), [
      ["/app/packages/api", "node", "api.js"]
    ])
  })

  it("replaces development tools only if they are not deployed", () => {
    const start = "cross-env A=1 nodemon -w src -r dotenv/config app.js -v; tsx watch --env-file=e a.ts"
    assert.deepStrictEqual(linesOf({ start }), ["node -r dotenv/config app.js -v", "node --env-file=e a.ts"])
    assert.deepStrictEqual(linesOf({ start: "tsx a.ts" }, { "/app/node_modules/.bin/tsx": "" }), ["tsx a.ts"])
  })

  it.each([
    ["@acme/migrate", "./cli.js", "migrate"],
    ["@acme/migrate@2", { "acme-migrate": "./cli.js" }, "acme-migrate"],
    ["@acme/migrate", { seed: "./seed.js", migrate: "./cli.js" }, "migrate"]
  ])("runs the program of the package in `npx %s`", (name, bin, program) => {
    const installed = { "/app/node_modules/@acme/migrate/package.json": { bin } }
    assert.deepStrictEqual(linesOf({ start: `npx ${name} up` }, installed), [`${program} up`])
  })

  it("leaves other subcommands alone", () => {
    assert.deepStrictEqual(linesOf({ start: "npm ci && npm run x --if-present && yarn install" }), [
      "npm ci",
      "yarn install"
    ])
  })

  it("reports missing scripts and loops", () => {
    assert.deepStrictEqual(expand({ start: "npm run constructor" }).errors, [
      "package.json has no \"constructor\" script"
    ])
    assert.match(expand({ start: "npm start; npm start" }).errors.join(), /in a loop/)
  })

  it("splits and quotes random words as the shell does", () => {
    let seed = 41
    const next = (limit: number) => (seed = seed * 48271 % 2147483647) % limit
    const alphabet = "ab =\"'\\$`;&|()<>#*\n\té".split("")
    const words = Array.from({ length: 500 }, () => Array.from({ length: next(7) }, () => alphabet[next(21)]).join(""))
    const line = `printf '%s\\0' ${words.map(Scripts.quote).join(" ")}`
    assert.deepStrictEqual(execFileSync("/bin/sh", ["-c", line], { encoding: "utf8" }).split("\0").slice(0, -1), words)
    assert.deepStrictEqual(Scripts.expand(line, "/", filesOf({})).commands[0]?.words.slice(2), words)
    for (const start of words) assert.isEmpty(expand({ start }).errors, start)
  })
})
