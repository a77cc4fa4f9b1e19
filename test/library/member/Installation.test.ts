import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Version from "effect/Version"
import process from "node:process"
import manifest from "../../../package.json" with { type: "json" }
import * as Installation from "../../../src/library/member/Installation.ts"

describe("Installation", () => {
  it("explains a missing or incompatible package and how to install it", () => {
    const cause = new Error("Cannot find module 'effect/Crypto'\n    at somewhere")
    assert.match(
      Installation.explain(cause, undefined),
      /^the required package @effect\/platform-node is missing.*`npm install /
    )
    const misfit = Installation.explain(cause, "4.0.6")
    assert.match(misfit, /^@effect\/platform-node 4\.0\.6 is incompatible with effect 4\.\d+\.\d+: run `npm install /)
    assert.match(misfit, /\(Cannot find module 'effect\/Crypto'\)$/)
  })

  it("runs on the version of Effect that the suite selects", () => {
    const isOldest = process.env["SHOAL_TEST_EFFECT"] === "oldest"
    const expected = isOldest ? manifest.peerDependencies.effect.slice(1) : manifest.devDependencies.effect
    assert.strictEqual(Version.getCurrentVersion(), expected)
  })

  it.effect("warns once about an Effect whose forEach skips items", () =>
    Effect.gen(function*() {
      // The module remembers its warning, and other test files may have loaded it.
      const url = new URL("../../../src/library/member/Installation.ts?fresh", import.meta.url)
      const { warnOfFault }: typeof Installation = yield* Effect.promise(() => import(url.href))
      const lines: Array<string> = []
      const logger = Logger.layer([Logger.map(Logger.formatLogFmt, (line) => void lines.push(line))])

      const installed = Version.getCurrentVersion()
      yield* Effect.addFinalizer(() => Effect.sync(() => Version.setCurrentVersion(installed)))
      for (const version of ["4.2.2", "4.10.0", "unknown", "4.2.1", "4.1.0"]) {
        Version.setCurrentVersion(version)
        yield* Effect.provide(warnOfFault, logger)
      }
      assert.lengthOf(lines, 1)
      assert.match(lines[0] ?? "", /can skip and repeat.*installed=4\.2\.1 .*npm install effect@4/)
    }))

  it.effect("loads the platform once and accepts a single copy of Effect", () =>
    Effect.gen(function*() {
      yield* Installation.check
      assert.strictEqual(yield* Installation.nodeSocket, yield* Installation.nodeSocket)
    }))
})
