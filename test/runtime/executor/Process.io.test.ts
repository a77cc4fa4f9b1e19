/** Functions whose environment has variables that are read when a process starts. */
import { afterAll, assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Https from "node:https"
import * as Path from "node:path"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Calls from "./Calls.ts"

const log = Calls.lines()
const pool = ExecutorPool.make({ spares: 1, onLog: log.onLog })
const folder = Calls.folder()
afterAll(async () => {
  await pool.close()
  folder.remove()
})

const answer = async (code: string, env: Readonly<Record<string, string>>): Promise<string> => {
  const instance = await pool.start(
    folder.write(`export default async (request, env) => new Response(${code})`, { env })
  )
  const { body, error } = await Calls.call(instance, "/")
  assert.isUndefined(error)
  await instance.stop("tested")
  return body
}

const tls = Path.resolve(import.meta.dirname, "../../fixtures/tls")

describe("Variables that are read when a process starts", () => {
  it("affect dates, locales and directories", async () => {
    const hour = `\`\${new Date(0).getHours()} \${process.env.TZ} \${env.TZ}\``
    assert.strictEqual(await answer(hour, { TZ: "Asia/Tokyo" }), "9 Asia/Tokyo Asia/Tokyo")
    assert.strictEqual(await answer(hour, { TZ: "America/New_York" }), "19 America/New_York America/New_York")
    assert.strictEqual(await answer(`String(new Date(0).getHours())`, {}), "0")
    assert.strictEqual(await answer(`(1.5).toLocaleString()`, { LC_ALL: "de_DE.UTF-8" }), "1,5")
    assert.strictEqual(await answer(`(await import("node:os")).homedir()`, { HOME: "/tmp/home" }), "/tmp/home")
    const order = `(await import("node:dns")).getDefaultResultOrder()`
    assert.strictEqual(await answer(order, { NODE_OPTIONS: "--dns-result-order=ipv6first" }), "ipv6first")
  })

  it("let a function trust a custom certificate", async () => {
    const server = Https.createServer({
      cert: Fs.readFileSync(Path.join(tls, "cert.pem")),
      key: Fs.readFileSync(Path.join(tls, "key.pem"))
    }, (_, response) => response.end("trusted"))
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve))
    try {
      const bound = server.address()
      const port = typeof bound === "object" ? bound?.port : 0
      // The certificate has no host name, so only its signature is checked.
      const code = `await import("node:https").then(({ get }) => new Promise((resolve) =>
        get({ host: "127.0.0.1", port: ${port}, checkServerIdentity: () => {} }, () => resolve("trusted"))
          .on("error", (error) => resolve(error.code))))`
      assert.strictEqual(await answer(code, { NODE_EXTRA_CA_CERTS: Path.join(tls, "cert.pem") }), "trusted")
      assert.strictEqual(await answer(code, {}), "DEPTH_ZERO_SELF_SIGNED_CERT")
    } finally {
      server.closeAllConnections()
      server.close()
    }
  })

  it("give matching functions a separate host that exits with the last of them", async () => {
    const pid = "export default () => new Response(String(process.pid))"
    const of = (env: Readonly<Record<string, string>>) => pool.start(folder.write(pid, { env }))
    const instances = await Promise.all([of({ TZ: "Asia/Tokyo", A: "1" }), of({ A: "2", TZ: "Asia/Tokyo" }), of({})])
    const pids = await Promise.all(instances.map(async (instance) => (await Calls.call(instance, "/")).body))
    assert.strictEqual(pids[0], pids[1])
    assert.notStrictEqual(pids[0], pids[2])
    await Promise.all(instances.map((instance) => instance.stop("tested")))
    await waitUntil("the process exits", () => !pool.pids.includes(Number(pids[0])))
  })

  it("are ignored with a warning when they cannot take effect", async () => {
    const order = `(await import("node:dns")).getDefaultResultOrder()`
    const NODE_OPTIONS = `--require dotenv/config --dns-result-order ipv6first -r "./a -b.js" --max-old-space-size=256`
    assert.strictEqual(await answer(order, { NODE_OPTIONS }), "ipv6first")
    assert.strictEqual(await answer("env.NODE_OPTIONS", { NODE_OPTIONS: "--nonsense" }), "--nonsense")
    assert.strictEqual(await answer(`"runs"`, { NODE_EXTRA_CA_CERTS: "/no/such.pem" }), "runs")
    const warnings = log.seen.filter(({ level }) => level === "warn").map(({ text }) => text).join()
    for (const ignored of ["--require", "--max-old-space-size", "--nonsense", "NODE_EXTRA_CA_CERTS"]) {
      assert.include(warnings, ignored)
    }
  })
})
