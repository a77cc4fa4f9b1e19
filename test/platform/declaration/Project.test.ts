import { afterAll, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as Project from "../../../src/platform/declaration/Project.ts"
import { write } from "../../bundler/Project.ts"

const root = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-project-"))
afterAll(() => Fs.rmSync(root, { recursive: true }))

const find = (declaration: string | Uint8Array, files: Record<string, string> = {}) => {
  const directory = Fs.mkdtempSync(Path.join(root, "a-"))
  write(directory, { "shoal.json": declaration, "fns/a/index.ts": "", "fns/b/index.ts": "", ...files })
  return Effect.runSync(
    Effect.catch(Project.find(Path.join(directory, "fns/a")), ({ message }) => Effect.succeed(message))
  )
}
const declare = (more: object = {}): string => JSON.stringify({ name: "shop", functions: ["fns/*"], ...more })

it("lets a function's own file override or remove a default", () => {
  const defaults = { group: "shop", env: { A: 1, B: 1 }, secrets: ["X"] }
  expect(
    find(declare({ defaults }), {
      "fns/b/function.json": `{ "name": "c", "group": null, "env": { "B": 2 }, "secrets": [] }`
    })
  )
    .toMatchObject({
      functions: [
        { name: "a", settings: { group: "shop", secrets: ["X"] } },
        { name: "c", settings: { group: undefined, env: { A: "1", B: "2" }, secrets: [] } }
      ]
    })
})

it("skips helpers, tests, exclusions and the remains of deleted functions", () => {
  const files = { "fns/shared.ts": "", "fns/old/node_modules/x": "", "jobs/mail.ts": "", "jobs/mail.test.ts": "" }
  expect(find(declare({ functions: [".\\fns\\*", "fns/a/", "!fns/b", "jobs/*.ts", "typo/*"] }), files))
    .toMatchObject({ functions: [{ name: "a" }, { name: "mail" }], unmatched: ["typo/*"] })
})

it("excludes the files of an excluded directory, and names a function after any directory", () => {
  const files = { "fns/main/index.ts": "", "jobs/drafts/k.ts": "", "jobs/mail.ts": "" }
  expect(find(declare({ functions: ["fns/main", "jobs/**/*.ts", "!jobs/drafts"] }), files))
    .toMatchObject({ functions: [{ name: "main" }, { name: "mail" }] })
})

it("reads UTF-16, comments and trailing commas", () => {
  const text = `\ufeff// Shop\r\n{ "name": "shop", "functions": ["fns/*",], }`
  expect(find(Buffer.from(text, "utf16le"))).toMatchObject({ name: "shop" })
})

it("does not take a node's configuration for a project", () => {
  expect(find(`{ "name": "n1", "join": ["a:7946"] }`)).toBeUndefined()
})

it.each([
  [declare({ name: "my shop" }), /shoal.json:1:2 "name"/],
  [declare({ name: undefined, defaults: { group: "a" } }), /"name" is missing/],
  [declare({ functions: "fns/*" }), /"functions": expected a list/],
  [declare({ default: {} }), /did you mean "defaults"/],
  [declare({ defaults: { grup: "a" } }), /did you mean "group"/],
  [declare({ defaults: { name: "a" } }), /cannot have a "name"/],
  [declare().slice(0, -1), /shoal.json:1:/],
  [declare({ functions: ["*/*"] }), /fns.a and .*more.a are both named "a"/]
])("rejects %s", (text, message) => {
  expect(find(text, { "more/a/index.ts": "" })).toMatch(message)
})
