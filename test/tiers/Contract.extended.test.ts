/** Checks the contract over 2,000 seeds, and proves that it detects each known bug. */
import { assert, describe, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import * as Path from "node:path"
import process from "node:process"
import * as Mutants from "./Mutants.ts"

const sweep = (args: string) => {
  const command = ["--max-semi-space-size=64", Path.join(import.meta.dirname, "main.ts"), ...args.split(" ")]
  const { stderr, stdout } = spawnSync(process.execPath, command, { encoding: "utf8" })
  return stdout + stderr
}

describe("the contract of replicated state", () => {
  for (let from = 1; from < 2000; from += 250) {
    it(`holds for 250 seeds from ${from}`, () => assert.match(sweep(`--seeds 250 --from ${from}`), /^0 violations/m))
  }

  for (const release of ["upgrade", "rollback"]) {
    it(`holds through the ${release} with 0.4.0`, () =>
      assert.match(sweep(`--seeds 50 --release ${release}`), /^0 violations/m))
  }

  for (const [name, { violates }] of Object.entries(Mutants.all)) {
    it(`detects the mutant ${name}`, () =>
      assert.include(sweep(`--seeds 300 --first --mutant ${name}`), `[${violates}]`))
  }

  for (const [step, violates] of [["rolling", "graceful"], ["blue-green", "graceful"], ["picky", "kept"]]) {
    it(`fails on 0.4.0 in ${step}`, () =>
      assert.include(sweep(`--seeds 20 --release old --only ${step}`), `[${violates}]`))
  }
})
