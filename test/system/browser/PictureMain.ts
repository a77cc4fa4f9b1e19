/** Takes the manual's dashboard screenshot: `node test/system/browser/PictureMain.ts`. Pass a directory to capture every UI
 * state there instead. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { LocalCluster, request, shoal } from "../e2e/LocalCluster.ts"
import { Browser, type Look, type Page } from "./Browser.ts"
import * as Png from "./Png.ts"
import * as Visit from "./Visit.ts"

const root = Path.resolve(import.meta.dirname, "../../..")
const folder = process.argv[2]
const desktop: Look = { width: 1280, height: 850, still: true }

const examples = ["api", "counter", "echo", "hello"]
const subjects = "cart orders search images users invoices stock reviews shipping coupons emails reports".split(" ")
const actions = "list get create update delete export import sync notify validate".split(" ")
/** Small handlers that take from 2 to 40 ms. */
const handlers = actions.flatMap((action, at) =>
  subjects.map((subject, index) => ({ name: `${subject}-${action}`, ms: 2 + (7 * index + 11 * at) % 39 }))
)
const names = [...examples.toReversed(), ...handlers.map(({ name }) => name)]

/** Calls the functions through every node at a varying rate. A few of them get most of the calls. */
const load = (cluster: LocalCluster) => {
  let isOn = true
  const run = async () => {
    for (let at = 0; isOn; at++) {
      const { http } = cluster.alive[at % cluster.alive.length] ?? {}
      const name = names[Math.floor(names.length * ((at * 0.618) % 1) ** 4)]
      await request(`${http}/function/${name}`).catch(() => {})
      await sleep(2 + 20 * Math.abs(Math.sin(at / 70)))
    }
  }
  const running = run()
  return () => {
    isOn = false
    return running
  }
}

const save = async (page: Page, name: string, look: Look): Promise<void> => {
  if (folder === undefined) return
  await page.look(look)
  await sleep(300)
  Fs.writeFileSync(Path.join(folder, `${name}.png`), await page.picture())
  await page.look(desktop)
}

const cluster = await LocalCluster.start(5)
const browser = await Browser.start()
try {
  const node = cluster.node("n1")
  const page = await browser.page()
  await page.look(desktop)
  await page.open(`${node.http}/ui`)
  await page.shows("paste the token it prints")
  await save(page, "locked", desktop)
  await Visit.enter(page, await Visit.tokenOf(node))
  await page.shows("No functions yet")
  await save(page, "empty", desktop)
  const files = examples.map((name) => Path.join(root, "examples/functions", `${name}.ts`))
  const { code, stderr } = await shoal(["deploy", ...files, "--server", node.http])
  if (code !== 0) throw new Error(stderr)
  for (const { ms, name } of handlers) {
    const source = `export default () => new Promise((done) => setTimeout(() => done(new Response("ok")), ${ms}))`
    await Visit.deploy(node, name, source, { options: { group: "shop" } })
  }
  const stop = load(cluster)
  // The figures are marked as partial for the first five minutes.
  await sleep(folder === undefined ? 315_000 : 12_000)
  await page.shows("all healthy")
  if (folder === undefined) {
    Fs.writeFileSync(Path.join(root, "docs/dashboard.png"), Png.shrink(await page.picture(false)))
  }
  await page.click("hello")
  await page.shows("Versions")
  await page.fill("Path and query", "/?name=Ada")
  await page.click("Call", "form button")
  await page.shows("Hello, Ada")
  await sleep(3000)
  await save(page, "work", desktop)
  await save(page, "dark", { ...desktop, dark: true })
  await save(page, "phone", { width: 390, height: 844, phone: true })
  if (folder !== undefined) {
    cluster.node("n2").kill("SIGKILL")
    await page.shows("n2 has failed")
    await sleep(3000)
    await save(page, "trouble", desktop)
  }
  await stop()
} finally {
  await browser[Symbol.asyncDispose]()
  await cluster.stop()
}
