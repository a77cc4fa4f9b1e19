// New 0.11.0 nodes, whose store has no tiebreaker, upgrade themselves while each increments one counter. The variant is their number.
import assert from "node:assert/strict"
import { cpSync } from "node:fs"
import { resolve } from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { ask, eventually, install, packed, ready, recorded, shoal, three, up, variant, whole, write } from "./lib.mjs"

const nodes = three.slice(0, Number(variant))
const old = install(recorded("shoal-0.11.0.tgz"), "old")
const next = install(packed, "next")
cpSync(packed, "releases/next.tgz")
const policy = "--release-policy=any,prerelease,announce --release-shares=30% --release-hold=3s --release-calls=5"
for (const n of nodes) up(old, n, `--releases=${resolve("releases")} --infrastructure=in-place ${policy}`, nodes)
await ready(nodes)

write("count/function.json", JSON.stringify({ kv: ["DATA"] }))
write(
  "count/index.js",
  `export default { fetch: async (request, env) =>
    Response.json(request.method === "POST" ? await env.DATA.increment("count") : Number(await env.DATA.get("count"))) }`
)
await shoal(old, "deploy count")
const counts = [await eventually("the first call", () => ask(1, "/function/count", {}))]
await whole(nodes)
await shoal(old, "kv tiebreaker off")

let isOver = false
const failures = []
const callers = nodes.map(async (n) => {
  for (; !isOver; await sleep(50)) {
    try {
      const count = await ask(n, "/function/count", {})
      counts.push(count)
      assert(await ask(n, "/function/count") >= count, "a read is stale")
    } catch (error) {
      failures.push(`${error.message} ${error.cause ?? ""}`)
    }
  }
})

await shoal(old, `upgrade apply ${next.version}`)
await eventually("every node has upgraded", async () => {
  for (const n of nodes) {
    const { release, running } = await ask(n, "/system/release")
    assert(failures.length > 0 || (running === next.version && release.phase === "over"), JSON.stringify(release))
  }
}, 300)
await whole(nodes)
isOver = true
await Promise.all(callers)

assert.deepEqual(failures, [])
assert.deepEqual(counts.toSorted((a, b) => a - b), counts.map((_, index) => index + 1))
for (const n of nodes) assert.equal(await ask(n, "/function/count"), counts.length)
// Only a pair depends on one node, which the upgrade's output names.
assert.equal(/the key-value store stops if n\d fails/.test(await shoal(next, "upgrade status --follow")), nodes.length === 2)
console.log(`${counts.length} increments on ${nodes.length} nodes, none failed, lost or repeated`)
process.exit()
