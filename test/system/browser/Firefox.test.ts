/** Takes the dashboard's main path in Firefox. */
import { expect, it } from "vitest"
import { LocalCluster } from "../e2e/LocalCluster.ts"
import { Firefox } from "./Firefox.ts"
import * as Visit from "./Visit.ts"

it("signs in, deploys, calls, follows a dead job to its logs, and goes back after a reload", async () => {
  const cluster = await LocalCluster.start(1)
  await using _ = { [Symbol.asyncDispose]: () => cluster.stop() }
  await using page = await Firefox.start()
  const node = cluster.node("n1")
  await Visit.unlock(page, node)

  await page.click("Deploy hello")
  await page.click("Open it")
  await page.fill("Path and query", "/?name=Ada")
  await page.press("Enter")
  await page.shows("Hello, Ada!")

  await Visit.deploy(node, "charge", `export default () => { throw new Error("card was declined") }`, {
    options: { schedules: [{ cron: "@yearly" }], jobs: { attempts: 1 } }
  })
  await page.click("Run now")
  await Visit.answer(page, "Run now")
  await page.click("Error: card was declined", ".queues a")
  await page.shows(/Logs of charge[^]*card was declined/)

  await page.reload()
  await page.shows(/Logs of charge[^]*card was declined/)
  await page.run("history.back()")
  await page.shows(/hello[^]*Runtime\s+handler/)
  expect(page.said).toEqual([])
})
