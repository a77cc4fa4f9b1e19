/** Tests the dashboard's upgrade view and controls. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { afterAll, assert, beforeAll, it } from "vitest"
import * as MemoryUpgrades from "../../platform/admin/MemoryUpgrades.ts"
import { Browser, type Page } from "./Browser.ts"
import * as ReleasingNode from "./ReleasingNode.ts"
import * as Visit from "./Visit.ts"

let browser: Browser
beforeAll(async () => {
  browser = await Browser.start()
})
afterAll(() => browser[Symbol.asyncDispose]())

/** Saves a screenshot in the directory named by `SHOAL_PICTURES`. */
const save = async (page: Page, name: string) => {
  const folder = process.env["SHOAL_PICTURES"]
  if (folder !== undefined) Fs.writeFileSync(Path.join(folder, `${name}.png`), await page.picture())
}

const launch = { id: "0".repeat(16), replaces: "n4", name: "n4.b", version: "1.3.0", at: MemoryUpgrades.start }

it("shows an upgrade's nodes, traffic share and steps, and accepts operator commands", async () => {
  using node = await ReleasingNode.start()
  const page = await browser.page()
  await page.look({ width: 1040, height: 900 })
  await page.open(`${node.url}/ui`)
  await Visit.enter(page, "abc")
  await page.shows("Shoal 1.3.0 is available.")
  await save(page, "found")
  await page.click("Apply")
  await Visit.answer(page, "Apply")
  await page.shows("Shoal 1.2.0 → 1.3.0")
  await page.shows(/upgrading from 1\.2\.0 to 1\.3\.0/)
  node.change(() => ({ launches: [{ ...launch, state: "asked" }] }))
  await page.shows("n4.b")
  node.joins("n4.b", "1.3.0")
  node.change(({ steps }) => ({
    launches: [
      { ...launch, state: "ready" },
      { ...launch, name: "n5.b", replaces: "n5", state: "failed", detail: "<b>no</b> space" }
    ],
    steps: [...steps, { at: MemoryUpgrades.start + 70_000, text: "n4.b is ready and gets 10% of calls" }]
  }))
  await page.shows(
    /1\.3\.0 receives 10% of calls\.[^]*1\.3\.0: 0 of 30 calls failed, 1\.2\.0: 9 of 900 calls failed/
  )
  await page.shows(/1\.2\.0 5 nodes[^]*1\.3\.0 one node/)
  await page.shows("n5.b could not replace n5: <b>no</b> space")
  await save(page, "canary")
  await page.look({ width: 390, height: 844, phone: true })
  await save(page, "canary-phone")
  assert.isAtMost(await page.run<number>("document.documentElement.scrollWidth"), 390)
  await page.look({ width: 1040, height: 900, dark: true })
  await save(page, "canary-dark")
  await page.click("Roll back")
  await page.shows("This rolls back to 1.2.0.")
  await Visit.answer(page, "Roll back")
  await page.shows("Rolling back from 1.3.0 to 1.2.0, because an operator requested it.")
  await page.close()
})
