import { assert, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import * as Path from "node:path"

const root = Path.resolve(import.meta.dirname, "../..")

/** The project leaves it out, or every file of it would know the names of a browser. */
it("the page has no errors of types", () => {
  const tsc = Path.join(root, "node_modules/typescript/bin/tsc")
  const project = Path.join(root, "src/dashboard")
  const { status, stdout } = spawnSync(process.execPath, [tsc, "--noEmit", "-p", project], { encoding: "utf8" })
  assert.strictEqual(stdout, "")
  assert.strictEqual(status, 0)
})
