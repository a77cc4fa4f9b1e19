/** Runs the library tutorial on three machines that follow its checklist. Requires `unshare`, `ip` and `iptables`. */
import { assert, describe, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { promisify } from "node:util"
import * as Installed from "../../tools/Installed.ts"
import * as Privileges from "../../tools/Privileges.ts"

const script = "ip link add hub type bridge && iptables -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT"
const possible = Privileges.can("create firewalled network namespaces", [
  "unshare",
  "--net",
  "--mount",
  "sh",
  "-c",
  script
])

describe.runIf(possible)("library members behind one DNS name, firewalls and an MTU of 1,280", () => {
  it("run the tutorial's programs, share a map and deliver a burst", async ({ onTestFinished }) => {
    const project = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-tutorial-"))
    onTestFinished(() => Fs.rmSync(project, { recursive: true }))
    Installed.addTo(project)

    // The PID namespace ends every member along with the script.
    const namespaces = ["--net", "--mount", "--pid", "--kill-child", "--mount-proc"]
    const main = Path.join(import.meta.dirname, "LibraryNetworkMain.ts")
    const { stdout } = await promisify(execFile)("unshare", [...namespaces, process.execPath, main, project])
    assert.deepStrictEqual(stdout.trim().split("\n"), ["cache", "reports", "squares", "randomPort", "mapAndBurst"])
  })
})
