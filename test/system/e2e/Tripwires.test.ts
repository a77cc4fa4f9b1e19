/** Gives production a tripwire in every place, and runs each kind of copy beside it. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import * as Path from "node:path"
import { write } from "../../bundler/Project.ts"
import { bundled } from "../../tools/Command.ts"
import * as Privileges from "../../tools/Privileges.ts"
import { LocalCluster, request, shoal, waitUntil } from "./LocalCluster.ts"

/** Stands in for the databases and the webhooks. A path starts with the name of the copy that it belongs to. */
const hits: Array<string> = []
const outside = createServer((request, response) => {
  hits.push(request.url ?? "")
  response.end()
})

const loadsEnv = `import { existsSync, readFileSync } from "node:fs"
process.loadEnvFile()
const key = existsSync("keys/service.key") ? readFileSync("keys/service.key", "utf8") : "none"`

const filesOf = (origin: string) => {
  const settingsOf = (copy: string) => ({
    env: { DATABASE_URL: `${origin}/${copy}/database`, WEBHOOK_URL: `${origin}/${copy}/webhook` }
  })
  const environments = { preview: settingsOf("preview"), staging: settingsOf("staging") }
  const mailer = `export default async (request, { STOCK, WEBHOOK_URL, TOKEN }) => {
    await STOCK?.increment("mails")
    await fetch(WEBHOOK_URL + "?token=" + TOKEN)
    return new Response()
  }`
  return {
    "billing/function.json": JSON.stringify({ env: { WEBHOOK_URL: `${origin}/production/billing` } }),
    "billing/index.js": mailer,
    "alone/function.json": JSON.stringify({ group: "alone", kv: ["DATA"], ...settingsOf("production"), environments }),
    "alone/index.js": `export default async (request, env, context) => {
      if (request.method === "POST") return fetch(env.WEBHOOK_URL + "-alone")
      for (let count = 0; request.url.endsWith("/fill"); count++) {
        const error = await env.DATA.put(crypto.randomUUID(), "x".repeat(100_000)).then(() => {}, String)
        if (error) return Response.json({ count, error })
      }
      await context.enqueue("alone")
      return new Response(String((await fetch(env.SHOAL_SERVER + "/function/billing")).status))
    }`,
    "shop/shoal.json": JSON.stringify({
      name: "shop",
      functions: ["fns/*"],
      defaults: { env: { WEBHOOK_URL: `${origin}/production/webhook` }, environments }
    }),
    "shop/fns/mailer/function.json": JSON.stringify({ secrets: ["TOKEN"], kv: { STOCK: "stock" } }),
    "shop/fns/mailer/index.js": mailer,
    "shop/fns/checkout/.env": `DATABASE_URL=${origin}/production/database\nPASSWORD=production\n`,
    "shop/fns/checkout/package.json": JSON.stringify({ type: "module" }),
    "shop/fns/checkout/function.json": JSON.stringify({ envFile: ".env", release: "node migrate.js" }),
    "shop/fns/checkout/migrate.js": `process.loadEnvFile()\nawait fetch(process.env.DATABASE_URL + "?migrated")`,
    "shop/fns/checkout/index.js": `import { createServer } from "node:http"
      ${loadsEnv}
      createServer(async (_, response) => {
        const job = (name) => fetch(process.env.SHOAL_SERVER + "/async-function/" + name, { method: "POST" })
        const statuses = [(await job("mailer")).status, (await job("billing")).status]
        response.end(JSON.stringify([...statuses, process.env.PASSWORD ?? null, key]))
      }).listen(process.env.PORT, process.env.HOST)`
  }
}

let cluster: LocalCluster
let origin = ""
const cwd = () => Path.join(cluster.folder, "shop")
const call = async (path: string) => (await cluster.node("n1").call(path)).body
const run = async (line: string, input = "") => {
  const env = { SHOAL_SERVER: cluster.node("n1").http }
  const { code, stderr, stdout } = await shoal(line.split(" "), { cwd: cwd(), env, input })
  expect(code, stdout + stderr).toBe(0)
  return stdout
}
/** Waits for a copy's own hits, and fails for any other. */
const expectHits = async (...wanted: ReadonlyArray<string>) => {
  await waitUntil("the copy has done its work", () => hits.length >= wanted.length)
  expect(new Set(hits.splice(0))).toEqual(new Set(wanted))
  expect(await run("kv get stock mails")).toMatch(/^1\s*$/)
}

