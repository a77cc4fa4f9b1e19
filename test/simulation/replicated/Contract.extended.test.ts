/** Runs each checker beside the previous release. The `sweeps` stage has the seed sweeps of this release alone. */
import { assert, describe, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as Path from "node:path"
import process from "node:process"

/** Returns the output of `main.ts`, whether or not it found a violation. */
const sweep = (args: string) =>
  new Promise<string>((resolve) => {
    const command = ["--max-semi-space-size=64", Path.join(import.meta.dirname, "main.ts"), ...args.split(" ")]
    execFile(process.execPath, command, (_error, stdout, stderr) => resolve(stdout + stderr))
  })

/** On failure, the message has the whole output, which names the seeds. */
const holds = async (args: string) => {
  const output = await sweep(args)
  assert.match(output, /^0 violations/m, output)
}

describe.concurrent("with members on the previous release", () => {
  for (const release of ["upgrade", "rollback"]) {
    it(`replicated state keeps its contract through the ${release}`, () => holds(`--seeds 50 --release ${release}`))
  }

  it("a map's histories hold through a deploy, and back", () => holds("--maps --seeds 100 --release upgrade"))

  it("a map's histories hold through faults", () => holds("--maps --seeds 100 --release mixed"))
})
