// Three 0.11.0 nodes upgrade to the checkout and roll back, under load. 0.11.0 must find all that the checkout stored, and run its workflows.
// It cannot show those, as the changelog says, so the nodes then upgrade again. The variant names the driver.
import assert from "node:assert/strict"
import * as Cluster from "./cluster.mjs"
import { ask, eventually, send, shoal, three, write } from "./lib.mjs"
import * as Shop from "./shop.mjs"

const { next, old } = Cluster
await Cluster.start()
await shoal(old, `upgrade apply ${next.version}`)
await Cluster.reaches(next)

// ---- The checkout deploys the project with its own bundles, and stores a secret, a function, a token, a key and a waiting execution.
await Shop.deploy(next, "next", "checkout")
for (const n of three) await Shop.serves(n, "checkout")
await shoal(next, `secret set ADDED <${write("secret", "TEST ONLY, added")}`)
await shoal(next, `deploy ${write("added.js", "export default (request, env) => Response.json(env.ADDED)")} --secret ADDED`)
const { token } = JSON.parse(await shoal(next, "token create added --project shop --json"))
await shoal(next, `kv put notes added --ttl 1000d --metadata [3] <${write("value", "abcdefg".repeat(90_000))}`)
const waiting = await Shop.flows(2, "order", { id: "added", plan: "signal", note: "" })
await Shop.reaches(2, "added", waiting, "waiting")
await Cluster.moreTransfers()

/** The snapshot without the bank and the activities' counters, which the callers change. */
const stored = async (n) => {
  const state = await Shop.snapshot(n, {})
  return { ...state, keys: state.keys.notes }
}
const before = await stored(1)
assert(before.keys.some(([key, value]) => key === "added" && value.length === 630_000), "the added key is missing")

await shoal(next, "upgrade abort")
await Cluster.reaches(old)

// ---- Every 0.11.0 node has it, and can use it.
for (const n of three) {
  assert.deepEqual(await stored(n), before)
  assert.equal(await eventually("the added function responds", () => ask(n, "/function/added")), "TEST ONLY, added")
  await ask(n, "/system/projects/shop", undefined, token)
  assert.equal((await send(n, "/system/tokens", undefined, token)).status, 403, "the token has lost its limits")
}
await Shop.flows(3, "signal", { executionId: waiting })
const result = () => Shop.flows(1, "result", { executionId: waiting })
await eventually("the added execution ends", async () => assert.equal(await result(), "charge 1 (go) "))
assert.match(await (await send(1, `/system/executions/${waiting}`)).text(), /the execution has format 2/)
await Cluster.verifyBank("checkout")
Cluster.startCallers()

// ---- After a second upgrade, nothing that ran on either release is missing.
await shoal(old, "upgrade retry")
await Cluster.reaches(next)
await Shop.reaches(1, "added", waiting, "succeeded")
await Cluster.verify(next, "checkout")
process.exit()
