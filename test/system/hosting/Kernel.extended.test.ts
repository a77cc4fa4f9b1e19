/** Runs the real systemd unit on a real kernel with cgroup v2. Needs root and QEMU; see `kernel.sh`. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { expect, it } from "vitest"
import * as Installed from "../../tools/Installed.ts"
import * as Debian from "./Debian.ts"

it("stops a leaking app, and keeps what it acknowledged through a power cut", async ({ signal }) => {
  using folder = Fs.mkdtempDisposableSync(Path.join(tmpdir(), "shoal-kernel-"))
  await Debian.build([12])
  const args = [
    Path.join(import.meta.dirname, "kernel.sh"),
    folder.path,
    Debian.imageOf(12),
    process.execPath,
    Installed.get().bin
  ]
  const [code] = await once(spawn("bash", args, { signal, stdio: ["ignore", "inherit", "inherit"] }), "close")
  expect(code).toBe(0)
})
