/** Follows the guide in `docs/operations/going-live.md`, with Pebble as the CA. Needs root. */
import { expect } from "@effect/vitest"
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { text } from "node:stream/consumers"
import * as Installed from "../../tools/Installed.ts"
import * as Package from "../e2e/UpgradePackage.ts"
import * as Corpus from "../packages/Corpus.ts"
import * as Debian from "./Debian.ts"
import * as Images from "./releases/Images.ts"

/** The machines take turns in running each of `releases`. The operator's CLI is `installation`. */
export const follow = async (
  releases: ReadonlyArray<Debian.Release>,
  installation: Installed.Installation,
  signal: AbortSignal
): Promise<void> => {
  using folder = Fs.mkdtempDisposableSync(Path.join(tmpdir(), "shoal-going-live-"))
  // These downloads need the host's network.
  await Debian.build(releases)
  Corpus.modules()
  await Package.pack(folder.path, Images.versions.next)
  const main = [process.execPath, Path.join(import.meta.dirname, "GoingLiveMain.ts"), folder.path, releases.join()]
  const child = spawn("unshare", ["--mount", "--net", ...main], {
    signal,
    env: { ...process.env, [Installed.variable]: installation.prefix },
    stdio: ["ignore", "inherit", "pipe"]
  })
  const [stderr, [code]] = await Promise.all([text(child.stderr), once(child, "close")])
  expect(code, stderr).toBe(0)
}
