import { afterAll, describe, expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as FunctionSettings from "../../../src/cli/deploy/FunctionSettings.ts"
import * as DevProject from "../../../src/cli/dev/DevProject.ts"
import * as Members from "../../../src/platform/declaration/Members.ts"
import * as TestFunctions from "../../../src/testing/TestFunctions.ts"
import { write } from "../../bundler/Project.ts"

const root = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-project-file-"))
afterAll(() => Fs.rmSync(root, { recursive: true }))

/** Returns the path of a function in a repository that also has `files`. */
const cartWith = (files: Record<string, string | Uint8Array>): string => {
  const directory = Fs.mkdtempSync(Path.join(root, "a-"))
  write(directory, { "fns/cart/index.mjs": `export default () => new Response("cart")`, ...files })
  return Path.join(directory, "fns/cart")
}

const project = { name: "shop", functions: ["fns/*"], defaults: { group: "web" } }
const declare = (changes: object = {}): string => JSON.stringify({ ...project, ...changes })
const script = `{ "functions": { "cart": "fns/cart" } }`
const warning = expect.stringMatching(/shoal\.json declares no project/)

const foreign = [
  script,
  `\ufeff${script}`,
  script.slice(0, -1),
  `{ "name": "shop", "functions": { "cart": "fns/cart" }, "defaults": { "region": "eu" } }`,
  `{ "name": "shop", "functions": [{ "path": "fns/cart" }] }`,
  `{ "name": "shop", "functions": [], "region": "eu" }`,
  `{ "$schema": "https://example.com/project.schema.json", "name": "shop", "functions": {} }`,
  `{ "service": { "name": "shop" }, "functions": [{ "memory": {{MEMORY}} }] }`,
  `{ "$schema": "./node_modules/shoal/docs/project.schema.json", "name": "shop" }`,
  `{ "functions": null }`,
  `{ "defaults": 3 }`,
  "functions = cart",
  ""
]
const doubtful = [`{ "functions": ["fns/cart"] }`, `{ "name": "My Shop", "functions": ["fns/cart"] }`]

describe("a function that is given by its path", () => {
  it.live.each([...foreign, ...doubtful])("stands alone, with a warning, below %j", (text) =>
    Effect.gen(function*() {
      const path = cartWith({ "shoal.json": text })
      expect((yield* FunctionSettings.read(path)).notices).toEqual([warning])
      expect(yield* Members.list(path)).toMatchObject([{ name: "cart" }])
    }))

  it.live.each(foreign)("is no project if its own directory has %j", (text) =>
    Effect.gen(function*() {
      const path = cartWith({ "fns/cart/shoal.json": text })
      expect(yield* DevProject.expand([path])).toEqual([path])
      expect(yield* Members.list(path)).toMatchObject([{ name: "cart" }])
    }))

  it.live.each([
    { "shoal.json": `{ "name": "n1", "join": ["a:7946"] }` },
    { "shoal.json": `{ "name": "shop", "default": { "name": "cart" } }` },
    { "shoal.json": `{ "$schema": "https://example.com/project.schema.json", "name": "shop" }` },
    { "shoal.json": `["fns/cart"]` },
    { "shoal.json": "null" },
    { "shoal.json/notes.txt": "" }
  ])("takes no notice of %j", (files) =>
    Effect.gen(function*() {
      expect((yield* FunctionSettings.read(cartWith(files))).notices).toEqual([])
    }))

  it.live("gets the defaults of a project above a foreign file", () =>
    Effect.gen(function*() {
      const path = cartWith({ "shoal.json": declare(), "fns/shoal.json": script })
      expect(yield* FunctionSettings.read(path)).toMatchObject({ fields: { group: "web" }, notices: [warning] })
    }))

  it.live.each([
    declare({ name: "My Shop" }),
    declare({ name: undefined }),
    declare({ functions: undefined }),
    declare({ functions: { cart: "fns/cart" } }),
    declare({ defaults: { grup: "web" } }),
    declare({ defaults: undefined, defualts: project.defaults }),
    declare({ $schema: "./node_modules/shoal/docs/project.schema.json", name: 1, defaults: 1 }),
    declare().slice(0, -1),
    declare().replaceAll(`"`, "”")
  ])("fails below a project's file that has a mistake: %s", (text) =>
    Effect.gen(function*() {
      const path = cartWith({ "shoal.json": text })
      expect((yield* Effect.flip(FunctionSettings.read(path))).message).toMatch(/shoal\.json:1:.*project file/s)
      expect((yield* Effect.flip(Members.list(path))).message).toMatch(/shoal\.json:1:/)
    }))

  it("runs in a test below a foreign file", async () => {
    const warn = vi.spyOn(console, "warn").mockImplementation(() => {})
    onTestFinished(() => warn.mockRestore())
    const functions = await TestFunctions.start(cartWith({ "shoal.json": script }))
    const text = await functions.fetch("cart").then((response) => response.text()).finally(functions.close)
    expect([text, warn.mock.calls]).toEqual(["cart", [[warning]]])
  })
})
