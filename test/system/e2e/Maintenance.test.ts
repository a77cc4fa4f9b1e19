/** `shoal stop` and `start`, scheduled commands, and the input of `shoal run`, on isolated nodes. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { createHash, randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as Project from "../../bundler/Project.ts"
import * as Ledger from "./Ledger.ts"
import { LocalCluster, request, shoal } from "./LocalCluster.ts"

const env = { SHOAL_KEY: randomBytes(32).toString("base64") }
const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-maintenance-"))
let cluster: LocalCluster

const run = async (args: ReadonlyArray<string>, { input = "", node = 0 } = {}): Promise<string> => {
  const options = { env: { ...env, SHOAL_SERVER: cluster.alive[node]?.http ?? "" }, ...input && { input } }
  const { code, stderr, stdout } = await shoal(args, options)
  expect(code, `shoal ${args.join(" ")}: ${stdout}${stderr}`).toBe(0)
  return stdout.trim()
}

const visit = () =>
  Promise.all(cluster.alive.map(({ http }) => request(`${http}/function/ledger`, { headers: { accept: "text/html" } })))

beforeAll(async () => {
  const authorization = `Bearer ${(await shoal(["key", "token"], { env })).stdout.trim()}`
  cluster = await LocalCluster.start(2, { env, headers: { authorization }, args: ["--isolation=required"] })
  Project.write(folder, Ledger.project("online"))
  await run(["deploy", folder, "--name=ledger", "--volume=data"])
})

afterAll(async () => {
  await cluster?.stop()
  Fs.rmSync(folder, { recursive: true, force: true })
})

it.each([0, 1])("forwards all of stdin through node %i", async (node) => {
  const input = randomBytes(1_500_000).toString("hex")
  expect(await run(["run", "ledger", "--", "sha256sum"], { input, node }))
    .toBe(`${createHash("sha256").update(input).digest("hex")}  -`)
})

it("gives a command a terminal only on request", async () => {
  const command = "test -t 0 && echo terminal || echo none"
  expect(await run(["run", "ledger", "--", command])).toBe("none")
  expect(await run(["run", "ledger", "--tty", "--", command])).toBe("terminal")
})

it("shows a maintenance page on every node until the app is started again", async () => {
  await run(["stop", "ledger", "--message=Back at <10>"])
  for (const { body, status } of await visit()) {
    expect(status).toBe(503)
    expect(body).toContain("Back at ")
    expect(body).not.toContain("<10>")
  }
  expect(await run(["run", "ledger", "--", "cat data/seed.txt"])).toBe("from the project")
  expect(await run(["functions"])).toMatch(/ledger .* stopped/)
  expect(await run(["functions", "ledger"])).toContain("shoal start ledger")
  await run(["start", "ledger"])
  expect((await visit()).map(({ body }) => body)).toEqual(["online", "online"])
})

it("returns from a stop only once the app has exited", async () => {
  const slow = Path.join(folder, "slow")
  Project.write(slow, {
    "package.json": `{ "scripts": { "start": "node server.js" } }`,
    "server.js": `require("http").createServer((_, response) => response.end()).listen(process.env.PORT, "127.0.0.1")
      process.on("SIGTERM", () => setTimeout(() => {
        require("fs").writeFileSync("data/state", "closed")
        process.exit()
      }, 4000))`
  })
  await run(["deploy", slow, "--volume=data", "--shutdown-grace=30s"])
  Fs.rmSync(slow, { recursive: true })
  await run(["stop", "slow"])
  expect(await run(["run", "slow", "--", "cat data/state"])).toBe("closed")
})

it("runs a scheduled command with the app's volume", async () => {
  await run(["update", "ledger", "--schedule=@yearly", "--schedule-command=echo swept > data/swept.txt"])
  await run(["schedules", "run", "ledger"])
  await expect.poll(() => run(["run", "ledger", "--", "cat data/swept.txt || true"]), { interval: 1000 }).toBe("swept")
})
