/** Runs `shoal doctor` against healthy and faulty nodes. */
import { afterAll, assert, beforeAll, describe, it } from "vitest"
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import * as Privileges from "../../tools/Privileges.ts"
import { adminHeaders, LocalCluster, type Node, shoal } from "./LocalCluster.ts"

/** Preloads code into a node process. */
const first = (code: string) => ({ NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(code)}` })

/** Drops outgoing datagrams that match a condition. */
const losing = (condition: string): string => `
  import { Socket } from "node:dgram"
  const { send } = Socket.prototype
  Socket.prototype.send = function(...args) {
    const bytes = [args[0]].flat().reduce((sum, part) => sum + part.length, 0)
    if (${condition}) args.findLast((one) => typeof one === "function")?.(null, bytes)
    else send.apply(this, args)
  }`

/** Makes the kernel appear to report 47 MiB of available memory. */
const lowMemory = `
  import Fs from "node:fs"
  const { readFileSync } = Fs
  Fs.readFileSync = (path, ...rest) =>
    path === "/proc/meminfo" ? "MemTotal: 1048576 kB\\nMemAvailable: 48128 kB" : readFileSync(path, ...rest)
  process.getBuiltinModule("node:module").syncBuiltinESMExports()`

const small = `for word; do [ "$before" = --data-dir ] && folder=$word; before=$word; done
mkdir -p "$folder" && mount -t tmpfs -o size=20m tmpfs "$folder" && exec "$@"`
const mounts = Privileges.canMount()

const key = Buffer.alloc(32, 3).toString("base64")

/** A command prefix that starts a node with tight resource limits. */
const cramped = (name: string): readonly [string, ...Array<string>] =>
  name !== "cramped"
    ? ["env"]
    : mounts
    ? ["unshare", "--mount", "sh", "-c", `ulimit -n 400; ${small}`, "sh"]
    : ["sh", "-c", "ulimit -n 400; exec \"$@\"", "sh"]

/** That node's local token is in its own mount namespace. */
const credentialsOf = (name: string) => ({ env: name === "cramped" ? { SHOAL_KEY: key } : {} })

describe("shoal doctor", () => {
  let cluster: LocalCluster

  beforeAll(async () => {
    cluster = await LocalCluster.start(2, {
      env: { SHOAL_KEY: key },
      headers: adminHeaders(key),
      placeOf: (name) => ({ host: "127.0.0.1", command: cramped(name) })
    })
  })
  afterAll(() => cluster.stop())

  /** Returns the messages of the checks that found a problem. */
  const wrong = async ({ http, name }: Node): Promise<Readonly<Record<string, string>>> => {
    const { code, stdout } = await shoal(["doctor", "--json", "--server", http], credentialsOf(name))
    const { findings } = JSON.parse(stdout) as Schemas.Checkup
    const found = findings.filter(({ isWell }) => !isWell)
    assert.strictEqual(code, found.length > 0 ? 1 : 0)
    for (const { remedy } of found) assert.match(remedy ?? "", /\w+ .*\.$/)
    const groups = Map.groupBy(found, ({ check }) => check)
    return Object.fromEntries([...groups].map(([check, group]) => [check, group.map(({ text }) => text).join("\n")]))
  }

  const joined = async (name: string, env: Readonly<Record<string, string>> = {}): Promise<Node> => {
    const node = await cluster.add(name, { env })
    await cluster.settled(cluster.alive.length)
    return node
  }

  const gone = async (node: Node): Promise<void> => {
    assert.strictEqual((await shoal(["leave", "--server", node.http], credentialsOf(node.name))).code, 0)
    await cluster.settled(cluster.alive.filter((other) => other !== node).length)
  }

  it("reports a healthy cluster", async () => {
    const { code, stderr, stdout } = await shoal(["doctor", "--server", cluster.node("n1").http])
    assert.deepStrictEqual([code, stderr], [0, ""], stdout)
    assert.match(stdout, /^ok +members +2 nodes, n1 is master$/m)
    assert.match(stdout, /\nall checks passed on n1, n2\n$/)
    assert.notInclude(cluster.node("n2").stderr, "refused")
  })

  it("detects clock skew, low memory, a low file limit, a small disk and mixed releases", async () => {
    const node = await joined("cramped", {
      SHOAL_RELEASE: "0.1.9",
      ...first(`${lowMemory}; const { now } = Date; Date.now = () => now() + 90_000`)
    })
    const found = await wrong(node)
    assert.match(found["clock"] ?? "", /^the clock on cramped is 90\.\d s ahead of the others$/)
    assert.match(found["memory"] ?? "", /^cramped: only 47 MiB available/)
    assert.match(found["descriptors"] ?? "", /limit is only 400/)
    assert.include(found["versions"], "0.1.9 on cramped")
    if (mounts) assert.match(found["disk"] ?? "", /^cramped: only \d+ MiB free in /)
    const others = await wrong(cluster.node("n1"))
    assert.deepStrictEqual(Object.keys(others), [
      "versions",
      "clock",
      ...mounts ? ["disk"] : [],
      "descriptors",
      "memory"
    ])
    assert.strictEqual(others["descriptors"], "cramped: the open file limit is only 400")
    if (mounts) assert.match(others["disk"] ?? "", /^cramped: only \d+ MiB free in /)
    assert.match(others["clock"] ?? "", /^clocks are out of sync with n1: cramped by 90\.\d s$/)
    await gone(node)
  })

  it("detects the loss of large datagrams or all datagrams", async () => {
    const narrow = await joined("narrow", first(losing("bytes > 1000")))
    // Another node finds the fault too, although its own datagrams arrive.
    assert.match((await wrong(cluster.node("n1")))["packet size"] ?? "", /^narrow: \d+-byte datagrams to n1, n2/)
    await gone(narrow)
    const mute = await joined("mute", first(losing("true")))
    assert.include((await wrong(mute))["datagrams"], "mute: UDP datagrams to n1, n2 are not acknowledged")
    await gone(mute)
  })

  it("detects a node isolated by a mismatched key", async () => {
    const node = await cluster.add("lost", { env: { SHOAL_KEY: Buffer.alloc(32, 5).toString("base64") } })
    assert.strictEqual((await wrong(node))["members"], "lost has been unable to contact any other member since startup")
    node.kill("SIGKILL")
  })

  it("detects an unfinished key rotation, an unresponsive node and a failed node", async () => {
    const node = cluster.node("n1")
    const more = Buffer.alloc(32, 4).toString("base64")
    assert.strictEqual((await shoal(["key", "install", more, "--server", node.http, "--key", key])).code, 0)
    assert.match((await wrong(node))["key"] ?? "", /is still installed alongside/)
    const second = cluster.node("n2")
    second.kill("SIGSTOP")
    assert.match((await wrong(node))["streams"] ?? "", /n2/)
    second.kill("SIGKILL")
    let found = await wrong(node)
    while (found["members"] === undefined) found = await wrong(node)
    assert.strictEqual(found["members"], "n2 has failed")
  })
})
