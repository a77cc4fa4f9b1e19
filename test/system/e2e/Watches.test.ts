/** Watches on real nodes. The tests run in order. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { read, root } from "../../../src/build/docs/Repository.ts"
import { ended, type Node } from "./LocalCluster.ts"
import * as Site from "./Site.ts"

const chat = Object.fromEntries(
  ["function.json", "feed.js", "index.js", "page.js"].map((name) => [name, read(`examples/chat/${name}`)])
)

let site: Site.Site
beforeAll(async () => void (site = await Site.start(2, { args: ["--isolation=required"] })))
afterAll(() => site?.cluster.stop())

const post = (name: string, body: string) => site.cluster.node("n2").call(`/function/${name}`, { method: "POST", body })

const countWatches = async (): Promise<number> => {
  const pages = await Promise.all(site.cluster.alive.map((node) => node.call("/metrics")))
  return pages.reduce((sum, { body }) => sum + Number(/^shoal_kv_watches (\d+)/m.exec(body)?.[1] ?? 0), 0)
}

/** `end` rejects if the stream is cut off. */
const subscribe = async (node: Node, name: string, headers = {}) => {
  const leave = new AbortController()
  const response = await fetch(`${node.http}/function/${name}/events`, { headers, signal: leave.signal })
  let text = ""
  const end = (response.body ?? expect.unreachable()).pipeTo(
    new WritableStream({ write: (chunk) => void (text += Buffer.from(chunk)) })
  )
  return {
    end,
    leave,
    runsOn: response.headers.get("x-shoal-node"),
    messages: () => Array.from(text.matchAll(/^data: "(.*)"$/gm), ([, message]) => message)
  }
}

it.each([["chat"], ["grouped", "--group=site"]])(
  "ends the watches of %s with their visitors",
  async (name, ...flags) => {
    await site.deploy(name, chat, ...flags)
    await expect.poll(async () => (await post(name, "first")).status).toBe(200)
    const viewers = await Promise.all(site.cluster.alive.map((node) => subscribe(node, name)))
    await post(name, "second")
    for (const { messages } of viewers) await expect.poll(messages).toEqual(["first", "second"])
    await expect.poll(countWatches).toBeGreaterThan(0)

    for (const { leave } of viewers) leave.abort()
    await Promise.allSettled(viewers.map(({ end }) => end))
    await expect.poll(countWatches).toBe(0)
  }
)

it("ends a stream cleanly for a deploy, which would otherwise leave it open for an hour", async () => {
  const version = (count: number) => ({ ...chat, "page.js": `export const page = "${count}"` })
  await site.deploy("chat", version(1), "--connection-drain=1h")
  await site.expectEverywhere("chat", "/", "1")
  const viewers = await Promise.all(site.cluster.alive.map((node) => subscribe(node, "chat", { "last-event-id": "1" })))
  for (const { messages } of viewers) await expect.poll(messages).toEqual(["second"])

  await site.deploy("chat", version(2), "--connection-drain=1h")
  await Promise.all(viewers.map(({ end }) => end))
})

it("ends the streams of a canary when its rollout is aborted", async () => {
  await site.deploy("chat", chat, "--connection-drain=1h", "--share=50%", "--by-hand")
  const viewer = await subscribe(site.cluster.node("n2"), "chat:rollout")
  await expect.poll(viewer.messages).toHaveLength(2)
  await site.run("rollout", "chat", "abort")
  await viewer.end
})

it("ends a stream cleanly when its function is stopped, and serves new ones once it is started", async () => {
  await site.deploy("paused", chat)
  await expect.poll(async () => (await post("paused", "first")).status).toBe(200)
  const viewers = await Promise.all(site.cluster.alive.map((node) => subscribe(node, "paused")))
  for (const { messages } of viewers) await expect.poll(messages).toEqual(["first"])

  await Promise.all([site.run("stop", "paused"), ...viewers.map(({ end }) => end)])

  await site.run("start", "paused")
  const viewer = await subscribe(site.cluster.node("n2"), "paused")
  await expect.poll(viewer.messages).toEqual(["first"])
  await post("paused", "second")
  await expect.poll(viewer.messages).toEqual(["first", "second"])
  viewer.leave.abort()
  await Promise.allSettled([viewer.end])
})

it("keeps the watch that a project's function begins before it goes live", async () => {
  const deploy = (version: number) =>
    site.run(
      "deploy",
      site.write("shop", {
        "shoal.json": JSON.stringify({ name: "shop", functions: ["cache"] }),
        "cache/function.json": JSON.stringify({ kv: ["DATA"] }),
        "cache/index.js": `import { Kv } from ${JSON.stringify(Path.join(root, "src/sdk/kv/index.ts"))}
        const kv = Kv.open("DATA")
        let latest
        void (async () => { for await (latest of kv.watch("key")); })()
        export default async (request) => {
          if (request.method === "POST") await kv.put("key", await request.text())
          return new Response("${version} " + latest)
        }`
      })
    )
  const expectFresh = async (version: number, value: string) => {
    await expect.poll(async () => (await post("cache", value)).body).toBe(`${version} ${value}`)
    await expect.poll(async () => (await post("cache", `${value}!`)).body).toBe(`${version} ${value}!`)
  }
  await deploy(1)
  await expectFresh(1, "a")
  await deploy(2)
  await expectFresh(2, "b")
})

it("gives a command transactions and watches through shoal/kv", async () => {
  const command = `import { Kv } from "shoal/kv"
    const kv = Kv.open("DATA")
    for await (const value of kv.watch("key")) {
      if (value === "1") break
      await kv.transaction((tx) => tx.increment("key"))
    }
    console.log("watched")`
  const folder = site.write("tool", {
    "package.json": JSON.stringify({ type: "module", scripts: { start: "node server.js" } }),
    "function.json": JSON.stringify({ kv: ["DATA"] }),
    "server.js":
      `import { createServer } from "node:http"; createServer((_, out) => out.end()).listen(process.env.PORT)`,
    "source.js": command
  })
  const { build } = await import("rolldown")
  const alias = { "shoal/kv": Path.join(root, "src/sdk/kv/index.ts") }
  await build({
    input: `${folder}/source.js`,
    platform: "node",
    resolve: { alias },
    output: { file: `${folder}/command.js` }
  })
  Fs.rmSync(`${folder}/source.js`)
  await site.run("deploy", folder, "--runtime=process")
  expect(await site.run("run", "tool", "--", "node", "command.js")).toBe("watched")
})

it("delays neither the stop of a node that forwards its stream, nor that of its own", async () => {
  await site.deploy("chat", chat, "--single-instance", "--connection-drain=1h")
  for (const name of ["n2", "n1"]) {
    const node = site.cluster.node(name)
    await expect.poll(async () => (await node.call("/function/chat")).body).toContain("EventSource")
    const viewer = await subscribe(node, "chat")
    await expect.poll(viewer.messages).toHaveLength(2)
    expect(viewer.runsOn).toBe("n1")
    node.kill("SIGTERM")
    await Promise.allSettled([viewer.end, ended(node)])
  }
})
