/** Follows the guide in `docs/operations/going-live.md` on Debian 12 and 13, with Pebble as the CA. Needs root. */
import { describe, expect, it } from "@effect/vitest"
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { text } from "node:stream/consumers"
import { beforeAll } from "vitest"
import * as Package from "../e2e/UpgradePackage.ts"
import * as Debian from "./Debian.ts"
import * as Images from "./releases/Images.ts"

describe("the going-live guide", () => {
  beforeAll(() => Debian.build())

  it("leads to an HTTPS site that survives an upgrade, a reboot and a replacement", async ({ signal }) => {
    using folder = Fs.mkdtempDisposableSync(Path.join(tmpdir(), "shoal-going-live-"))
    await Package.pack(folder.path, Images.versions.next)
    const main = [process.execPath, Path.join(import.meta.dirname, "GoingLiveMain.ts"), folder.path]
    const child = spawn("unshare", ["--mount", "--net", ...main], { signal, stdio: ["ignore", "inherit", "pipe"] })
    const [stderr, [code]] = await Promise.all([text(child.stderr), once(child, "close")])
    expect(code, stderr).toBe(0)
  })
})
