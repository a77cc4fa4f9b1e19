/** Launches `shoal up` as a node of 0.10.0 does during an upgrade. */
import { expect, it, onTestFinished } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as Floor from "../../../src/library/cluster/state/Floor.ts"
import * as LaunchInfo from "../../../src/platform/upgrade/drivers/LaunchInfo.ts"
import * as Spawned from "../../cli/fixtures/Spawned.ts"

const launch = async ({ isInPlace }: { readonly isInPlace: boolean }) => {
  const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-launch-"))
  onTestFinished(() => Fs.rmSync(folder, { recursive: true }))
  const dataDir = Path.join(folder, "data")
  const entry = Path.join(folder, "old.mjs")
  Fs.writeFileSync(entry, "console.log(JSON.stringify([process.argv.slice(2), process.env.SHOAL_LAUNCH ?? null]))")

  const args = ["up", "--name=a", "--http=127.0.0.1:0", `--data-dir=${dataDir}`]
  const home = { name: "a", dataDir, args, installed: { version: "0.10.0", entry } }
  const file = Path.join(folder, "launch")
  Fs.writeFileSync(file, JSON.stringify({ id: "0".repeat(16), replaces: "a", home, isInPlace }))
  const ended = await Spawned.run([...args, "--bind=127.0.0.1:7946"], {
    entry: Spawned.realEntry,
    env: { [LaunchInfo.variable]: file }
  })

  expect(LaunchInfo.readExitReason(folder)).toContain(Floor.explain("a", "0.10.0"))
  expect(Fs.existsSync(dataDir)).toBe(false)
  return { ...ended, args }
}

it("exits with the steps, before it opens any data", async () => {
  expect((await launch({ isInPlace: false })).code).toBe(1)
})

it("gives the process back to a node that restarted in place", async () => {
  const { args, stdout } = await launch({ isInPlace: true })
  expect(JSON.parse(stdout)).toEqual([[...args, "--bind=127.0.0.1:7946"], null])
})
