// Three 0.11.0 nodes with the recorded data, which can upgrade to the checkout, and callers that keep them busy. No call is retried.
import assert from "node:assert/strict"
import { cpSync } from "node:fs"
import { resolve } from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { ask, eventually, install, packed, recorded, shoal, three, up, variant as driver, whole } from "./lib.mjs"
import * as Shop from "./shop.mjs"

const held = Shop.unpack()
export const old = install(recorded("shoal-0.11.0.tgz"), "old")
export const next = install(packed, "next")
const { places } = held
const orders = new Map()
const failures = []
let isOver = false
let callers

/** Makes transfers through node n, and starts a workflow with a timer after every fourth. */
const keepCalling = async (n) => {
  for (; !isOver; await sleep(200)) {
    const id = places.push(undefined) - 1
    try {
      places[id] = await Shop.transfer(n, id)
      if (id % 4 === 0) orders.set(`new-${id}`, await Shop.flows(n, "order", { id: `new-${id}`, plan: "nap", note: "" }))
    } catch (error) {
      failures.push(`${error.message} ${error.cause ?? ""}`)
    }
  }
}

export const moreTransfers = (wanted = places.length + 12) => eventually("the transfers continue", () => assert(places.length >= wanted))

/** Starts the nodes, and a caller at each. */
export const start = async () => {
  assert.notEqual(next.version, old.version, "the package needs a higher version")
  cpSync(packed, "releases/next.tgz")
  const policy = "--release-policy=any,prerelease,announce --release-shares=30% --release-hold=3s --release-calls=5"
  for (const n of three) up(old, n, `--releases=${resolve("releases")} --infrastructure=${driver} ${policy}`)
  await whole()
  for (const n of three) await Shop.serves(n, "recorded")

  // The running execution ends first, or the restart of its node would wait for it.
  await shoal(old, "kv put steps open 1")
  await Shop.reaches(1, "busy", held.ids.busy, "succeeded")
  startCallers()
  await moreTransfers()
}

/** Waits until every node runs a release. Fails as soon as a call fails, or the cluster gives up on that release. */
export const reaches = async ({ version }) => {
  const aborts = await eventually(`every node runs ${version}`, async () => {
    for (const n of three) {
      const { failed, problem, release, running } = await ask(n, "/system/release")
      const aborts = failed.filter((each) => each.version === version)
      if (aborts.length + failures.length > 0) return aborts
      assert(running === version && release.phase === "over", JSON.stringify({ problem, release }))
    }
    return []
  }, 300)
  assert.deepEqual({ aborts, failures }, { aborts: [], failures: [] })
  await whole()
}

/** Stops the callers. No call has failed, and no write is lost. */
export const verifyBank = async (build) => {
  await moreTransfers()
  isOver = true
  await Promise.all(callers)
  assert.deepEqual(failures, [])

  for (const n of three) await Shop.serves(n, build)
  await Shop.checkWatches(2, places)
  await Shop.checkBank(3, places)
}

export const startCallers = () => {
  isOver = false
  callers = three.map(keepCalling)
}

/** The same as `verifyBank`, and the old and the new workflows end. */
export const verify = async (release, build) => {
  await verifyBank(build)
  for (const [name, id] of orders) await Shop.reaches(2, name, id, "succeeded")
  await Shop.finishWorkflows(release, 3, held)
  console.log(`${places.length} transfers and ${orders.size} new workflows, none failed or lost`)
}
