import { afterAll, expect, it } from "@effect/vitest"
import * as Projects from "../deploy/Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

const code = "export default { fetch: () => new Response() }"
const init = (config: object) =>
  projects.init(
    projects.write({
      "wrangler.json": { name: "shop", main: "a.js", compatibility_date: "2026-01-01", ...config },
      "a.js": code
    })
  )
const workflows = [{ binding: "ORDERS", name: "orders", class_name: "Order", script_name: "shop" }]

it("translates workflows and queues, and keeps the attempts of their jobs beside a cron trigger", async () => {
  const { settings } = await init({
    workflows: [...workflows, { binding: "BILLS", name: "bills", class_name: "Bill", script_name: "billing" }],
    queues: {
      producers: [{ binding: "MAIL", queue: "mail", delivery_delay: 5 }],
      consumers: [{ queue: "mail", max_retries: 7, retry_delay: 60, dead_letter_queue: "dead", max_batch_size: 10 }]
    },
    triggers: { crons: ["0 * * * *"] }
  })
  expect(settings).toMatchObject({
    workflows: {
      ORDERS: { class: "Order", name: "orders" },
      BILLS: { class: "Bill", name: "bills", function: "billing" }
    },
    queues: {
      producers: { MAIL: { queue: "mail", delaySeconds: 5 } },
      consumers: { mail: { retries: 7, retryDelaySeconds: 60, deadLetterQueue: "dead" } }
    },
    limits: { timeoutMs: 21 * 60_000 }
  })
  expect(Object.keys(settings).filter((name) => ["jobs", "warnings", "blocked"].includes(name))).toEqual([])
})

it("names the feature that keeps a Worker's workflows from running", async () => {
  const { settings } = await init({ workflows, r2_buckets: [{ binding: "FILES" }] })
  expect(JSON.stringify(settings)).toContain(
    "workflows run only in a handler, and this Worker runs on workerd, because it uses R2"
  )
})
