/** Cuts three of nine real members off, ten times. Requires `unshare` and `ip`. */
import { assert, describe, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { promisify } from "node:util"
import * as Installed from "../../tools/Installed.ts"
import * as Privileges from "../../tools/Privileges.ts"

const possible = Privileges.can("create network namespaces", [
  "unshare",
  "--net",
  "--mount",
  ..."ip link add hub type bridge".split(" ")
])

describe.runIf(possible)("A zone's outages", () => {
  it("cause no false verdict and no failed call among the other members", async ({ onTestFinished }) => {
    const project = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-outage-"))
    onTestFinished(() => Fs.rmSync(project, { recursive: true }))
    Installed.addTo(project)

    // The PID namespace ends every member along with the script.
    const namespaces = ["--net", "--mount", "--pid", "--kill-child", "--mount-proc"]
    const main = Path.join(import.meta.dirname, "ZoneOutageMain.ts")
    const { stdout } = await promisify(execFile)("unshare", [...namespaces, process.execPath, main, project])
    console.log(stdout)

    const { calls, failedCalls, falseVerdicts, zoneFailures } = JSON.parse(stdout)
    assert.deepStrictEqual({ failedCalls, falseVerdicts }, { failedCalls: [], falseVerdicts: [] })
    assert.isAbove(calls, 0)
    assert.isAbove(zoneFailures, 0, "the outages were noticed")
  })
})
