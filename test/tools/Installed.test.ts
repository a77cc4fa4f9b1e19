import { expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Installed from "./Installed.ts"

/** A path that leads from a test to the checkout's CLI or its build. */
const intoCheckout = /(?:\.\.\/|root, "|checkout\}\/)(?:src\/cli\/(?:main\.ts|shoal\.js)|dist\b)/

/** These read or bundle the CLI's sources, and never start a node from them. */
const exempt = ["tools/Command.ts", "tools/Installed.test.ts", "cli/Launcher.io.test.ts"]

it("recognizes paths into the checkout", () => {
  expect(`Path.join(root, "dist/cli/main.js")`).toMatch(intoCheckout)
  expect(`new URL("../../src/cli/shoal.js", import.meta.url)`).toMatch(intoCheckout)
})

it("no test or benchmark names the checkout's CLI", () => {
  const cwd = Path.join(Installed.root, "test")
  const files = Fs.globSync("**/*.{ts,js,sh}", { cwd, exclude: ["compat", "**/node_modules", ...exempt] })
  expect(files.length).toBeGreaterThan(500)
  expect(files.filter((file) => intoCheckout.test(Fs.readFileSync(Path.join(cwd, file), "utf8")))).toEqual([])
})
