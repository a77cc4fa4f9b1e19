/** Appends each test file's wall and CPU seconds to the file that `SHOAL_TEST_COSTS` names. CPU time includes the child
 * processes that have exited, and needs Linux. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { afterAll, expect } from "vitest"

const output = process.env["SHOAL_TEST_COSTS"]

const cpuSeconds = (): number => {
  const stat = Fs.readFileSync("/proc/self/stat", "utf8")
  return stat.slice(stat.lastIndexOf(")") + 2).split(" ").slice(11, 15).reduce((sum, ticks) => sum + +ticks, 0) / 100
}

if (output !== undefined) {
  const began = { wall: process.uptime(), cpu: cpuSeconds() }
  afterAll(() => {
    const file = Path.relative(process.cwd(), expect.getState().testPath ?? "")
    const costs = [process.uptime() - began.wall, cpuSeconds() - began.cpu].map((seconds) => seconds.toFixed(1))
    Fs.appendFileSync(output, `${[...costs, file].join("\t")}\n`)
  })
}
