import { afterAll, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Os from "node:os"
import { vi } from "vitest"
import * as Bundler from "../../../src/bundler/Bundler.ts"
import * as BundleCache from "../../../src/cli/project/BundleCache.ts"
import { filesOf, write } from "../../bundler/Project.ts"
import { waitUntil } from "../../tools/Waiting.ts"

const root = Fs.mkdtempSync(`${Os.tmpdir()}/shoal-bundles-`)
vi.stubEnv("XDG_CACHE_HOME", `${root}/cache`)
afterAll(() => {
  vi.unstubAllEnvs()
  Fs.rmSync(root, { recursive: true })
})

const paths = (to: string): string => JSON.stringify({ compilerOptions: { paths: { alias: [`../shop/${to}`] } } })
const old = `export default "old"`
const changed = `export default "CHANGED"`
const files = {
  "config/base.json": paths("first.ts"),
  "shop/tsconfig.json": `{ "extends": "../config/base.json" }`,
  "shop/a/index.ts": `import a from "../shared"; import b from "dep"; import c from "alias"
    import d from "./page.txt" with { type: "text" }
    export default () => new Response(a + b + c + d)`,
  "shop/a/page.txt": "old",
  "shop/shared/index.ts": old,
  "shop/first.ts": old,
  "shop/second.ts": changed,
  "node_modules/dep/package.json": `{ "main": "first.js" }`,
  "node_modules/dep/first.js": `export { default } from "./lib"`,
  "node_modules/dep/lib/package.json": `{ "main": "old.js" }`,
  "node_modules/dep/lib/old.js": old,
  "node_modules/dep/second.js": changed
}

it.each([
  ["shop/shared/index.ts", changed],
  ["shop/shared.ts", changed],
  ["shop/a/page.txt", "CHANGED"],
  ["shop/node_modules/dep/index.js", changed],
  ["node_modules/dep/first.js", changed],
  ["node_modules/dep/package.json", `{ "main": "second.js" }`],
  ["node_modules/dep/lib.js", changed],
  ["node_modules/dep/lib/package.json", `{ "main": "../second.js" }`],
  ["config/base.json", paths("second.ts")]
])("reuses a bundle until %s is written", async (path, text) => {
  const home = Fs.mkdtempSync(`${root}/home-`)
  const bundle = vi.fn(Bundler.bundle)
  const build = async (): Promise<string> => {
    const cached = BundleCache.wrap({ ...Bundler, bundle }, { directory: `${home}/shop`, release: "1", rebuild: false })
    return Buffer.from((await Effect.runPromise(cached.bundle(`${home}/shop/a`))).code).toString()
  }
  write(home, files)
  await waitUntil("a build is reused", async () => {
    bundle.mockClear()
    await build()
    return bundle.mock.calls.length === 0
  }, 2000)

  expect(await build()).not.toContain("CHANGED")
  write(home, { [path]: text })
  expect(await build()).toContain("CHANGED")
})

it("caches nothing if an alias can resolve outside the project", () => {
  const home = Fs.mkdtempSync(`${root}/home-`)
  write(home, { ...files, "config/base.json": paths("../missing.ts") })
  expect(BundleCache.wrap(Bundler, { directory: `${home}/shop`, release: "1", rebuild: false })).toBe(Bundler)
})

const server = {
  "package.json": "{}",
  "shop/a/index.mjs": `import * as fs from "node:fs"; import "dep"
    export default () => new Response(fs.readFileSync(new URL("../../late.txt", import.meta.url)))`,
  "shop/a/page.txt": "old",
  "node_modules/dep/package.json": "{}",
  "node_modules/dep/index.js": ""
}
const site = { "shop/a/index.html": "old", "shop/a/_redirects": "/old /" }

it.each([
  ["shop/a/page.txt", server],
  ["shop/a/added.txt", server],
  ["node_modules/dep/data/added.txt", server],
  ["late.txt", server],
  ["shop/a/index.html", site],
  ["shop/a/_redirects", site]
])("reuses a bundle with files until %s is written", async (path, sources) => {
  const home = Fs.mkdtempSync(`${root}/home-`)
  const bundle = vi.fn(Bundler.bundle)
  const build = async (): Promise<string> => {
    bundle.mockClear()
    const cached = BundleCache.wrap({ ...Bundler, bundle }, { directory: `${home}/shop`, release: "1", rebuild: false })
    return Object.values(filesOf(await Effect.runPromise(cached.bundle(`${home}/shop/a`)))).join()
  }
  write(home, sources)
  const first = await build()
  await waitUntil("a build is reused", async () => await build() === first && bundle.mock.calls.length === 0, 10_000)

  write(home, { [path]: "/CHANGED /" })
  expect(await build()).toContain("CHANGED")
})
