/** Opens a Next.js app in Chromium, changes the live version, and then uses the tab that is still open. CI skips the two
 * builds that this needs; `npm run test:extended -- apps-all` runs them. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { assert, it, onTestFinished } from "vitest"
import { Browser, type Page, until } from "../browser/Browser.ts"
import { LocalCluster, type Node, shoal } from "../e2e/LocalCluster.ts"
import * as Projects from "./Projects.ts"

const host = "next.localhost"

const showChart = async (page: Page, text: string): Promise<void> => {
  await until("the chart loads", async () => {
    if ((await page.text()).includes("Show the chart")) await page.click("Show the chart")
    return (await page.text()).includes(text)
  })
  assert.isTrue(await page.run("window.isSameDocument"))
}

const keepsTabsWorking = async (): Promise<void> => {
  const cluster = await LocalCluster.start(3)
  onTestFinished(() => cluster.stop())
  const first = await Projects.build("next", cluster.folder)
  const second = Path.join(cluster.folder, "second")
  Fs.cpSync(first, second, { recursive: true, verbatimSymlinks: true, filter: (path) => !path.endsWith("/.next") })
  const chart = Path.join(second, "app/lazy/chart.jsx")
  Fs.writeFileSync(chart, Fs.readFileSync(chart, "utf8").replace("first", "second"))
  await Projects.npm(second, "run", "build")

  const goLive = async (...args: ReadonlyArray<string>): Promise<void> => {
    const { code, stderr, stdout } = await shoal([...args, "--json", "--server", cluster.node("n1").http])
    assert.strictEqual(code, 0, stdout + stderr)
    const { version } = JSON.parse(stdout)
    for (const node of cluster.alive) {
      await until(
        `${node.name} has the version`,
        async () => (await node.call("/lazy", { headers: { host } })).headers["x-shoal-version"] === version
      )
    }
  }
  await using browser = await Browser.start()
  // Each tab has its own origin, so no tab finds the chart in the browser's cache.
  const open = async (node: Node): Promise<Page> => {
    const page = await browser.page()
    await page.open(`${node.http.replace("127.0.0.1", host)}/lazy`)
    await page.run("window.isSameDocument = true")
    return page
  }

  await goLive("deploy", first, "--name", "next", "--domain", host)
  const tabs = [await open(cluster.node("n1")), await open(cluster.node("n2"))]
  await goLive("deploy", second, "--name", "next")
  for (const page of tabs) await showChart(page, "The first chart")
  const newer = await open(cluster.node("n3"))
  await goLive("rollback", "next")
  await showChart(newer, "The second chart")
}

it.runIf(process.env["SHOAL_APPS"] === "all")(
  "a Next.js tab loads a lazy component after a deploy and after a rollback",
  keepsTabsWorking
)
