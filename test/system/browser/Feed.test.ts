/** The pages of `examples/chat` get each message once and in order, on any node. */
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { expect, it } from "vitest"
import { read } from "../../../src/build/docs/Repository.ts"
import type { Status } from "../../../src/platform/api/KvSchemas.ts"
import { ended, type Node, restartHost, waitUntil } from "../e2e/LocalCluster.ts"
import * as Site from "../e2e/Site.ts"
import { Browser } from "./Browser.ts"

const chat = Object.fromEntries(
  ["function.json", "feed.js", "index.js", "page.js"].map((name) => [name, read(Path.join("examples/chat", name))])
)

it("stays live through a deploy, a rolling restart and a killed primary", async () => {
  const site = await Site.start(3, { host: restartHost, realFailover: true, args: ["--isolation=required"] })
  const { cluster } = site
  await using _ = { [Symbol.asyncDispose]: () => cluster.stop() }
  await using browser = await Browser.start([`--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE ${restartHost}`])
  await site.deploy("chat", chat)
  const find = (name: string) => cluster.alive.find((node) => node.name === name) ?? expect.unreachable()
  const restart = ({ gossip, http, name }: Node) => cluster.add(name, { bind: gossip, http: new URL(http).host })
  const findPrimary = () =>
    waitUntil("three copies", async () => {
      const { holders } = await find("n3").json<Status>("/system/kv")
      const isComplete = holders.filter(({ state }) => state === "current").length === 2
      return isComplete && holders.find(({ state }) => state === "primary")?.node
    })

  // A message whose response is lost may or may not have been appended, so the store's own list is the reference.
  const acknowledged: Array<string> = []
  let isSending = true
  const sending = (async () => {
    for (let count = 0; isSending; count++) {
      const node = cluster.alive[count % cluster.alive.length]
      const sent = await node?.call("/function/chat", { method: "POST", body: `m${count}` }).catch(() => undefined)
      if (sent?.status === 200) acknowledged.push(`m${count}`)
      await sleep(50)
    }
  })()
  const pages = await Promise.all(["n1", "n2"].map(async (name) => {
    const page = await browser.page()
    await waitUntil("the deploy arrives", async () => (await find(name).call("/function/chat")).status === 200)
    await page.open(`${find(name).http}/function/chat`)
    return page
  }))
  const listShown = () =>
    Promise.all(
      pages.map((page) => page.run<Array<string>>(`[...document.querySelectorAll("li")].map((_) => _.textContent)`))
    )
  const expectLive = async () => {
    const count = acknowledged.length
    const message = await waitUntil("another message", () => acknowledged[count + 5])
    await waitUntil("both pages show it", async () => (await listShown()).every((shown) => shown.includes(message)))
  }

  await expectLive()
  await site.deploy("chat", { ...chat, "page.js": `${chat["page.js"]} + "<!-- 2 -->"` })
  await expectLive()
  for (const node of cluster.alive) {
    await findPrimary()
    node.kill("SIGTERM")
    await ended(node)
    await restart(node)
    await expectLive()
  }
  const primary = find(await findPrimary())
  primary.kill("SIGKILL")
  await sleep(5000)
  await restart(primary)
  await expectLive()

  isSending = false
  await sending
  const last = JSON.parse(
    await site.attempt(["kv", "get", "chat/CHAT", "last", "--server", find("n1").http]).then((_) => _.stdout)
  )
  await expect.poll(async () => (await listShown()).map(({ length }) => length)).toEqual([last.id, last.id])
  const [first = [], second] = await listShown()
  expect(second).toEqual(first)
  expect(first).toEqual([...new Set(first)].sort((a, b) => Number(a.slice(1)) - Number(b.slice(1))))
  expect(first).toEqual(expect.arrayContaining(acknowledged))
})

it("resumes after its last message each time the function is stopped and started", async () => {
  const site = await Site.start(1)
  await using _ = { [Symbol.asyncDispose]: () => site.cluster.stop() }
  await using browser = await Browser.start()
  await site.deploy("chat", chat)
  const node = site.cluster.node("n1")
  const page = await browser.page()
  await page.open(`${node.http}/function/chat`)

  const sent: Array<string> = []
  const expectDelivered = async (body: string) => {
    expect((await node.call("/function/chat", { method: "POST", body })).status).toBe(200)
    sent.push(body)
    await page.shows(body)
    expect(await page.texts("li")).toEqual(sent)
  }

  await expectDelivered("first")
  for (const text of ["second", "third"]) {
    await node.json("/system/functions/chat/stop", {})
    await page.gets(503, "/events")
    await node.json("/system/functions/chat/start", {})
    await expectDelivered(text)
  }

  // After a restart, the browser reconnects by itself, and its header is newer than the ID in its URL.
  await site.run("restart", "chat")
  await expectDelivered("fourth")
})
