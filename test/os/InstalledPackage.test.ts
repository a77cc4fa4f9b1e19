import { expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as InstalledPackage from "../../src/os/InstalledPackage.ts"

it("loads a missing package from the installation behind a bin link", ({ onTestFinished }) => {
  const root = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-installed-"))
  onTestFinished(() => Fs.rmSync(root, { recursive: true }))
  Fs.mkdirSync(Path.join(root, "lib/node_modules/large"), { recursive: true })
  Fs.writeFileSync(Path.join(root, "lib/node_modules/large/index.js"), "module.exports = 42")
  Fs.writeFileSync(Path.join(root, "lib/shoal.js"), "")
  Fs.symlinkSync("lib/shoal.js", Path.join(root, "shoal"))

  expect(() => InstalledPackage.load("large")).toThrow("the package large is missing")
  InstalledPackage.setInstallation(Path.join(root, "shoal"))
  expect(InstalledPackage.load("large")).toBe(42)
})
