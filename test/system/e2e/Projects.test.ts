/** Follows the guide to projects on a real node, with the commands of its CI workflow. */
import { afterAll, beforeAll, expect, it, onTestFinished } from "@effect/vitest"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { write } from "../../bundler/Project.ts"
import { sectionOf } from "../../docs/CodeBlocks.ts"
import { adminHeaders, LocalCluster, shoal, waitUntil } from "./LocalCluster.ts"

const guide = sectionOf("docs/functions/projects.md", "Deploying from CI").map(({ code }) => code).join("")
const [onMerge = "", onPullRequest = "", onClose = ""] = Array.from(
  guide.matchAll(/run: npx --no-install shoal (.*)/g),
  ([, line = ""]) => line.replace("${{ github.event.number }}", "7")
)

const key = randomBytes(32).toString("base64")
const admin = { SHOAL_KEY: key }
const tokens: Array<Record<string, string>> = []
let cluster: LocalCluster
let cwd = ""

const files = {
  "shoal.json": JSON.stringify({ name: "shop", functions: ["fns/*"], defaults: { group: "shop" } }),
  "shared.js": `export const text = "one"`,
  "fns/cart/function.json": JSON.stringify({
    secrets: ["DATABASE_URL"],
    domains: ["shop.example.com"],
    schedule: "0 3 1 1 *"
  }),
  "fns/cart/index.js": `export default async (request, env, context) => {
    await context.enqueue("stock", "", { delayMs: 600000 })
    const stock = await fetch(new URL("/function/stock", process.env.SHOAL_SERVER))
    return new Response(await stock.text() + " " + env.DATABASE_URL)
  }`,
  "fns/stock/function.json": JSON.stringify({ kv: { DB: "stock" } }),
  "fns/stock/index.js": `import { text } from "../../shared.js"
  export default async (request, env) => {
    console.log("said " + text)
    return new Response(text + " " + await env.DB.increment("calls"))
  }`,
  "fns/site/function.json": `{ "group": null }`,
  "fns/site/index.html": "<h1>Shop</h1>"
}

const node = () => cluster.node("n1")
const call = async (path: string): Promise<string> => (await node().call(path)).body
const attempt = (line: string, env: Record<string, string> = admin) =>
  shoal(line.replaceAll("'", "").split(" "), { cwd, env: { ...env, SHOAL_SERVER: node().http } })
const run = async (line: string, env?: Record<string, string>): Promise<string> => {
  const { code, stderr, stdout } = await attempt(line, env)
  expect(code, stderr).toBe(0)
  return stdout
}

beforeAll(async () => {
  cluster = await LocalCluster.start(1, { env: admin, headers: adminHeaders(key) })
  write(cwd = Path.join(cluster.folder, "first"), files)
  for (const [, line = ""] of guide.matchAll(/^shoal (token create .*)/gm)) {
    tokens.push({ SHOAL_TOKEN: (await run(line)).trim() })
  }
})
afterAll(() => cluster.stop())

it("deploys a merge once its secret is set, and skips everything in a fresh clone", async () => {
  expect(await attempt(onMerge, tokens[0])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/cart: .*DATABASE_URL/)
  })
  await node().call("/system/secrets/DATABASE_URL", { method: "PUT", body: `{ "value": "production" }` })
  expect(await run(onMerge, tokens[0])).toContain("3 new")
  expect(await call("/function/cart")).toBe("one 1 production")

  write(cwd = Path.join(cluster.folder, "other/clone"), files)
  expect(await run(onMerge, tokens[0])).toContain("up to date: 3 unchanged")
})

it("keeps a pull request's calls, jobs and data in its preview, and removes them all", async () => {
  write(cwd, { "shared.js": `export const text = "two"` })
  await run(onPullRequest, tokens[1])
  expect(await call("/function/cart--pr-7--shop")).toBe("two 1 undefined")
  expect(await call("/system/schedules")).not.toContain("pr-7")
  expect((await run("logs --preview pr-7", tokens[1])).match(/said \w+/g)).toEqual(["said two"])
  expect(await call("/metrics")).toContain("pr-7")

  expect(await run(onClose, tokens[1])).toContain("3 functions, 1 namespace, 1 job")
  for (const path of ["/system/functions", "/system/queues", "/system/projects", "/system/kv/namespaces", "/metrics"]) {
    await waitUntil(`${path} forgets the preview`, async () => !(await call(path)).includes("pr-7"), 30_000)
  }
  expect(await call("/function/cart")).toBe("one 2 production")
})

it("removes a preview when it expires", async () => {
  await run("deploy --preview brief --expires 1s")
  await waitUntil("the preview is gone", async () => !(await call("/system/projects")).includes("brief"))
  expect((await node().call("/function/site--brief--shop")).status).toBe(404)
})

it("rejects a branch name with a slash, and a prune whose glob matches nothing", async () => {
  expect(await attempt("deploy --preview fix/cart")).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("fix-cart")
  })
  write(cwd, { "shoal.json": JSON.stringify({ name: "shop", functions: ["fns/site", "typo/*"] }) })
  expect(await attempt(onMerge)).toMatchObject({ code: 1, stderr: expect.stringContaining("typo/*") })
  write(cwd, files)
})

it("reports a pruned function's jobs, and rolls it back with its data", async () => {
  Fs.rmSync(Path.join(cwd, "fns/stock"), { recursive: true })
  expect(await attempt(onMerge, tokens[0])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/2 pending jobs of stock.*"name": "stock".*--start-empty/s)
  })
  expect(await attempt(`${onMerge} --start-empty`, tokens[0])).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("2 pending jobs")
  })
  expect((await node().call("/function/stock")).status).toBe(404)

  await run("rollback --project shop", tokens[0])
  expect(await call("/function/cart")).toBe("one 3 production")
  expect(await run("remove cart stock --cancel-jobs")).toContain("removed stock and cancelled 3 jobs")
})

it("deploys while a replica is paused, and repeats the removal of a preview that it missed", async () => {
  const three = await LocalCluster.start(3)
  onTestFinished(() => three.stop())
  const options = { cwd: Path.join(three.folder, "shop"), env: { SHOAL_SERVER: three.node("n1").http } }
  write(options.cwd, { "shoal.json": files["shoal.json"], "fns/a/index.js": `export default () => new Response("a")` })

  three.node("n3").kill("SIGSTOP")
  const { code, stderr } = await shoal(["deploy"], options).finally(() => three.node("n3").kill("SIGCONT"))
  expect(code, stderr).toBe(0)
  expect((await three.node("n2").call("/function/a")).body).toBe("a")

  const remove = () => shoal(["remove", "--preview", "p"], options)
  expect((await shoal(["deploy", "--preview", "p"], options)).code).toBe(0)
  three.node("n3").kill("SIGSTOP")
  expect((await remove().finally(() => three.node("n3").kill("SIGCONT"))).stderr).toContain("n3 may still run")
  await three.node("n1").call("/system/kv/value?namespace=a--p--shop/DB&key=late", { method: "PUT", body: "1" })
  await waitUntil("the removal is complete", async () => (await remove()).stdout.includes("does not exist"))
  expect((await three.node("n1").call("/system/kv/namespaces")).body).not.toContain("a--p")
})
