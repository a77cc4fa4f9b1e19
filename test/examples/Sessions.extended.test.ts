/** Runs the session store on real sockets, in network namespaces. */
import { assert, describe, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as Path from "node:path"
import process from "node:process"
import { promisify } from "node:util"
import * as Installed from "../tools/Installed.ts"
import * as Privileges from "../tools/Privileges.ts"

const possible = Privileges.can("create network namespaces", [
  "unshare",
  "--net",
  "--mount",
  "ip",
  "link",
  "add",
  "type",
  "veth"
])

describe.runIf(possible)("the session store", () => {
  it("keeps every login through a rolling deploy, a rollback and a healed partition", async () => {
    Installed.get() // Installing needs the network.
    const main = Path.join(import.meta.dirname, "SessionsMain.ts")
    const { stdout } = await promisify(execFile)("unshare", ["--net", "--mount", process.execPath, main])
    const { afterDeploys, totals } = JSON.parse(stdout)
    assert.include(afterDeploys, { unavailable: 0, turnedAway: 0 })
    assert.isAbove(afterDeploys.logins, 20)
    assert.isAbove(totals.logins, afterDeploys.logins + 20)
    assert.strictEqual(totals.turnedAway, 0)
  })
})
