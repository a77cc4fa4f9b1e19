// The checkout opens the data directories of three 0.1.0 nodes after a power failure.
import assert from "node:assert/strict"
import { ask, atAll, call, noComplaints, read, recorded, shoal, start, untar, url, whole, write } from "../lib.mjs"

untar(recorded("data.tar.gz"), ".")
const held = (name) => JSON.parse(read(`data/${name}.json`))
// The nodes get no key, so they depend on their stored keyring. Their saved members have expired, so two of them get a seed.
await atAll((n) => start(n, `--bind=127.0.0.1:794${n}`, "--profile=local", "--label=data", ...n === 1 ? [] : ["--join=127.0.0.1:7941"]))
assert((await whole()).epoch > held("status").reign.epoch, "the epoch does not continue")

const ring = (nodes) => new Set(nodes.flatMap(({ keys }) => keys.map(({ bits, id, primary }) => `${id} ${bits} ${primary}`)))
assert.deepEqual(ring(await ask(1, "GET /system/keys")), ring(held("keys")))

// ---- Every version has its settings, and responds through every node.
const fields = ({ aliases, history, name, version, versions }) =>
  [name, version, aliases, history, versions.map(({ bundle, createdAt, env, limits, size, version }) => [version, bundle, size, createdAt, limits, env])]
for (const n of [1, 2, 3]) {
  for (const name of ["greet", "count"]) assert.deepEqual(fields(await ask(n, `GET /system/functions/${name}`)), fields(held(name)))
  const responses = (name) => Promise.all(held(name).versions.map(({ version }) => call(n, `${name}@${version}`)))
  const greetings = (await responses("greet")).map((text) => JSON.parse(text)).map(({ version, who }) => `${version} ${who}`)
  assert.deepEqual(greetings.sort(), ["one one", "three three", "two two"])
  assert.deepEqual((await responses("count")).map((text) => text.slice(0, 7)).sort(), ["count 1", "count 2"])
}
assert.equal((await fetch(`${url(3)}/function/gone`)).status, 404, "a removed function is back")

await shoal(`deploy ${write("later.ts", `export default () => new Response("new")`)} --server ${url(2)}`)
assert.equal(await call(3, "later"), "new")
noComplaints()
process.exit()
