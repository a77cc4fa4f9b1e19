/** Opens the dashboard of a thousand functions on three nodes. Set `SHOAL_PICTURES` to a directory to save screenshots. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { expect, it } from "vitest"
import { LocalCluster } from "../e2e/LocalCluster.ts"
import { Browser, type Look, type Page } from "./Browser.ts"
import * as Visit from "./Visit.ts"

const looks: Readonly<Record<string, Look>> = {
  desktop: { width: 1440, height: 900, still: true },
  phone: { width: 390, height: 844, phone: true, still: true }
}

const save = async (page: Page, name: string): Promise<void> => {
  const folder = process.env["SHOAL_PICTURES"]
  if (folder !== undefined) Fs.writeFileSync(Path.join(folder, `${name}.png`), await page.picture(false))
}

/** The functions whose names are visible without scrolling. */
const firstScreen = `[...document.querySelectorAll(".function")]
  .filter((name) => name.getBoundingClientRect().bottom <= innerHeight).map((name) => name.firstChild.textContent)`

it("shows the failing and the slow function first, and why", async () => {
  const cluster = await LocalCluster.start(3)
  await using _ = { [Symbol.asyncDispose]: () => cluster.stop() }
  await using browser = await Browser.start()
  const node = cluster.node("n2")
  const names = Array.from({ length: 998 }, (_, at) => `api-${String(at).padStart(3, "0")}`)
  const pending = names.values()
  await Promise.all(cluster.alive.map(async (each) => {
    for (const name of pending) {
      await Visit.deploy(each, name, "export default () => new Response('ok')", { options: { group: "api" } })
    }
  }))
  const search = (ms: number) =>
    `export default () => new Promise((done) => setTimeout(() => done(new Response("found")), ${ms}))`
  await Visit.deploy(node, "web-search", search(20))
  await Visit.deploy(node, "web-payments", "export default () => { throw new Error('no database') }")

  let isCalling = true
  await using __ = {
    calling: Promise.all(["web-search", "web-payments", ...names.slice(900, 906)].map(async (name, at) => {
      for (let turn = 0; isCalling; turn++) {
        await cluster.alive[turn % 3]?.call(`/function/${name}`)
        await sleep(at < 2 ? 500 : 50 * at)
      }
    })),
    async [Symbol.asyncDispose]() {
      isCalling = false
      await this.calling
    }
  }
  await sleep(20_000)
  await Visit.deploy(node, "web-search", search(2000))
  await sleep(170_000)

  const page = await browser.page()
  await Visit.unlock(page, node)
  await page.shows(/web-search\s+slow/)
  await page.shows("calls to web-payments failed")
  await page.shows(/[1-9][\d.]*\s+errors in 5 min|errors in 5 min\s+[1-9]/)
  for (const [name, look] of Object.entries(looks)) {
    await page.look(look)
    await page.run("scrollTo(0, 0)")
    await save(page, `${name}-list`)
    expect((await page.run<Array<string>>(firstScreen)).slice(0, 2), name).toEqual(["web-payments", "web-search"])
    expect((await page.run<Array<string>>(firstScreen)).length, name).toBeGreaterThanOrEqual(look.phone ? 5 : 12)
    expect(await page.run("document.documentElement.scrollWidth <= innerWidth"), name).toBe(true)
    await page.click("web-search")
    await page.shows(
      /take 2\.\d s instead of \d+ ms, mostly in the function[^]*Calls per minute[^]*Mean latency[^]*deploy/
    )
    await page.run("document.querySelector('.open').scrollIntoView()")
    await save(page, `${name}-slow`)
    await page.click("", ".problems a")
    await page.shows(/Last error\s+[^\n]*no database[^]*Failures\s+500 GET \S+ handler-error/)
    await page.run("document.querySelector('.open').scrollIntoView()")
    await save(page, `${name}-failing`)
    await page.click("web-payments", ".open .function")
  }

  await page.shows("1 to 50 of 1000")
  await page.click("Next")
  await page.shows("51 to 100 of 1000")
  await page.fill("Find by name", "-905")
  await page.shows(/api-905\s+[1-9]\d*\s+0\s/)
  expect(page.said).toEqual([])
})
