/** Tests the cluster log with noisy functions, many readers and stalled readers. */
import { afterEach, assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Http from "node:http"
import { setTimeout as sleep } from "node:timers/promises"
import type * as Event from "../../../src/platform/telemetry/logs/Event.ts"
import * as Tokens from "../../tools/Tokens.ts"
import { LocalCluster, type Node, shoal, waitUntil } from "./LocalCluster.ts"

const deploy = async (node: Node, service: string, code: string): Promise<number> => {
  const body = JSON.stringify({ service, bundle: Buffer.from(code).toString("base64") })
  const headers = { "content-type": "application/json" }
  return (await node.call("/system/functions", { method: "POST", body, headers })).status
}

/** Logs the requested number of numbered lines, yielding to other calls in between. */
const loud = `let at = 0
export default async (request) => {
  const end = at + Number(new URL(request.url).searchParams.get("lines"))
  while (at < end) {
    for (let more = 0; more < 1000 && at < end; more++) console.log(at++ + " " + "x".repeat(1000))
    await new Promise((resolve) => setImmediate(resolve))
  }
  return new Response("")
}`

/** Logs ten numbered lines, one every 10 ms. */
const steady = `export default async (request) => {
  const from = Number(new URL(request.url).searchParams.get("from"))
  for (let at = from; at < from + 10; at++) {
    console.log(at)
    await new Promise((resolve) => setTimeout(resolve, 10))
  }
  return new Response("")
}`

const quiet = `export default () => {
  console.log("<script>alert(1)</script>\\u001b[2J\\u001b]0;title\\u0007")
  return new Response("")
}`

/** Follows a log. A `paused` reader never consumes its stream. */
const follow = (node: Node, query: string, options: { readonly paused?: boolean } = {}) => {
  const seen: { status: number; lines: number; lost: number; texts: Array<string> } = {
    status: 0,
    lines: 0,
    lost: 0,
    texts: []
  }
  let rest = ""
  const request = Http.get(`${node.http}/system/logs?follow=true&${query}`, {
    agent: false,
    headers: Tokens.read(node.dataDir)
  }, (response) => {
    seen.status = response.statusCode ?? 0
    response.on("error", () => {})
    if (options.paused === true) return void response.pause()
    response.setEncoding("utf8").on("data", (text: string) => {
      const lines = (rest + text).split("\n")
      rest = lines.pop() ?? ""
      for (const line of lines) {
        if (line === "") continue
        const event: Event.Event = JSON.parse(line)
        if (event.event === "lost") seen.lost += event.lines
        // Skip the node's own lines, which have fields.
        if (event.event !== "line" || event.fields !== undefined) continue
        seen.lines++
        if (event.text.length < 20) seen.texts.push(event.text)
      }
    })
  })
  request.on("error", () => {})
  return { seen, end: () => request.destroy() }
}

/** The process's memory use in MiB. */
const memoryOf = ({ process: { pid } }: Node): number =>
  Number(/^VmRSS:\s+(\d+) kB/m.exec(Fs.readFileSync(`/proc/${pid}/status`, "utf8"))?.[1] ?? 0) / 1024

describe.runIf(process.platform === "linux")("the log under load", () => {
  const ends: Array<() => unknown> = []

  afterEach(async () => {
    for (const end of ends.splice(0).reverse()) await end()
  })

  it("counts every dropped line and retains other functions' lines", async () => {
    const cluster = await LocalCluster.start(2)
    ends.push(() => cluster.stop())
    const [first, second] = cluster.alive
    if (first === undefined || second === undefined) throw new Error("a cluster of two")
    assert.deepStrictEqual([await deploy(first, "loud", loud), await deploy(first, "quiet", quiet)], [200, 200])
    assert.strictEqual(await deploy(first, "<script>", quiet), 400)
    await first.call("/function/quiet")
    await first.call("/function/loud?lines=1")
    const readers = cluster.alive.map((node) => follow(node, "function=loud"))
    ends.push(...readers.map(({ end }) => end))
    await waitUntil("both readers are there", () => readers.every(({ seen }) => seen.lines === 1))
    const before = cluster.alive.map(memoryOf)
    const total = 300_000
    assert.strictEqual((await first.call(`/function/loud?lines=${total - 1}`)).status, 200)
    for (const { seen } of readers) {
      await waitUntil(`all are shown or counted: ${JSON.stringify(seen)}`, () => seen.lines + seen.lost >= total)
      assert.strictEqual(seen.lines + seen.lost, total)
      assert.isAbove(seen.lost, 0)
    }
    cluster.alive.forEach((node, at) => assert.isBelow(memoryOf(node) - (before[at] ?? 0), 400))
    const shown = await shoal(["logs", "quiet", "--server", second.http])
    assert.match(shown.stdout, / info +<script>alert\(1\)<\/script>\?\[2J\?\]0;title\?\n$/)
  })

  it("limits the number of readers and isolates stalled ones", async () => {
    const cluster = await LocalCluster.start(1)
    ends.push(() => cluster.stop())
    const [node] = cluster.alive
    if (node === undefined) throw new Error("a cluster of one")
    await deploy(node, "loud", loud)
    await node.call("/function/loud?lines=1")
    const reader = follow(node, "function=loud")
    ends.push(reader.end)
    await waitUntil("the first reader is there", () => reader.seen.lines === 1)
    const others = Array.from({ length: 1000 }, () => follow(node, "function=loud", { paused: true }))
    ends.push(...others.map(({ end }) => end))
    await waitUntil("every other one has an answer", () => others.every(({ seen }) => seen.status !== 0))
    const statuses = Map.groupBy(others, ({ seen }) => seen.status)
    assert.deepStrictEqual([...statuses.keys()].sort((a, b) => a - b), [200, 503])
    assert.isAtMost(statuses.get(200)?.length ?? 0, 127)
    assert.strictEqual((await node.call("/function/loud?lines=20000")).status, 200)
    await waitUntil("the first reader has them all", () => reader.seen.lines + reader.seen.lost === 20_001)
    assert.isBelow(memoryOf(node), 1000)
  })

  it("delivers each line once and in order, regardless of when a reader starts", async () => {
    const cluster = await LocalCluster.start(2)
    ends.push(() => cluster.stop())
    const [first, second] = cluster.alive
    if (first === undefined || second === undefined) throw new Error("a cluster of two")
    assert.strictEqual(await deploy(first, "steady", steady), 200)
    const readers: Array<ReturnType<typeof follow>> = []
    ends.push(() => readers.forEach(({ end }) => end()))
    for (let round = 0; round < 30; round++) {
      const call = first.call(`/function/steady?from=${round * 10}`)
      await sleep(round * 3)
      const reader = follow(round % 2 === 0 ? first : second, "function=steady")
      readers.push(reader)
      assert.strictEqual(await waitUntil("the reader has a response", () => reader.seen.status || false), 200)
      assert.strictEqual((await call).status, 200)
    }
    const all = Array.from({ length: 300 }, (_, at) => String(at))
    for (const { seen } of readers) {
      await waitUntil("a reader has the last line", () => seen.texts.includes("299"))
      assert.deepStrictEqual([seen.texts, seen.lost], [all, 0])
    }
  })
})
