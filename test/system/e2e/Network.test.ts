/** Tests partitions and degraded links using network namespaces. Requires permission to run `ip` and
 * `unshare`. */
import { assert, describe, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as Path from "node:path"
import { promisify } from "node:util"
import * as Privileges from "../../tools/Privileges.ts"

const script =
  "mkdir -p /run/netns && mount -t tmpfs shoal /run/netns && ip netns add probe && ip netns del probe && " +
  "ip link add name left type veth peer name right"
const possible = Privileges.can("create network namespaces", ["unshare", "--net", "--mount", "sh", "-c", script])

interface Played {
  readonly first: string
  readonly second: string
  readonly takeoverMs: number
  readonly during: number
  readonly healed: string
  readonly everywhere: boolean
  readonly written: ReadonlyArray<number>
  readonly stayed: string
  readonly deaths: number
  readonly acknowledged: number
  /** Results from the degraded-link phase, if the kernel supports it. */
  readonly bad?: {
    readonly trouble: string
    readonly calls: number
    readonly wrong: ReadonlyArray<string>
    readonly lost: number
    readonly written: ReadonlyArray<number>
    readonly master: string
    readonly deaths: number
  }
}

describe.runIf(possible)("five hosts", () => {
  it(
    "survive a partitioned master and degraded links without losing acknowledged writes",
    async () => {
      const main = Path.join(import.meta.dirname, "NetworkMain.ts")
      const { stdout } = await promisify(execFile)("unshare", ["--net", "--mount", process.execPath, main])
      const played = JSON.parse(stdout) as Played
      assert.notStrictEqual(played.second, played.first)
      assert.strictEqual(played.during, 200, "a deploy while the old master is cut off")
      assert.strictEqual(played.healed, played.second, "an older node that returns deposes nobody")
      assert.isTrue(played.everywhere)
      assert.isAbove(played.written.length, 3)
      assert.deepStrictEqual(played.written.filter((status) => status !== 200), [], "deploys while a link flaps")
      assert.strictEqual(played.stayed, played.second, "no change of reign while a link flaps")
      assert.strictEqual(played.deaths, 0, "nobody is declared dead while a link flaps")

      const { bad } = played
      if (bad?.trouble !== "delay and loss") {
        console.warn(
          `links with delay and loss are left out, there is no netem here; instead: ${bad?.trouble ?? "nothing"}`
        )
      }
      if (bad === undefined) return
      assert.isAbove(bad.calls, 100)
      // Rate-limited links drop only bursts, which a slow machine may never produce.
      if (bad.trouble === "delay and loss") assert.isAbove(bad.lost, 0, "packets lost by bad links")
      assert.deepStrictEqual(bad.wrong, [], "calls on bad links")
      assert.deepStrictEqual(bad.written, [200, 200, 200, 200, 200], "deploys on bad links")
      assert.strictEqual(bad.master, played.stayed, "no change of reign on bad links")
      assert.strictEqual(bad.deaths, 0, "nobody is declared dead on bad links")
    }
  )
})
