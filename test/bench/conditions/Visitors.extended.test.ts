/** Runs short forms of the scenarios for slow visitors. See README.md for the requirements. */
import { expect, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as Path from "node:path"

const run = (scenario: string): Promise<{ readonly passed: boolean; readonly output: string }> =>
  new Promise((done) => {
    execFile("bash", [Path.join(import.meta.dirname, "run.sh"), ...scenario.split(" ")], (error, stdout, stderr) => {
      done({ passed: error === null, output: stdout + stderr })
    })
  })

it.each([
  "phone mb=4",
  "downloads mb=2 timeout=5 forwarded=1",
  "blocking all=1 forwarded=1",
  "slow clients=130 kb=1000",
  "slow forwarded=1",
  "slow clients=130 kb=150 rate=0.1 upload=1 forwarded=1",
  "trickle"
])("passes the scenario %s", async (scenario) => {
  const { output, passed } = await run(scenario)
  expect(passed, output).toBe(true)
  expect(output).not.toContain("goal missed")
})
