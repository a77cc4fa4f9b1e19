/** Deploys real framework builds to a three-node cluster and uses them in Chromium.
 *
 * Every project implements the same two pages. CI runs one server-rendered app and one static site;
 * `npm run test:extended -- apps-all` runs all of them. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { afterAll, assert, beforeAll, it, onTestFinished } from "vitest"
import * as Project from "../../bundler/Project.ts"
import { Browser, type Page, until } from "../browser/Browser.ts"
import { LocalCluster, shoal } from "../e2e/LocalCluster.ts"
import * as Projects from "./Projects.ts"

const selected = process.env["SHOAL_APPS"] === "all" ? Projects.names : ["sveltekit", "vite"]

const checkAssets = async (page: Page): Promise<void> => {
  await page.shows("Home")
  await until("the image loads", () => page.run(`document.querySelector("img").naturalWidth === 24`))
  assert.strictEqual(await page.run(`getComputedStyle(document.querySelector("h1")).color`), "rgb(0, 128, 128)")
  await until("the page hydrates", async () => {
    await page.click("Clicks")
    return /Clicks: [1-9]/.test(await page.text())
  })
}

const navigate = async (page: Page, greeting: string): Promise<void> => {
  await page.run("window.isSameDocument = true")
  await page.click("Account", "a")
  await page.shows(greeting)
  assert.deepStrictEqual(await page.run("[location.pathname, window.isSameDocument]"), ["/account", true])
}

const signIn = async (page: Page, user: string): Promise<void> => {
  await page.run(`document.querySelector("input[name=name]").focus()`)
  await page.type(user)
  await page.click("Sign in")
  await page.shows(`Hello, ${user}`)
}

let cluster: LocalCluster
beforeAll(async () => {
  cluster = await LocalCluster.start(3)
})
afterAll(() => cluster?.stop())

const deploy = async (path: string, domain: string): Promise<void> => {
  const { code, stderr } = await shoal(["deploy", path, "--domain", domain, "--server", cluster.node("n1").http])
  assert.strictEqual(code, 0, stderr)
}

it.each(selected)("%s serves assets, navigation, a form and a cookie through every node", async (name) => {
  const host = `${name}.localhost`
  const project = await Projects.build(name, cluster.folder)
  // A single-page app needs a backend for its form.
  if (name === "vite") await deploy(Path.join(project, "api/session.js"), `${host}/api`)
  await deploy(project, host)
  await using browser = await Browser.start()
  const page = await browser.page()
  // Cookies ignore the port, so each node receives the cookie that was set through the previous one.
  let user = "guest"
  for (const node of cluster.alive) {
    const origin = node.http.replace("127.0.0.1", host)
    await until(`${node.name} has the app`, async () => (await node.call("/", { headers: { host } })).status === 200)
    await page.open(origin)
    await checkAssets(page)
    await navigate(page, `Hello, ${user}`)
    user = `Zoë ${node.name}`
    await signIn(page, user)
    await page.open(`${origin}/account?reloaded`)
    await page.shows(`Hello, ${user}`)
  }
  assert.deepStrictEqual(page.said.filter((entry) => /"error"|exceptionDetails/.test(entry)), [])
})

const outputs: Record<string, string> = { astro: "dist", next: ".next", nuxt: ".output", sveltekit: "build" }
const handler = "export default () => new Response()"
const configurationsOf = (output: string): Record<string, Record<string, string>> => ({
  vercel: { "vercel.json": "{}", "api/ping.js": handler },
  netlify: { "netlify.toml": `build.publish = "${output}"`, "netlify/functions/ping.js": handler },
  cloudflare: { "wrangler.toml": `pages_build_output_dir = "${output}"` }
})
const migrations = Object.entries(outputs).filter(([name]) => selected.includes(name)).flatMap(([name, output]) =>
  Object.entries(configurationsOf(output)).map(([platform, files]) => ({ files, name, output, platform }))
)

it.each(migrations)(
  "$name runs after init beside $platform, and serves no server file",
  async ({ files, name, output }) => {
    const project = await Projects.build(name, cluster.folder)
    onTestFinished(() => {
      for (const path of ["function.json", ...Object.keys(files)]) {
        Fs.rmSync(Path.join(project, path.replace(/\/.*/, "")), { recursive: true, force: true })
      }
    })
    Project.write(project, files)
    const { code, stderr } = await shoal(["init", project])
    assert.strictEqual(code, 0, stderr)

    const host = `${name}.localhost`
    await deploy(project, host)
    const get = (path: string) => cluster.node("n1").call(`/${encodeURI(path)}`, { headers: { host } })
    assert.match((await get("account")).body, /Hello, (?:<!-- -->)?guest/)
    assert.strictEqual((await get("logo.svg")).status, 200)

    const built = Fs.globSync("{*,server/**/*}.{js,mjs,json}", {
      cwd: Path.join(project, output),
      exclude: ["**/node_modules"]
    })
    assert.isNotEmpty(built)
    for (const path of [...built, ...built.map((each) => `${output}/${each}`), ...Object.keys(files)]) {
      assert.strictEqual((await get(path)).status, 404, path)
    }
  }
)
