/** Runs each checker beside earlier releases, and proves that it detects their bugs. The `sweeps` stage has the seed
 * sweeps of this release alone. */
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

describe.concurrent("the contract of replicated state", () => {
  for (const release of ["upgrade", "rollback"]) {
    it(`holds through the ${release} with 0.4.0`, () => holds(`--seeds 50 --release ${release}`))
  }

  for (const [step, violates] of [["rolling", "graceful"], ["blue-green", "graceful"], ["picky", "kept"]]) {
    it(`fails on 0.4.0 in ${step}`, async () =>
      assert.include(await sweep(`--seeds 20 --first --release old --only ${step}`), `[${violates}]`))
  }
})

describe.concurrent("the histories of a replicated map", () => {
  for (const old of ["0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0"]) {
    it(`hold through a deploy from ${old}, and back`, () => holds(`--maps --seeds 100 --release upgrade --old ${old}`))
  }

  const faults = [
    ["freeze", "kept"],
    ["partition", "kept"],
    ["rollback", "readable"],
    ["blue-frozen", "kept"],
    ["link", "stale"],
    ["stranded", "absent"],
    ["rolling", "own-write"]
  ]
  for (const [step, violates] of faults) {
    it(`fail on 0.5.0 in ${step}`, async () =>
      assert.include(await sweep(`--maps --seeds 20 --release old --old 0.5.0 --only ${step}`), `[${violates}]`))
  }

  const pauses = { pause: "order", "few-survivors": "recovers", "former-master": "counts", "listed-crash": "listed" }
  for (const [step, violates] of Object.entries(pauses)) {
    it(`fail on 0.7.0 in ${step}`, async () =>
      assert.include(
        await sweep(`--maps --seeds 20 --size 10 --release old --old 0.7.0 --only ${step}`),
        `[${violates}]`
      ))
  }

  const crashes = {
    "busy-crash": /\[survives\]/,
    "split-crash": /\[survives\] key \d+, removed at \d+, is back/,
    "mass-crash": /\[copies\]/,
    "lossy-stop": /\[certain\]/
  }
  for (const [step, violation] of Object.entries(crashes)) {
    it(`fail on 0.6.0 in ${step}`, async () =>
      assert.match(await sweep(`--maps --seeds 30 --release old --only ${step}`), violation))
  }
})
