/** Certificates from Smallstep's CA, as embedded in Caddy. Needs root. */
import { expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import * as Spawned from "../../cli/fixtures/Spawned.ts"

it("reports why Caddy's CA could not validate a host, and gets a certificate once it can", async () => {
  using folder = Fs.mkdtempDisposableSync(Path.join(tmpdir(), "shoal-caddy-"))
  const main = [process.execPath, Path.join(import.meta.dirname, "CaddyCaMain.ts"), folder.path]
  const { code, stderr, stdout } = await Spawned.startCommand("unshare", ["--mount", "--net", ...main]).ended
  expect(code, stderr).toBe(0)
  expect(JSON.parse(stdout)).toMatchObject([
    { status: "failed", error: expect.stringMatching(/could not validate admin\.test \(.*identifier/) },
    { status: "failed", error: expect.stringMatching(/could not validate admin\.test \(.*connect/) },
    { status: "valid", error: null, issuer: expect.stringContaining("Caddy") }
  ])
})