beforeAll(async () => {
  await once(outside.listen(0, "127.0.0.1"), "listening")
  origin = `http://127.0.0.1:${(outside.address() as AddressInfo).port}`
  const key = (await shoal(["key", "generate"])).stdout.trim()
  cluster = await LocalCluster.start(1, { args: ["--kv-size", "4MB"], env: { SHOAL_KEY: key } })
  write(cluster.folder, { ...filesOf(origin), "shop/fns/checkout/keys/service.key": "production" })
  await run("secret set TOKEN", "production")
  await run("deploy ../billing ../alone")
  await run("deploy")
})
afterAll(async () => {
  outside.close()
  await cluster.stop()
})

it("trips every wire from production itself", async () => {
  expect(JSON.parse(await call("/function/checkout"))).toEqual([202, 202, "production", "production"])
  await expectHits(
    "/production/database?migrated",
    "/production/webhook?token=production",
    "/production/billing?token=undefined"
  )
})

it.for(
  [
    ["preview", "--preview pr-2", "checkout--pr-2--shop"],
    ["staging", "--environment staging", "checkout--staging--shop"]
  ] as const
)("trips none from %s", async ([copy, flags, name]) => {
  await run(`deploy ${flags}`)
  expect(JSON.parse(await call(`/function/${name}`))).toEqual([202, 404, null, "none"])
  await expectHits(`/${copy}/database?migrated`, `/${copy}/webhook?token=undefined`)
})

it("trips none from the environment of a function outside a project", async () => {
  await run("deploy ../alone --environment staging")
  expect(await call("/function/alone-staging")).toBe("404")
  await expectHits("/staging/webhook-alone")
  expect(JSON.parse(await run("functions --json --filter alone-staging"))).toMatchObject([
    { options: { group: "alone-staging" } }
  ])
})

it("trips none from shoal dev, which says where each value comes from", async ({ onTestFinished }) => {
  write(cwd(), {
    ".env": `WEBHOOK_URL=${origin}/local/webhook\nTOKEN=overridden\n`,
    ".env.local": `DATABASE_URL=${origin}/local/database\nTOKEN=local\n`
  })
  const [command, ...args] = Privileges.drop([process.execPath, await bundled(), "dev", "--nodes=1", "--port=0"])
  const dev = spawn(command, args, { cwd: cwd() })
  onTestFinished(async () => void await (dev.kill() && once(dev, "exit")))
  let said = ""
  for (const stream of [dev.stdout, dev.stderr]) stream.setEncoding("utf8").on("data", (text) => said += text)
  await waitUntil("dev is ready", () => said.includes("curl") || dev.exitCode !== null)

  const { body } = await request(`${/http:\/\/127\.0\.0\.1:\d+/.exec(said)?.[0]}/function/checkout`)
  expect(JSON.parse(body).slice(0, 3), said).toEqual([202, 404, null])
  await expectHits("/local/database?migrated", "/local/webhook?token=local")
  expect(said).toMatch(/mailer: WEBHOOK_URL from \.env\n.*mailer: TOKEN from \.env\.local\n/)
  expect(said).toMatch(/checkout: no value for PASSWORD, because fns\/checkout\/\.env is production's/)
})

it("keeps the last quarter of the store for production", async () => {
  const fill = async (name: string) => JSON.parse(await call(`/function/${name}/fill`))
  expect(await fill("alone-staging")).toEqual({ count: 29, error: expect.stringContaining("reserved for production") })
  expect(await run("deploy --preview late")).toContain("deployed")
  const put = ["kv", "put", "stock--late--shop", "large", "x".repeat(100_000)]
  expect((await shoal(put, { env: { SHOAL_SERVER: cluster.node("n1").http } })).stderr).toContain("reserved")
  expect(await fill("alone")).toEqual({ count: 10, error: expect.stringContaining("the store is full") })
})
