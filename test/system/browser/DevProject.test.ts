/** Opens a project's front end under `shoal dev`. */
import { expect, it, onTestFinished } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import { write } from "../../bundler/Project.ts"
import * as Spawned from "../../cli/fixtures/Spawned.ts"
import { Browser } from "./Browser.ts"

const answer = (code: string): string => `export default async (request) => new Response(${code})`

it("serves a front end and its API at the printed address", async () => {
  const home = Fs.mkdtempSync(`${Os.tmpdir()}/shoal-dev-project-`)
  write(home, {
    "shop/shoal.json":
      `{ "name": "shop", "functions": [".", "fns/*", "../tenants"], "defaults": { "env": { "KIND": "tenant" } } }`,
    "shop/function.json": `{ "domains": ["shop.test"] }`,
    "shop/index.html": `<body><script type="module" src="/app.js"></script>`,
    "shop/app.js": `document.body.append(await (await fetch("/api/notes", { method: "POST", body: "milk" })).text())`,
    "shop/fns/notes/function.json": `{ "domains": ["shop.test/api/notes"] }`,
    "shop/fns/notes/index.js": answer(`"saved " + await request.text()`),
    "shop/fns/mailer/function.json": `{ "secrets": ["UNSET_MAIL_KEY"] }`,
    "shop/fns/mailer/index.js": answer(""),
    "tenants/function.json": `{ "domains": ["*.shop.test"] }`,
    "tenants/index.js": answer(`process.env.KIND + " " + new URL(request.url).hostname`)
  })
  const dev = Spawned.start(["dev", "--nodes=1", "--port=0", `${home}/shop`], { entry: Spawned.realEntry })
  onTestFinished(async () => {
    dev.child.kill("SIGTERM")
    await dev.ended
    Fs.rmSync(home, { recursive: true })
  })
  await dev.until(/ready /)
  const [, url = ""] = await dev.until(/(http:\/\/shop\.localhost:\d+\/) serves shop/)
  expect(dev.stdout()).toMatch(/broken +mailer .*UNSET_MAIL_KEY/)

  await using browser = await Browser.start()
  const page = await browser.page()
  await page.open(url)
  await page.shows("saved milk")
  for (const path of ["/shoal.json", "/fns/notes/index.js"]) {
    expect(await page.run(`fetch("${path}").then(({ status }) => status)`)).toBe(404)
  }

  await page.open(url.replace("shop", "ada.shop"))
  await page.shows("tenant ada.shop.localhost")

  write(home, { "tenants/function.json": `{ "domains": ["shop.example"] }` })
  const [, added = ""] = await dev.until(/(http:\S+) serves tenants \(shop\.example\)/)
  await page.open(added)
  await page.shows("tenant shop-2.localhost")
})
