/** Checks that rolling restarts behind a load balancer lose no calls (F3). Requires Linux for `/proc`. */
import { assert, describe, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as Path from "node:path"
import * as Privileges from "../../tools/Privileges.ts"
import type { Played, Settings } from "./LeavingMain.ts"

/** Uses a network namespace if possible, so that other programs cannot take a restarting node's ports. */
const space = ["unshare", "--net", "sh", "-c", "ip link set lo up && exec \"$@\"", "sh"] as const
const isolated = Privileges.can("create a network namespace", [...space, "true"])

const play = (settings: Settings): Promise<Played> =>
  new Promise((resolve, reject) => {
    const main = [process.execPath, Path.join(import.meta.dirname, "LeavingMain.ts"), JSON.stringify(settings)]
    const [file = "", ...rest] = isolated ? [...space, ...main] : main
    execFile(file, rest, { timeout: 550_000, killSignal: "SIGKILL" }, (error, stdout) => {
      if (error === null) resolve(JSON.parse(stdout) as Played)
      else reject(error)
    })
  })

describe.runIf(process.platform === "linux")("rolling restarts under load", () => {
  for (const signal of ["node", "group"] as const) {
    const whom = signal === "node" ? "each node" : "all processes of each node at once"
    it(`lose no call when SIGTERM goes to ${whom}`, async () => {
      const played = await play({ linger: "5s", signal, nodes: 5 })
      const seen = JSON.stringify(played)
      assert.strictEqual(played.failures, 0, seen)
      assert.deepStrictEqual(played.exits, [0, 0, 0, 0, 0], seen)
      assert.isTrue(played.inflight.every((calls) => calls >= 20), seen)
      assert.isAbove(played.posts, 100, seen)
      assert.isAbove(played.streams, 10, seen)
    })
  }

  it("lose calls if a node closes before the balancer notices (negative control)", async () => {
    const played = await play({ linger: "0s", signal: "node", nodes: 1, isBlind: true })
    assert.isAbove(played.failures, 0, JSON.stringify(played))
  })
})
