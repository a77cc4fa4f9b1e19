/** Tests the cluster log as nodes stop and restart. */
import { afterEach, assert, describe, it } from "@effect/vitest"
import { spawn } from "node:child_process"
import * as Http from "node:http"
import type * as Event from "../../../src/platform/telemetry/logs/Event.ts"
import { bundled } from "../../tools/Command.ts"
import * as Tokens from "../../tools/Tokens.ts"
import { ended, LocalCluster, type Node, shoal, waitUntil } from "./LocalCluster.ts"

const code = `export default (request) => {
  console.log("said " + new URL(request.url).pathname)
  return new Response("")
}`

const deploy = async (node: Node): Promise<void> => {
  const body = JSON.stringify({ service: "hello", bundle: Buffer.from(code).toString("base64") })
  const headers = { "content-type": "application/json" }
  assert.strictEqual((await node.call("/system/functions", { method: "POST", body, headers })).status, 200)
}

/** Collects log events until the stream ends. */
const follow = (node: Node): { readonly events: ReadonlyArray<Event.Event>; readonly end: () => void } => {
  const events: Array<Event.Event> = []
  let rest = ""
  const request = Http.get(`${node.http}/system/logs?function=hello&follow=true`, {
    headers: Tokens.read(node.dataDir)
  }, (response) => {
    response.setEncoding("utf8").on("data", (text: string) => {
      const lines = (rest + text).split("\n")
      rest = lines.pop() ?? ""
      for (const line of lines) if (line !== "") events.push(JSON.parse(line))
    })
    response.on("error", () => {})
  })
  return { events, end: () => request.destroy() }
}

const said = (events: ReadonlyArray<Event.Event>): ReadonlyArray<string> =>
  events.flatMap((event) => event.event === "line" && event.text.startsWith("said") ? [event.text] : [])

const lines = async (node: Node, ...flags: ReadonlyArray<string>): Promise<ReadonlyArray<string>> => {
  const run = await shoal(["logs", "hello", "--json", "--server", node.http, ...flags])
  assert.strictEqual(run.code, 0, run.stderr)
  return said(run.stdout.split("\n").filter((line) => line !== "").map((line) => JSON.parse(line)))
}

describe("the cluster log", () => {
  let cluster: LocalCluster | undefined

  afterEach(async () => {
    await cluster?.stop()
  })

  it("includes lines from live, killed and restarted nodes", async () => {
    const running = cluster = await LocalCluster.start(3)
    const [any] = running.alive
    if (any === undefined) throw new Error("a cluster of three")
    await deploy(any)
    const { headers } = await any.call("/function/hello/one", { headers: { "x-call-id": "first-call" } })
    const second = running.node(String(headers["x-shoal-node"]))
    const [first, third] = running.alive.filter((node) => node !== second)
    if (first === undefined || third === undefined) throw new Error("two others")
    const following = follow(third)
    await waitUntil("the line is there", () => Promise.resolve(said(following.events).length === 1))
    await second.call("/function/hello/two")
    await waitUntil("the next line, too", () => Promise.resolve(said(following.events).length === 2))
    assert.deepStrictEqual(await lines(first, "--call", "first-call"), ["said /one"])
    assert.deepStrictEqual(await lines(first, "--tail", "1"), ["said /two"])
    // Lines are replicated every second.
    await waitUntil("another node has a copy", async () => {
      second.kill("SIGSTOP")
      const copied = await lines(first)
      second.kill("SIGCONT")
      return copied.length === 2
    })
    second.kill("SIGKILL")
    await ended(second)
    await waitUntil(
      "its reader hears of it",
      () => Promise.resolve(following.events.some(({ event, node }) => event === "node" && node === second.name))
    )
    await waitUntil("another one serves", async () => (await third.call("/function/hello/three")).status === 200)
    await waitUntil("that one's line follows", () => Promise.resolve(said(following.events).includes("said /three")))
    assert.deepStrictEqual((await lines(first)).slice(0, 2), ["said /one", "said /two"])
    await waitUntil("who reads it later hears of it, too", async () => {
      const { stdout } = await shoal(["logs", "hello", "--server", first.http])
      return stdout.endsWith(`${second.name} has stopped; its last log lines may be missing\n`)
    })
    following.end()
    for (const node of [third, first]) {
      node.kill("SIGTERM")
      await ended(node)
    }
    const again = await running.again(first)
    assert.includeMembers([...await lines(again)], ["said /one", "said /two", "said /three"])
  })

  it("resumes through another node without duplicates when the serving node dies", async () => {
    const running = cluster = await LocalCluster.start(3)
    const [any] = running.alive
    if (any === undefined) throw new Error("a cluster of three")
    await deploy(any)
    const { headers } = await any.call("/function/hello/one")
    const warm = String(headers["x-shoal-node"])
    const [shown, other] = running.alive.filter(({ name }) => name !== warm)
    if (shown === undefined || other === undefined) throw new Error("two others")
    const command = [await bundled(), "logs", "hello", "-f", "--json", "--server", shown.http]
    const reader = spawn(process.execPath, command, { stdio: ["ignore", "pipe", "pipe"] })
    let stdout = ""
    let stderr = ""
    reader.stdout.setEncoding("utf8").on("data", (text: string) => (stdout += text))
    reader.stderr.setEncoding("utf8").on("data", (text: string) => (stderr += text))
    const read = () => said(stdout.split("\n").slice(0, -1).map((line) => JSON.parse(line)))
    try {
      await waitUntil("the first line", () => read().length === 1)
      shown.kill("SIGKILL")
      await waitUntil("it moves", () => stderr.includes("the node closed the log stream"))
      await other.call("/function/hello/two")
      await waitUntil("the next line", () => read().includes("said /two"))
      assert.deepStrictEqual(read(), ["said /one", "said /two"])
    } finally {
      const exited = new Promise((resolve) => reader.once("exit", resolve))
      reader.kill("SIGINT")
      assert.strictEqual(await exited, 0, "Ctrl-C is the usual end")
    }
  })

  it("lists the requests that each node received, without printing control characters", async () => {
    const running = cluster = await LocalCluster.start(2, { args: ["--request-log=all"] })
    const [first, second] = [running.node("n1"), running.node("n2")]
    await deploy(first)
    await first.call("/function/hello/fine?token=secret")
    await second.call("/function/missing/%1b[2J", { headers: { host: "a\u009bb\tc" } })
    const read = async (...flags: ReadonlyArray<string>) =>
      (await shoal(["logs", ...flags, "--server", first.http])).stdout.trim().split("\n")
    const all = await waitUntil("both requests", () => read("--requests").then((all) => all.length > 1 && all))
    assert.match(all[0] ?? "", /n1 hello info +127.0.0.1 GET 127.0.0.1:\d+\/function\/hello\/fine 200 0B [\d.]+ms$/)
    assert.match(all[1] ?? "", /n2 - warn +127.0.0.1 GET \P{Cc}+\/function\/missing\/%1b\[2J 404 \d+B .* not-found$/u)
    assert.deepStrictEqual(await read("--status", "4xx"), [all[1]])
    assert.notMatch((await read()).join("\n"), / 404 /)
  })
})
