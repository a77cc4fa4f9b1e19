/** Fills the master's disk in a four-node cluster. Requires permission to run `unshare` and `mount`. */
import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Privileges from "../../tools/Privileges.ts"
import { adminHeaders, type Answer, ended, LocalCluster, type Node, shoal, waitUntil } from "./LocalCluster.ts"

/** Runs the command with a small file system mounted on its data directory. */
const small = `for word; do [ "$before" = --data-dir ] && folder=$word; before=$word; done
mkdir -p "$folder" && mount -t tmpfs -o size=6m tmpfs "$folder" && exec "$@"`

const deploy = (node: Node, service: string): Promise<Answer> => {
  const bundle = Buffer.from(`export default () => new Response("${service}")`).toString("base64")
  return node.call("/system/functions", {
    method: "POST",
    body: JSON.stringify({ service, bundle }),
    headers: { "content-type": "application/json" }
  })
}

/** Fills a node's disk and returns a function that frees the space. */
const fill = (node: Node): () => void => {
  const file = `/proc/${node.process.pid}/root${node.dataDir}/large`
  const open = Fs.openSync(file, "w")
  try {
    while (true) Fs.writeSync(open, Buffer.alloc(4096))
  } catch (error) {
    assert.include(String(error), "ENOSPC")
  }
  Fs.closeSync(open)
  return () => Fs.rmSync(file)
}

describe.runIf(Privileges.canMount())("a master whose disk is full", () => {
  it("hands over, so that writes keep working, with a warning if they have fewer copies", async () => {
    // The first node's local token is in its own mount namespace.
    const env = { SHOAL_KEY: btoa("TEST ONLY, not a secret: key 1..") }
    const cluster = await LocalCluster.start(4, {
      env,
      headers: adminHeaders(env.SHOAL_KEY),
      placeOf: (name) => ({
        host: "127.0.0.1",
        command: name === "n1" ? ["unshare", "--mount", "sh", "-c", small, "sh"] : ["env"]
      })
    })
    try {
      const full = cluster.node(await cluster.settled(4))
      assert.strictEqual(full.name, "n1")
      const free = fill(full)
      const names = cluster.alive.map(({ name }) => `by-${name}`)
      for (const [i, node] of cluster.alive.entries()) {
        const answer = await deploy(node, names[i] ?? "")
        assert.strictEqual(answer.status, 200, answer.body)
      }
      assert.notStrictEqual(await cluster.settled(4), "n1")
      for (const node of cluster.alive) {
        for (const name of names) assert.strictEqual((await node.call(`/function/${name}`)).body, name, node.name)
      }
      assert.match(full.stderr, /handing over.*free up space for/)
      const [contact, , leaver] = cluster.alive.filter((node) => node !== full)
      leaver?.kill("SIGTERM")
      await ended(leaver ?? full)
      const server = ["--server", contact?.http ?? ""]
      const created = await shoal(["token", "create", "ci", ...server], { env })
      assert.strictEqual(created.code, 0, created.stderr)
      assert.include(created.stderr, "stored on only 2 of 3 disks")
      assert.match((await shoal(["doctor", ...server], { env })).stdout, /n1: cannot write the catalog to disk/)
      free()
      await waitUntil("it has written what it could not", async () => {
        const records = Fs.readdirSync(`/proc/${full.process.pid}/root${full.dataDir}/records`)
        return names.every((name) => records.includes(name))
      })
    } finally {
      await cluster.stop()
    }
  })
})
