/** Browses the key-value store in the dashboard. */
import { expect, it } from "vitest"
import { LocalCluster } from "../e2e/LocalCluster.ts"
import { Browser } from "./Browser.ts"
import * as Visit from "./Visit.ts"

const markup = "<img src=x onerror=alert(1)>"
const handler = `export default { async fetch(_, { KV }) {
  await KV.put("${markup}", "<b>bold</b>", { metadata: { by: "<i>ada</i>" }, expirationTtl: 3600 })
  for (let i = 10; i < 40; i++) await KV.put("user\\0" + i, "x".repeat(70000))
  return new Response()
} }`

it("shows the namespaces and holders, and keys and values as text", async () => {
  const cluster = await LocalCluster.start(2)
  await using _ = { [Symbol.asyncDispose]: () => cluster.stop() }
  await using browser = await Browser.start()
  const node = cluster.node("n2")
  await Visit.deploy(node, "shop", handler, { options: { kv: { KV: "carts" } } })
  expect((await node.call("/function/shop")).status).toBe(200)
  const page = await browser.page()
  await Visit.unlock(page, node)
  await page.shows(/n\d \(primary\), n\d \(current\)[^]*carts\s+used by shop\s+31/)
  await page.click("carts")
  await page.click(markup)
  await page.shows(/<b>bold<\/b>\s+Metadata: {"by":"<i>ada<\/i>"}/)
  expect(await page.run(`document.querySelectorAll(".kv :is(img, b, i)").length`)).toBe(0)
  await Visit.inspect(page, "keys")
  await page.click("More keys")
  await page.click(JSON.stringify("user\x0039"))
  await page.shows("shoal kv get")
})
