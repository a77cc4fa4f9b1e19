/** Tests release commands, one-off commands, background processes, updates and restarts on real nodes. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import * as Tokens from "../../tools/Tokens.ts"
import { ended, LocalCluster, type Node, shoal, waitUntil } from "./LocalCluster.ts"

const secret = "correct-horse-battery"
const files = {
  "package.json": JSON.stringify({ scripts: { start: "node server.js", seed: "echo seeded $COLOR" } }),
  "function.json": JSON.stringify({ name: "shop", runtime: "process", files: ["*.js"] }),
  "server.js": `if (require("fs").existsSync(process.env.SHARED + "/broken")) setTimeout(() => process.exit(1), 300)
    require("http").createServer((_, response) => response.end(process.env.COLOR + " " + process.pid))
      .listen(process.env.PORT)`,
  "worker.js": `const { appendFileSync, existsSync } = require("fs")
    if (existsSync(process.env.SHARED + "/crash")) process.exit(3)
    appendFileSync(process.env.SHARED + "/" + process.argv[2], process.pid + "\\n")
    console.log("polling with " + process.env.PASSWORD)
    setInterval(() => {}, 1000)`
}

let cluster: LocalCluster
let app = ""
const shared = (name: string) => Path.join(cluster.folder, name)
const entry = () => cluster.alive[0] as Node
const cli = (command: string, ...args: ReadonlyArray<string>) => shoal([command, "--server", entry().http, ...args])
const succeed = async (command: string, ...args: ReadonlyArray<string>) => {
  const run = await cli(command, ...args)
  assert.strictEqual(run.code, 0, run.stderr)
  return run
}
const post = (action: string, body: object, node = entry()) =>
  node.call(`/system/functions/shop/${action}`, { method: "POST", body: JSON.stringify(body) })
const describeShop = () => entry().json<Schemas.Described>("/system/functions/shop")
const color = async () => (await entry().call("/function/shop")).body.split(" ")[0]

const isAlive = (pid: string) => {
  try {
    return !/\) Z /.test(Fs.readFileSync(`/proc/${pid}/stat`, "utf8"))
  } catch {
    return false
  }
}
/** Lists the running `worker.js` processes that were started with this argument. */
const living = (name: string) =>
  Fs.existsSync(shared(name)) ? Fs.readFileSync(shared(name), "utf8").split("\n").filter((_) => _ && isAlive(_)) : []
const awaitLiving = (name: string, count: number, without: ReadonlyArray<string> = []) =>
  waitUntil(`${count} ${name} processes run`, async () => {
    const pids = living(name)
    return pids.length === count && !pids.some((pid) => without.includes(pid)) && pids
  })

beforeAll(async () => {
  const key = (await shoal(["key", "generate"])).stdout.trim()
  cluster = await LocalCluster.start(3, { env: { SHOAL_KEY: key } })
  Fs.mkdirSync(app = shared("app"))
  for (const [name, text] of Object.entries(files)) Fs.writeFileSync(Path.join(app, name), text)
  await entry().call("/system/secrets/PASSWORD", { method: "PUT", body: JSON.stringify({ value: secret }) })
})
afterAll(() => cluster.stop())

