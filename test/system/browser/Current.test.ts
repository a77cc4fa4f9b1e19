/** Checks that the dashboard shows current and unaltered data, and keeps its address, focus and input. */
import { afterAll, beforeAll, expect, it } from "vitest"
import { LocalCluster, shoal } from "../e2e/LocalCluster.ts"
import { Browser, type Page } from "./Browser.ts"
import * as Visit from "./Visit.ts"

const exact = `{"id":1234567890123456789,"price":10.10,"b":1,"2":2}`
const answer = (code: string): string => `export default async (request, env) => new Response(${code})`

let cluster: LocalCluster
let browser: Browser
const node = () => cluster.node("n1")

const visit = async (address: string): Promise<Page> => {
  const page = await browser.page()
  await page.open(`${node().http}/ui${address}`)
  await Visit.enter(page, await Visit.tokenOf(node()))
  await page.shows("live from n1")
  return page
}

const valueOf = (page: Page, label: string) =>
  page.run<string | undefined>(`document.querySelector('[aria-label="${label}"]')?.value`)

beforeAll(async () => {
  cluster = await LocalCluster.start(3)
  browser = await Browser.start()
  await Visit.deploy(node(), "exact", answer(`request.url.endsWith("bytes") ? Uint8Array.of(255, 0) : '${exact}'`))
  await Visit.deploy(node(), "counter", answer(`String(await env.KV.increment("visits"))`), {
    options: { kv: { KV: "stats" } }
  })
  await node().call("/function/counter")
})

afterAll(async () => {
  await browser?.[Symbol.asyncDispose]()
  await cluster?.stop()
})

it("shows a response as it was sent", async () => {
  const page = await visit("#/apps/exact")
  await page.click("Call", "form button")
  await page.shows(exact)
  await Visit.inspect(page, "call")

  await page.fill("Path and query", "/bytes")
  await page.press("Enter", 13)
  await page.shows(/\/wA=\s+The response is not UTF-8 text/)
  await page.close()
})

it("does not blame the node for a response that the function breaks", async () => {
  const stream = `new ReadableStream({ start(sink) {
    sink.enqueue(new TextEncoder().encode("part"))
    setTimeout(() => sink.error(new Error("broken")), 500)
  } })`
  await Visit.deploy(node(), "torn", answer(stream))
  const page = await visit("#/apps/torn")
  await page.click("Call", "form button")
  await page.shows(/The response was cut short[^]*part/)
  await page.close()
})

it("keeps a form's input and focus through polls and other tabs", async () => {
  const page = await visit("#/apps/exact")
  await page.shows("Versions")
  await page.run(`document.querySelector("[name=method]").focus()`)
  await page.press("ArrowDown", 40)
  await page.fill("Path and query", "/orders?page=2")
  await page.fill("Body", "two lines\nof text")

  // The function's first failure adds rows above the form.
  await Visit.deploy(node(), "exact", `export default () => { throw new Error("broken") }`)
  await node().call("/function/exact")
  await page.shows("Failures")
  await page.type("!")

  await page.click("Log", "[role=tab]")
  await page.shows("broken")
  await page.click("Call", "[role=tab]")
  await expect.poll(() => valueOf(page, "Body")).toBe("two lines\nof text!")
  expect([await valueOf(page, "Method"), await valueOf(page, "Path and query")]).toEqual(["POST", "/orders?page=2"])
  await page.close()
})

it("lists versions by date after a rollback", async () => {
  const page = await visit("#/apps/exact/versions")
  const states = () => page.run(`[...document.querySelectorAll(".versions .commands")].map((_) => _.innerText)`)
  await expect.poll(states, { timeout: 30_000 }).toEqual(["live", "Roll back"])
  await page.click("Roll back")
  await page.shows("Rolled exact back")
  expect(await states()).toEqual(["Roll back", "live"])
  await Visit.inspect(page, "versions")
  await page.click("Load", "[role=tab]")
  await page.shows("in flight")
  await Visit.inspect(page, "load")
  await page.close()
})

it("says that a function is gone, or never existed", async () => {
  const page = await visit("#/apps/exact")
  await page.shows(/running on n\d/)
  expect((await shoal(["remove", "exact", "--server", node().http])).code).toBe(0)
  await page.shows("The function exact does not exist.")
  await expect.poll(() => page.text(), { timeout: 10_000 }).not.toContain("running on")

  await page.run(`location.hash = "#/apps/nope"`)
  await page.shows("The function nope does not exist.")
  await page.run(`location.hash = "#/nowhere"`)
  await page.shows("This address does not exist.")
  await page.close()
})

it("names a dropped file that has a syntax error", async () => {
  const page = await visit("")
  await page.shows("Functions")
  await Visit.drop(page, "typo.js", "export default () => {\n  return new Response(\n}")
  await page.shows("typo does not start")
  const text = await page.run<string>(`document.querySelector(".notice.bad").innerText`)
  expect(text).toMatch(/typo\.js:3/)
  expect(text).not.toMatch(/[\da-f]{32}/)
  await page.close()
})

it("follows a key's value, and goes back and forward after a reload", async () => {
  const page = await visit("")
  await page.click("stats")
  await expect.poll(() => page.run("document.activeElement.ariaLabel")).toBe("Namespace")
  await page.click("visits")
  await page.shows(/visits\s+1\s/)
  await node().call("/function/counter")
  await page.shows(/visits\s+2\s/)

  await page.reload()
  await Visit.enter(page, await Visit.tokenOf(node()))
  await page.shows(/visits\s+2\s/)
  await page.run("history.back()")
  await page.shows(/visits\s+never/)
  await page.run("history.back()")
  await page.shows(/Functions[^]*Key-value store/)
  await page.run("history.forward()")
  await page.shows(/All namespaces[^]*visits/)
  await page.close()
})

it("does not pass its token to a function's page in the same tab", async () => {
  await Visit.deploy(node(), "nosy", answer(`"<title>nosy</title>", { headers: { "content-type": "text/html" } }`))
  const page = await visit("")
  await page.open(`${node().http}/function/nosy`)
  const seen = `JSON.stringify([history.state, name, navigation.entries().map((entry) => entry.getState())])`
  expect(await page.run(seen)).not.toContain(await Visit.tokenOf(node()))
  await page.close()
})

it("says when a panel is not current, because the node has frozen", async () => {
  const page = await visit("#/?namespace=stats&key=visits")
  await page.shows(/visits\s+2\s/)
  node().kill("SIGSTOP")
  try {
    await page.shows(/Disconnected\.[^]*Showing the last known state, from [\d:]+/)
  } finally {
    node().kill("SIGCONT")
  }
  await page.shows("live from n1")
  await page.close()
})

it("puts missing copies of the store first", async () => {
  await cluster.settled(3)
  const page = await visit("")
  await page.shows(/on n\d \(\w+\), n\d \(\w+\), n\d \(\w+\)/)
  await page.shows("all healthy")
  for (const name of ["n2", "n3"]) cluster.node(name).kill("SIGKILL")
  await page.shows("n2 and n3 have failed.")

  const textOf = (selector: string) => page.run<string | undefined>(`document.querySelector("${selector}")?.innerText`)
  await expect.poll(() => textOf(".problems li"), { timeout: 60_000 }).toMatch(/^kv: /)
  await expect.poll(() => textOf(".kv"), { timeout: 60_000 }).toContain("2 of 3 copies are missing")
  expect(await textOf(".kv .alarm")).toBeDefined()
  await Visit.inspect(page, "store-down")
})
