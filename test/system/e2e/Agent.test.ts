import { assert, describe, it } from "@effect/vitest"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { afterAll, beforeAll } from "vitest"
import * as Spawned from "../../cli/fixtures/Spawned.ts"
import { waitUntil } from "../../tools/Waiting.ts"

const directory = Fs.mkdtempSync(join(tmpdir(), "shoal-events-"))
const log = join(directory, "log")
const key = randomBytes(32).toString("base64")
const running: Array<Spawned.Running> = []
const servers = { agent: "", node: "" }
let token = ""

const shoal = (args: ReadonlyArray<string>, env: Record<string, string>) =>
  Spawned.start(args, { entry: Spawned.realEntry, env })

const start = async (command: string, name: keyof typeof servers, args: ReadonlyArray<string>): Promise<string> => {
  const common = [
    "--name",
    name,
    "--bind",
    "127.0.0.1:0",
    "--http",
    "127.0.0.1:0",
    "--admin-auth",
    "required",
    "--json"
  ]
  const member = shoal([command, ...common, ...args], { SHOAL_KEY: key, TMPDIR: directory })
  running.push(member)
  const { gossip, http } = JSON.parse((await member.until(/^\{.*"ready".*\}$/m))[0])
  servers[name] = `http://${http}`
  return gossip
}

const request = (at: keyof typeof servers, path: string, body?: unknown, method = "POST") =>
  fetch(`${servers[at]}/system/${path}`, {
    headers: { authorization: `Bearer ${token}` },
    ...(body === undefined ? {} : { method, body: JSON.stringify(body) })
  })

const call = async (...args: Parameters<typeof request>) => JSON.parse(await (await request(...args)).text())

beforeAll(async () => {
  const script = `echo "$SERF_EVENT $SERF_USER_EVENT$SERF_QUERY_NAME $(cat)" | tee -a ${log}`
  const handlers = ["query:echo=cat; echo noise >&2", "query:big=seq 9999", "query:hang=sleep 2", "query:fail=exit 3"]
  const [gossip, , printed] = await Promise.all([
    start("up", "node", ["--data-dir", join(directory, "node"), ...handlers.flatMap((one) => ["--on", one])]),
    start("agent", "agent", ["--event-handler", script]),
    shoal(["key", "token"], { SHOAL_KEY: key }).ended
  ])
  token = printed.stdout.trim()
  await call("agent", "join", { addresses: [gossip] })
  for (const at of ["agent", "node"] as const) {
    await waitUntil("the join", async () => (await call(at, "members")).length === 2)
  }
})

afterAll(async () => {
  for (const { child } of running) child.kill("SIGTERM")
  await Promise.all(running.map(({ ended }) => ended))
  Fs.rmSync(directory, { recursive: true, force: true })
})

describe("an agent and a node", () => {
  it("need a token, which the CLI finds, and ignore SHOAL_TAG in queries", async () => {
    assert.strictEqual((await fetch(`${servers.agent}/system/members`)).status, 403)
    const { code, stdout } = await shoal(["query", "echo", "$(hi)"], { SHOAL_SERVER: servers.agent, SHOAL_TAG: "a=b" })
      .ended
    assert.deepStrictEqual([code, stdout], [0, "agent: query echo $(hi)\nnode: $(hi)\n"])
  })

  it("deliver events to streams and Serf scripts", async () => {
    const reader = (await request("agent", "events")).body?.getReader()
    await call("node", "keys") // internal messages stay out of the stream
    await call("node", "events", { name: "deploy", payload: "v2" })
    const line = new TextDecoder().decode((await reader?.read())?.value)
    assert.deepStrictEqual(JSON.parse(line), { name: "deploy", origin: "node", payload: "v2" })
    await reader?.cancel()
    await waitUntil("the handler", () => Fs.readFileSync(log, "utf8").includes("user deploy v2\n"))
  })

  it("change tags and filter members by them", async () => {
    for (const [at, other] of [["agent", "node"], ["node", "agent"]] as const) {
      await call(at, "tags", { set: { is: at, old: "1" } })
      assert.deepStrictEqual(await call(at, "tags", { delete: ["old"] }), { tags: { is: at } })
      await waitUntil("the tag", async () => (await call(other, `members?tag=is=${at}`))[0]?.id === at)
    }
  })

  it("explain bad requests and failed handlers", async () => {
    for (
      const [path, body, reason] of [
        ["events", { name: "a", payload: randomBytes(2000).toString("hex") }, "too-large"],
        ["queries", { name: "shoal/keys" }, "bad-request"],
        ["queries", { name: "echo", tags: { no: "one" } }, "no-match"],
        ["tags", { set: { a: "x".repeat(300) } }, "too-large"],
        ["functions", undefined, "not-a-node"]
      ] as const
    ) assert.strictEqual((await call("agent", path, body)).reason, reason)
    for (
      const [name, reason] of Object.entries({ big: "too-large", fail: "failed", hang: "timeout", none: "no-handler" })
    ) {
      const { missing } = await call("agent", "queries", {
        name,
        members: ["node"],
        timeoutMs: name === "hang" ? 1500 : 20_000
      })
      assert.deepInclude(missing[0], { member: "node", reason })
    }
  })

  it("rotate keys from either side, which revokes the old token", async () => {
    const next = randomBytes(32).toString("base64")
    const done = [{ node: "agent", problem: null }, { node: "node", problem: null }]
    assert.sameDeepMembers(await call("node", "keys", { key: next }), done)
    const [{ keys: [old, installed] }] = await call("agent", "keys")
    assert.sameDeepMembers(await call("agent", "keys/use", { id: installed.id }), done)
    assert.sameDeepMembers(await call("agent", "keys", { id: old.id }, "DELETE"), done)
    assert.strictEqual((await request("agent", "members")).status, 403)
    assert.notInclude(Fs.readFileSync(log, "utf8"), next)
    assert.strictEqual((await shoal(["leave"], { SHOAL_SERVER: servers.agent, SHOAL_KEY: next }).ended).code, 0)
    assert.strictEqual((await running[1]?.ended)?.code, 0)
  })
})