describe.runIf(process.platform === "linux")("tasks", () => {
  it("runs the release command once, with secrets masked in its output", async () => {
    const release = `echo migrating with $PASSWORD; echo once >> $SHARED/released`
    const env = ["--health", "/", "--env", "COLOR=red", "--env", `SHARED=${cluster.folder}`, "--secret", "PASSWORD"]
    const { stderr } = await succeed("deploy", app, "--release", release, "--memory", "300", ...env)
    assert.include(stderr, "migrating with [secret]\n")
    assert.strictEqual(Fs.readFileSync(shared("released"), "utf8"), "once\n")
    assert.strictEqual(await color(), "red")
  })

  it("keeps the live version if the release command fails or hangs", async () => {
    const failed = await cli("update", "shop", "--env", "COLOR=blue", "--release", "echo no table >&2; exit 4")
    assert.strictEqual(failed.code, 1)
    assert.match(failed.stderr, /no table\n.*exited with code 4, so shop was not deployed/)
    const release = { command: "node worker.js hung & sleep 60", timeoutMs: 1000 }
    const hung = await post("update", { env: { COLOR: "blue" }, options: { release } })
    assert.deepStrictEqual([hung.status, JSON.parse(hung.body).reason], [422, "release-failed"])
    assert.isEmpty(living("hung"))
    assert.strictEqual(await color(), "red")
  })

  it("refuses a second release command, and an update that a deploy has overtaken", async () => {
    const release = { command: "node worker.js slow & until [ -e $SHARED/go ]; do sleep 0.1; done" }
    const first = post("update", { env: { COLOR: "blue" }, options: { release } })
    await awaitLiving("slow", 1)
    const second = await post("update", { env: { COLOR: "green" } }, cluster.node("n2"))
    assert.include(second.body, "another deploy of shop is in progress on n1")
    assert.strictEqual((await post("update", { env: { COLOR: "pink" }, reset: ["release"] })).status, 200)
    Fs.writeFileSync(shared("go"), "")
    assert.include((await first).body, "the update was not applied")
    assert.strictEqual(await color(), "pink")
    assert.strictEqual((await describeShop()).limits.memoryMb, 300)
  })

  it("runs a command, and returns all of its output and its exit code", async () => {
    const run = await cli("run", "shop", "--", "npm run seed; seq 200000; printf $PASSWORD >&2; exit 7")
    assert.strictEqual(run.code, 7)
    assert.strictEqual(run.stdout, `seeded pink\n${Array.from({ length: 200_000 }, (_, i) => `${i + 1}\n`).join("")}`)
    assert.include(run.stderr, "[secret]")
    const literal = await succeed("run", "shop", "--", "printf", "%s|", "$COLOR; 'a' b", "--json")
    assert.strictEqual(literal.stdout, "$COLOR; 'a' b|--json|")
  })

  it("runs a command only for a token that may deploy the function with its secrets", async () => {
    const attempt = async (name: string, grant: object) => {
      const created = await entry().call("/system/tokens", { method: "POST", body: JSON.stringify({ name, ...grant }) })
      const headers = { authorization: `Bearer ${JSON.parse(created.body).token}` }
      return (await entry().call("/system/functions/shop/run", { method: "POST", body: `{"command":":"}`, headers }))
        .status
    }
    assert.strictEqual(await attempt("reader", { scope: "read" }), 403)
    assert.strictEqual(await attempt("other", { scope: "deploy", functions: ["blog"], secrets: ["PASSWORD"] }), 403)
    assert.strictEqual(await attempt("blind", { scope: "deploy", functions: ["shop"], secrets: ["OTHER"] }), 403)
    assert.strictEqual(await attempt("own", { scope: "deploy", functions: ["shop"], secrets: ["PASSWORD"] }), 200)
  })

  it("stops a command when its client goes away", async () => {
    const client = new AbortController()
    const body = JSON.stringify({ command: "node worker.js left & wait" })
    await Tokens.fetch(`${entry().http}/system/functions/shop/run`, { method: "POST", body, signal: client.signal })
    await awaitLiving("left", 1)
    client.abort()
    await awaitLiving("left", 0)
  })

  it("restarts instances without losing a call, and keeps them if new ones do not start", async () => {
    const answers: Array<string> = []
    const state = { isDone: false }
    const restarting = succeed("restart", "shop").finally(() => state.isDone = true)
    const before = (await entry().call("/function/shop")).body
    while (!state.isDone) answers.push((await entry().call("/function/shop")).body)
    assert.include((await restarting).stdout, "restarted shop on n")
    assert.isEmpty(answers.filter((body) => !body.startsWith("pink ")))
    assert.isFalse(isAlive(before.slice(5)))
    await post("update", { reset: ["health"] })
    Fs.writeFileSync(shared("broken"), "")
    assert.include((await post("restart", {})).body, "a new instance did not start")
    assert.strictEqual(await color(), "pink")
    Fs.rmSync(shared("broken"))
    await succeed("rollback", "shop")
  })

  it("fails a deploy whose background process exits", async () => {
    const { body } = await post("update", { options: { processes: { mail: { command: "exit 0", count: 1 } } } })
    assert.include(body, "the background process mail exited with code 0, so shop was not deployed")
  })

  it("keeps background processes running through a crash, a new secret and a lost node", async () => {
    await succeed("update", "shop", "--process", "mail=node worker.js mail", "--scale", "mail=3")
    const [first = ""] = await awaitLiving("mail", 3)
    assert.lengthOf((await succeed("functions", "shop")).stdout.match(/^mail +n\d .* running/gm) ?? [], 3)
    assert.include((await succeed("logs", "shop")).stdout, "[mail] polling with [secret]")
    process.kill(Number(first), "SIGKILL")
    const before = await awaitLiving("mail", 3, [first])
    await entry().call("/system/secrets/PASSWORD", { method: "PUT", body: JSON.stringify({ value: `${secret}2` }) })
    await awaitLiving("mail", 3, before)
    const release = ["--release", "node worker.js orphan", "--env", "COLOR=gray"]
    const updating = shoal(["update", "shop", "--server", cluster.node("n3").http, ...release])
    await awaitLiving("orphan", 1)
    const lost = cluster.node("n3")
    lost.kill("SIGKILL")
    await ended(lost)
    assert.include((await updating).stderr, "lost contact")
    await awaitLiving("orphan", 0)
    await waitUntil("the survivors run all copies", async () => (await describeShop()).processes?.length === 3)
    await awaitLiving("mail", 3)
    assert.strictEqual(await color(), "pink")
  })

  it("reports a crash loop, and stops the processes on rollback", async () => {
    Fs.writeFileSync(shared("crash"), "")
    assert.include((await post("restart", {})).body, "the background process mail exited with code 3")
    await waitUntil("the loop is detected", async () => entry().stderr.includes("mail of shop is in a crash loop"))
    assert.match((await entry().call("/metrics")).body, /shoal_background_exits_total\{function="shop"\} [1-9]/)
    await succeed("rollback", "shop")
    await waitUntil("no copy is left", async () => (await describeShop()).processes?.length === 0)
    assert.isEmpty(living("mail"))
  })
})
