/** Chooses an environment, rolls a project back and follows a workflow in the dashboard. The tests run in order. Set
 * `SHOAL_PICTURES` to a directory to save screenshots, of a project with 200 functions and ten previews. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { afterAll, beforeAll, expect, it } from "vitest"
import { root } from "../../../src/build/docs/Repository.ts"
import { write } from "../../bundler/Project.ts"
import { LocalCluster, shoal } from "../e2e/LocalCluster.ts"
import { Browser, type Page } from "./Browser.ts"
import * as Visit from "./Visit.ts"

const pictures = process.env["SHOAL_PICTURES"]
const markup = "<img src=x onerror=alert(1)>"

const flows = `import { Effect, Layer, Schema } from "effect"
import { Activity, DurableClock, Workflow } from "effect/workflow"
import { Functions, Job } from ${JSON.stringify(Path.join(root, "src/index.ts"))}
const Id = Schema.Struct({ id: Schema.String })
const Order = Workflow.make("Order", { payload: Id, idempotencyKey: ({ id }) => id })
const step = (name, execute = Effect.void) => Activity.make({ name, execute, error: Schema.TaggedStruct("Lost", {}) })
const order = Order.toLayer(Effect.fnUntraced(function*({ id }) {
  if (id === "short") return
  yield* Effect.exit(step("${markup}", Effect.andThen(Effect.log("<b>logged</b>"), Effect.fail({ _tag: "Lost" }))))
  for (let at = 2; at < 100; at++) yield* Effect.orDie(step("pack the parcel " + at))
  yield* DurableClock.sleep({ name: "delivery", duration: "7 days" })
}))
const place = Job.make("place", { payload: Id }).toLayer((payload) => Order.execute(payload, { discard: true }))
export default Functions.run(Layer.merge(order, place).pipe(Layer.provideMerge(Functions.layerWorkflows("FLOWS"))))`

const cart = (text: string): string => `export default async (request, env, context) => {
    await env.CARTS.put("key", "")
    for (const id of ["short", "long"]) if (request.url.endsWith("/order")) await context.enqueue("flows", { id }, { job: "place" })
    return new Response("${text}")
  }`

let cluster: LocalCluster
let browser: Browser
let page: Page
const node = () => cluster.node("n1")

const deploy = async (files: Record<string, string>, ...flags: ReadonlyArray<string>): Promise<void> => {
  write(`${cluster.folder}/shop`, files)
  const { code, stderr } = await shoal(["deploy", `${cluster.folder}/shop`, "--server", node().http, ...flags])
  expect(code, stderr).toBe(0)
}

const choose = (at: number, value: string) =>
  page.run(`(() => {
    const select = document.querySelectorAll(".scope select")[${at}]
    select.value = "${value}"
    select.dispatchEvent(new Event("change"))
  })()`)

const inspect = (name: string): Promise<void> => Visit.inspect(page, name)

beforeAll(async () => {
  cluster = await LocalCluster.start(1)
  browser = await Browser.start()
  await Visit.deploy(node(), "loner", `export default () => new Response()`)
  const defaults = { group: "shop", environments: { staging: {} } }
  await deploy({
    "shoal.json": JSON.stringify({ name: "shop", functions: ["fns/*"], defaults }),
    "fns/cart/function.json": JSON.stringify({ kv: ["CARTS"] }),
    "fns/cart/index.js": cart("first")
  }, "--environment=staging")
  for (let at = pictures === undefined ? 1 : 10; at > 0; at--) await deploy({}, `--preview=pr-${at}`)

  Fs.symlinkSync(Path.join(root, "node_modules"), `${cluster.folder}/shop/node_modules`)
  const others = Array.from({ length: pictures === undefined ? 0 : 198 }, (_, at) => [
    `fns/invoices-export-to-accounting-${at}/index.js`,
    `export default () => new Response()`
  ])
  await deploy({
    ...Object.fromEntries(others),
    "fns/flows/function.json": JSON.stringify({ kv: ["FLOWS"] }),
    "fns/flows/index.js": flows
  })
  await deploy({ "fns/cart/index.js": cart("second") })
  await node().call("/function/cart/order", { method: "POST" })
  await node().call("/async-function/cart--staging--shop", { method: "POST", body: "" })
  await node().call("/function/cart--pr-1--shop")
  page = await browser.page()
  await Visit.unlock(page, node())
}, 300_000)

afterAll(async () => {
  await browser?.[Symbol.asyncDispose]()
  await cluster?.stop()
})

const lists = (): Promise<string> =>
  page.run(`document.querySelector("main > div").innerText.replace(/^[^]*?Functions/, "")`)

it("shows production first, and then only the chosen environment", async () => {
  await page.shows(/cart[^]*Revisions[^]*Order[^]*Jobs[^]*cart\/CARTS/)
  expect(await lists()).not.toMatch(/--shop|loner/)
  await inspect("production")

  await choose(1, "staging")
  await expect.poll(lists).toMatch(
    /cart--staging--shop[^]*Revisions[^]*Jobs[^]*cart--staging--shop[^]*cart--staging--shop\/CARTS/
  )
  await expect.poll(lists).not.toMatch(/pr-1|flows|cart\/CARTS/)
  expect(await page.run("location.hash")).toBe("#/?project=shop&environment=staging")
  await inspect("staging")
  await Visit.drop(page, "cart.js", cart("dropped"))
  await page.shows("A file can only be deployed to production")

  await choose(0, "-")
  await expect.poll(lists).toMatch(/loner/)
  await expect.poll(lists).not.toMatch(/cart/)
  await page.run("history.back()")
  await expect.poll(lists).toMatch(/cart--staging--shop/)

  await page.run(`location.hash = "#/apps/cart--pr-1--shop"`)
  await expect.poll(lists).toMatch(/cart--pr-1--shop\/CARTS/)
  await page.run(`location.hash = "#/?project=shop&environment=pr-99"`)
  await page.shows("pr-99 does not exist")
  await inspect("missing")
  await page.run(`location.hash = "#/"`)
})

it("rolls back after a dry run, unless the project has changed since", async () => {
  await page.click("Undo the latest deploy")
  await page.shows(/Return shop to revision 1\?[^]*cart: changed \(code\)/)
  await inspect("rollback")

  await deploy({ "fns/cart/index.js": cart("third") })
  await page.click("Confirm rollback")
  await page.shows("The project has changed")
  expect((await node().call("/function/cart")).body).toBe("third")

  await page.click("Undo the latest deploy")
  await page.shows("Return shop to revision 2?")
  await page.click("Confirm rollback")
  await page.shows("shop is at revision 2")
  expect((await node().call("/function/cart")).body).toBe("second")
  await page.shows(/shop 3\s+rolled back[^]*shop 2\s+live/)
})

it("shows the functions that differ from the live revision, and restores it", async () => {
  await Visit.drop(page, "cart.js", cart("dropped"))
  await Visit.answer(page, "Replace")
  await page.shows(/shop 2\s+changed since\s+cart differs/)
  await inspect("differing")

  await page.click("Restore 2")
  await Visit.answer(page, "Confirm rollback")
  await page.shows(/shop 2\s+live/)
  expect((await node().call("/function/cart")).body).toBe("second")
})

it("finds a function of another project, and says where a dropped file goes", async () => {
  await page.fill("Find by name", "lone")
  await page.shows("loner in no project")
  await Visit.drop(page, "extra.js", "export default () => new Response()")
  await page.shows(/extra is live\s+It belongs to no project/)
  await page.click("Open it", `[href="#/apps/extra"]`)
  await page.shows(/extra[^]*Runtime\s+handler/)
  await page.run(`location.hash = "#/"`)
})

it("keeps the focus in the selector while the arrow keys change the environment", async () => {
  await page.shows("Environment")
  await page.run(`document.querySelectorAll(".scope select")[1].focus()`)
  for (const environment of ["staging", "pr-1"]) {
    await page.press("ArrowDown", 40)
    await expect.poll(lists).toContain(`cart--${environment}--shop`)
  }
  await page.run(`location.hash = "#/"`)
})

it("refuses a rollback to a token that may only read", async () => {
  const { stdout } = await shoal(["token", "create", "reader", "--scope=read", "--json", "--server", node().http])
  const reader = await browser.page()
  await reader.open(`${node().http}/ui`)
  await Visit.enter(reader, JSON.parse(stdout).token)
  await reader.click("Restore 1")
  await expect.poll(() => reader.run(`document.querySelector(".notice.bad")?.innerText`)).toContain("deploy")
  expect(await reader.text()).not.toContain("Confirm rollback")
  await reader.close()
})

it("shows a function's workflows to its own token", async () => {
  const { stdout } = await shoal(["token", "create", "own", "--function=flows", "--json", "--server", node().http])
  const owner = await browser.page()
  await owner.open(`${node().http}/ui`)
  await Visit.enter(owner, JSON.parse(stdout).token)
  await owner.shows(/Workflows[^]*Order/)
  await owner.close()
})

it("shows an execution's 100 steps and their logs as text, and cancels it", async () => {
  const rows = () => page.run<number>(`document.querySelectorAll(".executions tbody tr").length`)
  await expect.poll(rows).toBe(2)
  await page.click("waiting", ".workflows [role=tab]")
  await expect.poll(rows).toBe(1)
  await page.click("long", ".executions a")
  await page.shows(/It waits for DurableClock\/delivery/)
  expect(await page.run(`document.querySelectorAll(".timeline > li").length`)).toBe(100)
  expect(await page.run("location.hash")).toMatch(/execution=\w+&function=flows/)

  await page.shows(/<img src=x onerror=alert\(1\)>\s+activity, took [^]*Lost/)
  expect(await page.run(`document.querySelectorAll(".timeline img").length`)).toBe(0)
  await inspect("timeline")
  await page.click("Logs", ".timeline a")
  await page.shows("<b>logged</b>")
  await page.run("history.back()")

  await page.click("Cancel execution")
  await Visit.answer(page, "Cancel execution")
  await page.shows(/cancelled since/)
})
