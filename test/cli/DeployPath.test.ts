import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as DeployPath from "../../src/cli/deploy/DeployPath.ts"

describe("DeployPath", () => {
  it.effect("asks for --name if no name can be derived from the path", () =>
    Effect.gen(function*() {
      assert.strictEqual(yield* DeployPath.requireName("a/hello.ts", "hello"), "hello")
      const { message } = yield* Effect.flip(DeployPath.requireName("日本.ts", ""))
      assert.match(message, /^cannot derive a function name from "日本\.ts": it has no letters .*--name NAME$/)
    }))

  it("lists each skipped package once, with its importers", () => {
    const line = DeployPath.formatSkippedPackages([
      { file: "node_modules/knex/lib/dialects/mysql/index.js", message: "Could not resolve 'mysql'" },
      { file: "/home/ann/node_modules/knex/lib/utils.js", message: "Could not resolve 'mysql/lib/pool'" },
      { file: "../node_modules/@scope/driver/index.js", message: "Could not resolve '@native/add-on/binding'" },
      { file: "src/own.ts", message: "Could not resolve 'later'" }
    ])
    assert.match(line, /not installed: @native\/add-on, later, mysql \(/)
    assert.match(line, /by @scope\/driver, knex, src\/own\.ts;/)
    assert.strictEqual(line.trimEnd().split("\n").length, 1)
  })
})
