// The checkout opens the directories of three nodes that lost power after an upgrade from 0.9.0 to 0.10.0, before it was finalized.
// The `processes` driver has moved each node to DIR/next, and DIR still has the data from before the upgrade.
import assert from "node:assert/strict"
import { existsSync, globSync, mkdirSync } from "node:fs"
import {
  ask, atAll, attempt, call, changes, deploy, emptyMedia, noComplaints, none, problems, read, recorded, untar, until, up, useKey, version, whole, write
} from "../lib.mjs"
import * as Apps from "./apps.mjs"

// The directories name each other by absolute paths.
emptyMedia()
process.chdir("/media")
untar(recorded("unfinalized.tar.gz"), ".")
const held = JSON.parse(read("data/held.json"))
mkdirSync("releases")
useKey(1)

// Neither release may start again. In place of each, a script leaves a trace.
for (const file of globSync("data/*/served.json")) {
  const { entry, fallback } = JSON.parse(read(file))
  for (const path of [entry, fallback.entry]) write(path, `process.getBuiltinModule("node:fs").writeFileSync("/media/started", ""), process.exit(1)`)
}

const open = async () => {
  const nodes = await atAll((n) => up(n, "--releases=/media/releases", "--infrastructure=processes"))
  assert((await whole()).epoch > held.epoch, "the epoch does not continue")
  await atAll(async (n) => {
    assert.equal((await ask(n, "GET /system/release")).running, version)
    none(`changed on node ${n}`, changes(held.known, await Apps.known(n)))
  })
  // Each function responds with a secret and a key that were stored before or after the upgrade, as the function was.
  await Apps.hasCopies(1, 3)
  for (const name of ["before", "after"]) {
    assert.deepEqual(JSON.parse(await until(`${name} responds`, () => call(2, name))), [`TEST ONLY, ${name}`, `written ${name}`])
  }
  return nodes
}

// Open twice, because the first start may convert the directories.
await Promise.all((await open()).map(({ end }) => end("SIGTERM")))
await open()

// ---- The stored upgrade is closed: it cannot be rolled back, and does not hold up a deploy.
const { code, err, out } = await attempt("upgrade abort")
assert.equal(code, 1, `the cluster accepts a rollback to 0.9.0: ${out}${err}`)
await deploy(3, "later", `export default () => new Response("later")`)
assert.equal(await call(3, "later"), "later")
assert(!existsSync("started"), "a node has started an old release")
noComplaints(problems)
process.exit()
