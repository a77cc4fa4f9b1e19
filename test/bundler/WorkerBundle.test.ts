import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Bundler from "../../src/bundler/Bundler.ts"
import * as Project from "./Project.ts"

const shoal = { name: "shoal", bin: { shoal: "index.js" } }
/** The header of a library for Linux on x64. */
const addon = Buffer.from("7f454c4602010100000000000000000003003e00".padEnd(128, "0"), "hex")

/** Bundles a handler that uses one export of a package at `place`. All but `plain` need native code. */
const runtimeOf = Effect.fnUntraced(function*(manifest: object, place: string, used: string) {
  const folder = yield* Project.of({
    "package.json": "{}",
    "index.js": `import { ${used} } from "alias"; export default () => ${used}()`,
    [`${place}/package.json`]: JSON.stringify({ ...manifest, sideEffects: false }),
    [`${place}/index.js`]: `export { eager } from "./eager.js"
      export const plain = () => 1
      export const lazy = () => import("native")
      export const required = () => require("native")`,
    [`${place}/eager.js`]: `import { run } from "native/index.js"; export const eager = () => run()`,
    ...Project.installed("native"),
    "node_modules/native/prebuilds/addon.node": addon
  })
  const link = Path.join(folder, "node_modules/alias")
  if (!Fs.existsSync(link)) Fs.symlinkSync(Path.join(folder, place), link)

  return (yield* Bundler.bundle(Path.join(folder, "index.js"))).runtime
})

describe("an import of native code", () => {
  it.live.each(["node_modules/alias", "node_modules/.pnpm/shoal@0.8.0/node_modules/shoal", "vendor/linked"])(
    "does not count in unused code of Shoal at %s",
    (place) => Effect.map(runtimeOf(shoal, place, "plain"), (runtime) => expect(runtime).toBe("worker"))
  )

  it.live.each(["eager", "lazy", "required"])(
    "counts in code of Shoal that the function uses: %s",
    (used) => Effect.map(runtimeOf(shoal, "node_modules/alias", used), (runtime) => expect(runtime).toBe("process"))
  )

  it.live.each([{ name: "other" }, { name: "shoal" }])(
    "counts in unused code of another package named $name",
    (manifest) =>
      Effect.map(runtimeOf(manifest, "node_modules/alias", "plain"), (runtime) => expect(runtime).toBe("process"))
  )
})

it.live.each(["node:path", "./legacy.cjs"])(
  "bundles a barrel that also re-exports everything from %s",
  (star) =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "package.json": JSON.stringify({ sideEffects: false, type: "module" }),
        "index.js": `import { a, sep } from "./barrel.js"; export default () => a + sep`,
        "barrel.js": `export { a } from "./a.js"; export { b } from "./b.js"; export * from "${star}"`,
        "a.js": `export const a = "a"`,
        "b.js": `export const b = "b"`,
        "legacy.cjs": `exports.sep = "/"`
      })
      const { code } = yield* Bundler.bundle(Path.join(folder, "index.js"))
      const file = Path.join(folder, "bundle.mjs")
      Fs.writeFileSync(file, code)
      expect((yield* Effect.promise(() => import(file))).default()).toBe("a/")
    })
)
