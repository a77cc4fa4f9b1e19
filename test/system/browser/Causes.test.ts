/** Follows failed work to its cause in the dashboard, and operates on it. The tests run in order. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { afterAll, beforeAll, expect, it } from "vitest"
import { root } from "../../../src/build/docs/Repository.ts"
import { write } from "../../bundler/Project.ts"
import { LocalCluster, shoal } from "../e2e/LocalCluster.ts"
import { Browser, type Page } from "./Browser.ts"
import * as Visit from "./Visit.ts"

const charge = `export default async (request) => {
  if (request.url.endsWith("/quiet")) return new Response()
  console.log("charging " + await request.text())
  throw new Error("card was declined")
}`

const orders = `import { NonRetryableError, WorkflowEntrypoint } from "shoal/workflows"
export class Order extends WorkflowEntrypoint {
  async run({ instanceId }, step) {
    if (instanceId === "order-4") throw new TypeError("a bug")
    await step.do("reserve", () => {
      if (instanceId === "order-3") process.exit(1)
      if (instanceId === "order-2") throw new NonRetryableError("the shelf is empty")
    })
    await step.sleep("delivery", "1 hour")
  }
}
export default {
  fetch: async (request, env) => Response.json(await (await env.ORDERS.create({ id: await request.text() })).status())
}`

const broken = `import { Effect, Layer, Schema } from "effect"
import { Workflow } from "effect/workflow"
import { Functions, Job } from ${JSON.stringify(Path.join(root, "src/index.ts"))}
const Id = Schema.Struct({ id: Schema.String })
const Refund = Workflow.make("Refund", { payload: Id, idempotencyKey: ({ id }) => id })
  .annotate(Workflow.SuspendOnFailure, true)
const refund = Refund.toLayer(() => Effect.die(new Error("the ledger is closed")))
const begin = Job.make("begin", { payload: Id }).toLayer((payload) => Refund.execute(payload, { discard: true }))
export default Functions.run(Layer.merge(refund, begin).pipe(Layer.provideMerge(Functions.layerWorkflows("FLOWS"))))`

let cluster: LocalCluster
let browser: Browser
let page: Page
const node = () => cluster.node("n1")

const run = async (...args: ReadonlyArray<string>): Promise<string> => {
  const { code, stderr, stdout } = await shoal([...args, "--server", node().http], { cwd: cluster.folder })
  expect(code, stderr).toBe(0)
  return stdout
}

const listJobs = (query: string) =>
  node().json<ReadonlyArray<{ id: string; state: string; attempts: number }>>(`/system/jobs?${query}`)

const home = () => page.run(`location.hash = "#/"`)

beforeAll(async () => {
  cluster = await LocalCluster.start(2)
  browser = await Browser.start()
  write(cluster.folder, {
    "charge.js": charge,
    "orders/function.json": JSON.stringify({ workflows: { ORDERS: { class: "Order" } } }),
    "orders/index.js": orders,
    "refunds/function.json": JSON.stringify({ kv: ["FLOWS"] }),
    "refunds/index.js": broken
  })
  Fs.symlinkSync(Path.join(root, "node_modules"), `${cluster.folder}/refunds/node_modules`)
  await run("deploy", "charge.js", "--job-attempts=1", "--schedule=@yearly")
  await run("deploy", "orders", "refunds")
  page = await browser.page()
  await Visit.unlock(page, node())
}, 300_000)

afterAll(async () => {
  await browser?.[Symbol.asyncDispose]()
  await cluster?.stop()
})

it("shows why a job died, links to its logs, and reaches every dead job", async () => {
  for (let at = 1; at <= 15; at++) await node().call("/async-function/charge", { method: "POST", body: `card-${at}.` })
  await expect.poll(() => listJobs("state=dead"), { timeout: 30_000 }).toHaveLength(15)
  expect(await run("jobs", "list", "--state=dead")).toContain("card was declined")

  const rows = () => page.run<number>(`document.querySelectorAll(".queues .cause").length`)
  await page.click("dead", ".queues [role=tab]")
  await expect.poll(rows, { timeout: 30_000 }).toBe(10)
  await Visit.inspect(page, "jobs")
  await page.click("More jobs")
  await expect.poll(rows, { timeout: 30_000 }).toBe(5)

  await page.click("Error: card was declined", ".queues a")
  await page.shows(/charging card-5\.[^]*Error: card was declined\s+at /)
  expect(await page.text()).not.toContain("card-4.")
  await Visit.inspect(page, "job-logs")

  await page.run("history.back()")
  const row = `(({ bottom, top }) => top >= 0 && bottom <= innerHeight && document.activeElement.className)(
    document.activeElement.getBoundingClientRect())`
  await expect.poll(() => page.run(row)).toBe("bad cause")
})

it("searches the logs by text and by call ID", async () => {
  await home()
  await page.click("Logs", ".functions header a")
  await page.fill("Search the text", "CARD-12")
  await expect.poll(() => page.run(`document.querySelector("[role=log]")?.innerText`), { timeout: 30_000 })
    .toMatch(/^[\d:]+charge charging card-12\.call$/)
  await Visit.inspect(page, "logs")

  const { headers } = await node().call("/function/charge", { method: "POST", body: "by hand" })
  await page.run(`location.hash = "#/logs"`)
  await page.shows("charging card-1.")
  await page.fill("Call ID", String(headers["x-call-id"]))
  await expect.poll(page.text.bind(page), { timeout: 30_000 }).not.toContain("charging card-")
  await page.shows(/charging by hand[^]*card was declined/)
})

it("leads from a failed call to its exception", async () => {
  await page.run(`location.hash = "#/apps/charge"`)
  await page.shows(/Failures\s+500 POST/)
  await page.click("Logs", ".overview li:has(b) a")
  await page.shows(/Logs of charge[^]*charging by hand[^]*card was declined/)
})

it("retries a job once on a double click, although Cancel takes the button's place", async () => {
  await run("stop", "charge")
  await page.run(`location.hash = "#/?job-state=dead"`)
  await page.doubleClick("Retry", 400)
  await page.shows("The job of charge runs again")
  await home()
  await page.doubleClick("Retry", 400)
  await sleep(2000)
  expect(await page.run(`document.querySelector("dialog")`)).toBeNull()
  expect(await listJobs("state=waiting&state=running")).toHaveLength(2)
  expect(await listJobs("state=cancelled")).toEqual([])

  await page.click("Cancel", ".queues button")
  await Visit.answer(page, "Go back")
  await page.click("Cancel", ".queues button")
  await Visit.answer(page, "Cancel the job")
  await page.shows("The job of charge is cancelled")
  expect(await listJobs("state=cancelled")).toHaveLength(1)
  await run("start", "charge")
})

it("runs a schedule once on a double click, and shows why that run failed", async () => {
  await page.doubleClick("Run now", 300)
  await page.shows("Run charge now?")
  await page.doubleClick("Run now", 100, "dialog button")
  await page.shows(/Schedules[^]*dead \(manual\)[^]*card was declined[^]*Jobs/)
  expect((await listJobs("function=charge")).filter(({ id }) => id.endsWith("-manual"))).toHaveLength(1)

  await page.click("Error: card was declined", ".schedules a")
  await page.shows(/Logs of charge[^]*card was declined/)
})

it("finds a workflow by its key, and does not list its timer as a job", async () => {
  for (const body of ["order-1", "order-2"]) await node().call("/function/orders", { method: "POST", body })
  await home()
  await page.shows(/order-1\s+waiting/)
  expect(await page.run(`document.querySelector(".queues").innerText`)).not.toContain("orders")
  await Visit.inspect(page, "workflows")

  await page.fill("Find by key", "order-2")
  await page.shows(/Execution\s+State\s+Wakes\s+order-2\s+Order in orders\s+failed/)
  await page.click("order-2")
  await page.click("Logs", ".timeline .failed a")
  await page.shows("the shelf is empty")

  await node().call("/function/orders", { method: "POST", body: "order-4" })
  await page.run(`location.hash = "#/?workflow-key=order-4"`)
  await page.click("order-4")
  await page.click("Dismiss")
  await Visit.answer(page, "Dismiss")
  await page.shows("Dismissed Order order-4")
  expect(await page.run(`document.querySelector(".commands").innerText`)).toBe("Retry")
})

it("leads from a suspended execution without steps to its exception", async () => {
  await Visit.deploy(
    node(),
    "refunder",
    `export default async (_, __, context) => Response.json(await context.enqueue("refunds", { id: "r-7" }, { job: "begin" }))`
  )
  await node().call("/function/refunder")
  await page.run(`location.hash = "#/?workflow-key=r-7"`)
  await page.shows(/r-7\s+Refund in refunds\s+suspended/)
  await page.click("r-7")
  await page.shows(/suspended since/)
  await Visit.inspect(page, "suspended")
  await page.click("Logs", ".execution a")
  await page.shows("the ledger is closed")
})

it("moves the focus into an execution, its question, and back", async () => {
  const focused = () => page.run<string>("document.activeElement.innerText")
  await page.look({ width: 1280, height: 500, still: true })
  await page.run(`location.hash = "#/?workflow-key=order-1"`)
  await page.click("order-1")
  await page.shows("It waits for")

  // A link to it opens with its timeline on the screen.
  await page.reload()
  await Visit.enter(page, await Visit.tokenOf(node()))
  await page.shows("It waits for")
  expect(await page.run(`document.querySelector(".timeline").getBoundingClientRect().top < innerHeight`)).toBe(true)

  await page.press("Tab", 9)
  expect(await focused()).toBe("Cancel execution")
  await page.press("Enter", 13)
  await expect.poll(focused).toBe("Go back")
  await page.press("Tab", 9)
  await page.press("Enter", 13)
  await page.shows("cancelled since")
  expect(await page.run(`document.activeElement.closest(".execution") !== null`)).toBe(true)
})

it("says that an execution's instance keeps stopping", async () => {
  await node().call("/function/orders", { method: "POST", body: "order-3" })
  await page.run(`location.hash = "#/?workflow-key=order-3"`)
  await page.shows(/order-3\s+Order in orders\s+its instance keeps stopping/)
})
