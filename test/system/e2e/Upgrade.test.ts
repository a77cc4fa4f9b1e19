/** Upgrades a real cluster under load. `npm run test:extended -- release` adds more nodes, crashes at every step
 * and broken releases. `npm run bench -- upgrade` measures the added latency. */
import { assert, describe, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import type { ReleaseStatus } from "../../../src/platform/api/Schemas.ts"
import * as Leftovers from "../../tools/Leftovers.ts"
import { request, waitUntil } from "./LocalCluster.ts"
import * as Package from "./UpgradePackage.ts"
import { Trial } from "./UpgradeTrial.ts"

const isLong = Number(process.env["SHOAL_RELEASE_ROUNDS"] ?? 0) > 0
const size = isLong ? 5 : 3
const perSecond = isLong ? 500 : 60
/** The nodes for the in-place restart test. */
const inPlace = isLong ? ["n1", "n2", "n3"] : ["n1"]
const names = Array.from({ length: size }, (_, i) => `n${i + 1}`)

const within = async (
  use: (trial: Trial) => Promise<void>,
  options: { readonly size?: number; readonly args?: ReadonlyArray<string> } = {}
): Promise<void> => {
  const trial = await Trial.start({ size, perSecond, ...options })
  try {
    await use(trial)
  } finally {
    await trial.stop()
  }
}

const isOver = ({ release }: ReleaseStatus): boolean => release?.phase === "over"

/** The steps at which to kill a node. */
const steps = {
  "while a part of the calls goes to the next release": ({ release }: ReleaseStatus) =>
    release?.nodes.some(({ state }) => state === "ready") === true,
  "when the next release begins to replace every node": ({ release }: ReleaseStatus) => release?.phase === "promoting",
  "when some nodes are replaced": ({ release }: ReleaseStatus) =>
    release?.phase === "promoting" && release.steps.some(({ text }) => text.includes("has replaced"))
}

const canaryOf = ({ release }: ReleaseStatus): string | undefined =>
  release?.steps.map(({ text }) => /^(\S+) is ready/.exec(text)?.[1]).find((name) => name !== undefined)

const victims = {
  "the master": (trial: Trial) => trial.master(),
  "the next master": async (trial: Trial) => {
    const master = await trial.master()
    return trial.running().map(({ name }) => name).find((name) => name !== master) ?? ""
  },
  "the first node of the next release": async (_: Trial, status: ReleaseStatus) => canaryOf(status) ?? ""
}

describe("a cluster that finds a newer release", () => {
  it("upgrades and rolls back every node without losing a call", () =>
    within(async (trial) => {
      const { load } = trial
      await trial.offer("1.1.0", Package.named("next"))
      await trial.until("every node to be replaced", isOver)
      const { names: successors, version } = await trial.settled()
      assert.deepStrictEqual([successors, version], [names.map((name) => `${name}.b`), "1.1.0"])
      assert.isTrue(load.releases.has("next"))
      await trial.tell("abort")
      await trial.until("the way back", (status) => isOver(status) && status.release?.to === "1.0.0")
      const back = await trial.settled()
      assert.deepStrictEqual([back.names, back.version], [names, "1.0.0"])
      await load.stop()
      assert.deepStrictEqual(load.losses, [])
    }))

  it("restarts nodes in place when configured to, and keeps the release after a reboot", () =>
    within(async (trial) => {
      const { load } = trial
      const before = trial.running()
      await trial.offer("1.1.0", Package.named("next"))
      await trial.until("every node to be replaced", isOver)
      const { version } = await trial.settled()
      assert.strictEqual(version, "1.1.0")
      assert.deepStrictEqual(trial.running(), before)
      await load.stop()
      assert.deepStrictEqual(load.losses, [])
      await trial.reboot()
      const again = await trial.settled()
      assert.deepStrictEqual([again.names, again.version], [inPlace, "1.1.0"])
      await trial.tell("abort")
      await trial.until("the way back", (status) => isOver(status) && status.release?.to === "1.0.0")
      assert.strictEqual((await trial.settled()).version, "1.0.0")
    }, { size: inPlace.length, args: ["--infrastructure=in-place", "--linger=5s"] }))
})

describe("a node that has been upgraded before", () => {
  it("upgrades again after a reboot, falls back from a crash loop, and cleans up", () =>
    within(async (trial) => {
      const { cluster } = trial
      const node = cluster.node("n1")
      const [root, poison] = [Path.join(cluster.folder, "n1"), Path.join(cluster.folder, "poison")]
      const reaches = (version: string) =>
        trial.until(
          version,
          (status) => isOver(status) && status.release?.to === version && trial.running().length === 1
        )
      await trial.offer("1.1.0")
      await reaches("1.1.0")
      await trial.reboot()
      await trial.offer("1.2.0", Package.brokenBy(poison))
      await trial.until("the canary", ({ release }) => release?.to === "1.2.0")
      await trial.tell("promote")
      assert.strictEqual((await reaches("1.2.0")).running, "1.2.0")

      Fs.writeFileSync(poison, "")
      Leftovers.end(Leftovers.processes(cluster.folder))
      await waitUntil("the node to exit", () => trial.running().length === 0)
      for (let start = 0; start < 3; start++) {
        assert.strictEqual(
          spawnSync(node.process.spawnfile, node.process.spawnargs.slice(1), { timeout: 60_000 }).status,
          1
        )
      }
      const { http } = await cluster.again(node)
      trial.urls = [http]
      const { failed, running } = await reaches("1.1.0")
      assert.deepStrictEqual([running, failed.map(({ reason }) => reason)], ["1.1.0", ["1.2.0 kept crashing on n1"]])

      await waitUntil("the cleanup", () => Fs.readdirSync(Path.join(root, "programs")).length === 1)
      const idle = Fs.readdirSync(Path.join(root, "next"), { recursive: true, encoding: "utf8" })
      assert.deepStrictEqual(idle.filter((name) => !name.startsWith(".") && name !== "logs"), [])
      assert.strictEqual((await request(`${http}/function/work`)).status, 200)
    }, { size: 1, args: ["--infrastructure=processes", "--label=prod"] }))
})

/** These tests take minutes, so only `npm run test:extended -- release` runs them. */
if (isLong) {
  describe("an upgrade with faults", () => {
    it(
      "keeps the old release if the new one fails to start or has more errors",
      () =>
        within(async (trial) => {
          const { load } = trial
          const reasonOf = async (version: string) => {
            const { failed } = await trial.until(
              `${version} to be given up`,
              (status) => isOver(status) && status.failed.some((one) => one.version === version)
            )
            return failed.find((one) => one.version === version)?.reason ?? ""
          }
          await trial.offer("1.1.0", Package.broken)
          assert.include(await reasonOf("1.1.0"), "this release is broken")
          await trial.offer("1.2.0", Package.failing)
          assert.match(await reasonOf("1.2.0"), /^[1-9]\d* of \d+ calls failed/)
          const { version } = await trial.settled()
          assert.strictEqual(version, "1.0.0")
          await load.stop()
          assert.deepStrictEqual(load.losses, [])
        })
    )

    const all = Object.entries(steps).flatMap(([step, isThere]) =>
      Object.entries(victims).map(([victim, find]) => ({ step, isThere, victim, find }))
    )
    it.each(all)(
      "converges on one release when $victim is killed $step",
      ({ find, isThere }) =>
        within(async (trial) => {
          const { load } = trial
          await trial.offer("1.1.0", Package.named("next"))
          const status = await trial.until("the step", isThere)
          const wasThere = await trial.kill(await find(trial, status))
          await trial.until("the upgrade to end", isOver)
          await trial.settled()
          await load.stop()
          assert.deepStrictEqual(load.losses.filter((loss) => !wasThere(loss)), [])
        })
    )
  })
}
