/** Keeps the previews and environments of a project apart from its production, and its data with its functions. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setTimeout } from "node:timers/promises"
import { write } from "../../bundler/Project.ts"
import { LocalCluster, shoal, waitUntil } from "./LocalCluster.ts"

let cluster: LocalCluster
let cwd = ""

const files = {
  "shoal.json": JSON.stringify({
    name: "shop",
    functions: ["fns/*"],
    defaults: { group: "shop", environments: { qa: {}, staging: {} } },
    previews: { kvSize: "100kB" }
  }),
  "fns/site/index.html": "<h1>Shop</h1>",
  "fns/pay/index.mjs": `export const handler = async (event) => ({ statusCode: 200, body: "paid" })`,
  "fns/pay/function.json": JSON.stringify({ schedule: "0 0 1 1 *", warnings: ["check the fees"] }),
  "fns/users/function.json": JSON.stringify({ kv: ["DATA"], domains: ["users.test"] }),
  "fns/users/index.js": `export default async (request, { DATA }, context) => {
    const action = new URL(request.url).pathname.split("/").pop()
    if (action === "deny") return new Response("", { status: 401 })
    if (action === "seed") await context.enqueue("users", "", { idempotencyKey: "first" })
    else if (action === "again") await context.enqueue("users")
    else if (action === "fill") return new Response(await DATA.put("large", "x".repeat(200000)).catch((error) => error.code))
    else if (action === "late") context.waitUntil(new Promise((done) => setTimeout(done, 3000)).then(() => DATA.put("late", "1")))
    else if (request.method === "POST") await DATA.increment("jobs")
    return new Response(String(await DATA.get("jobs")))
  }`
}

const node = () => cluster.node("n1")
const call = async (path: string): Promise<string> => (await node().call(path)).body
const attempt = (line: string) => shoal(line.split(" "), { cwd, env: { SHOAL_SERVER: node().http } })
const run = async (line: string): Promise<string> => {
  const { code, stderr, stdout } = await attempt(line)
  expect(code, stdout + stderr).toBe(0)
  return stdout + stderr
}
const seed = async (name: string) => {
  await call(`/function/${name}/seed`)
  await waitUntil(`${name} has run its job`, async () => await call(`/function/${name}`) === "1")
}
const findingsOn = async (words: string) =>
  JSON.parse(await call("/system/doctor")).findings.filter(({ text }: { text: string }) => text.includes(words))
const killJob = async (name: string) => {
  const find = async () => (await findingsOn("dead job")).filter(({ text }: { text: string }) => text.includes(name))
  await node().call(`/async-function/${name}/deny`, { method: "POST" })
  await waitUntil("the job is dead", async () => (await find()).length > 0)
  return find()
}

beforeAll(async () => {
  cluster = await LocalCluster.start(1)
  write(cwd = Path.join(cluster.folder, "shop"), files)
  for (const line of ["init -q", "add .", "-c user.name=Test -c user.email=test@example.com commit -qm Launch"]) {
    execFileSync("git", line.split(" "), { cwd })
  }
})
afterAll(() => cluster.stop())

it("prints a single deploy's warnings and files, and labels the revision with its commit", async () => {
  expect(await run("deploy --dry-run")).toContain("index.html")
  expect(await run("deploy")).toMatch(/check the fees[^]*started 3 of 3/)
  expect(await run("projects shop")).toMatch(/1 .* live +[0-9a-f]{7} Launch$/m)
})

it("gives an environment its own jobs, schedules, revisions and alerts", async () => {
  await run("deploy --environment staging")
  await seed("users--staging--shop")
  expect(await call("/function/users")).toBe("null")
  expect(await run("schedules")).toContain("pay--staging--shop")

  write(cwd, { "fns/site/index.html": "<h1>Next</h1>" })
  await run("deploy fns/site --environment staging")
  await run("deploy --environment staging")
  write(cwd, { "fns/site/index.html": files["fns/site/index.html"] })
  expect(await call("/function/site--staging--shop/")).toContain("Next")
  expect(await run("projects shop --environment staging")).toMatch(/^2 .* live/m)
  await run("rollback --project shop --environment staging --to 1")
  expect(await call("/function/site--staging--shop/")).toContain("Shop")
  expect(await run("projects shop")).toMatch(/^1 .* live/m)

  expect(await killJob("users--staging--shop")).toMatchObject([{ isWell: false }])
  await run("remove --environment staging --yes")
  expect(await call("/system/kv/namespaces")).not.toContain("staging")
})

it("keeps the names and the data of an environment that runs as FUNCTION-ENVIRONMENT", async () => {
  write(cluster.folder, { "users-qa/index.js": files["fns/users/index.js"].replace(`"users"`, `"users-qa"`) })
  await run("deploy ../users-qa --name users-qa --kv DATA")
  await seed("users-qa")

  expect(await run("deploy --environment qa --take-over")).toContain("deployed the project shop-qa")
  await node().call("/function/users-qa/again")
  await waitUntil("the copy has run its job", async () => await call("/function/users-qa") === "2")
  expect(await call("/function/users")).toBe("null")
  expect(await run("functions --environment qa")).toMatch(/pay-qa[^]*site-qa[^]*users-qa/)
  await run("remove --environment qa --yes")
})

it("limits a preview's data, runs none of its schedules, and reports its dead job as a warning", async () => {
  await run("deploy --preview pr-1")
  expect(await run("schedules")).not.toContain("pr-1")
  expect(await call("/function/users--pr-1--shop/fill")).toBe("full")
  expect(await call("/function/users/fill")).toBe("")

  expect(await killJob("users--pr-1--shop")).toMatchObject([{ check: "previews", isWell: true }])
  expect(await findingsOn("was rejected")).toMatchObject([{ check: "previews" }])
})

it("leaves nothing of a removed preview, not even a late write or an idempotency key", async () => {
  await seed("users--pr-1--shop")
  await call("/function/users--pr-1--shop/late")
  await run("remove --preview pr-1")
  await setTimeout(3500)
  expect(await call("/system/kv/namespaces")).not.toContain("pr-1")

  await run("deploy --preview pr-1")
  await seed("users--pr-1--shop")
})

it("stops at a renamed directory, and keeps the data with the setting that it prints", async () => {
  await seed("users")
  Fs.renameSync(Path.join(cwd, "fns/users"), Path.join(cwd, "fns/accounts"))
  const { code, stderr } = await attempt("deploy --prune")
  expect([code, stderr]).toEqual([1, expect.stringContaining("2 keys in the namespace users/DATA")])

  expect(await run("deploy --prune --start-empty")).toMatch(/left +2 keys/)
  expect(await run("rollback --project shop --dry-run")).toContain("would roll the project shop back to revision 1")
  expect(await attempt("rollback --project shop")).toMatchObject({
    stderr: expect.stringMatching(/^undoing revision 2 \(.*\): accounts \(removes it\), users \(brings it back\)/),
    stdout: expect.stringContaining("undo it with: shoal rollback --project shop --to 2")
  })

  const setting = /"name": "\w+"/.exec(stderr)?.[0]
  write(cwd, { "fns/accounts/function.json": files["fns/users/function.json"].replace("{", `{${setting},`) })
  await run("deploy --prune")
  expect(await call("/function/users")).toBe("1")
})
