/** Functions keep their node's services until they have exited. */
import { describe, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { LocalCluster, request, shoal, waitUntil } from "./LocalCluster.ts"

/** Waits until the HTTP listener refuses connections. */
const prelude = (name: string, http: string) => `import { exec } from "node:child_process"
const { SHOAL_SERVER } = process.env
const enqueue = (body) => fetch(SHOAL_SERVER + "/async-function/sink", { method: "POST", body })
process.on("SIGTERM", () => enqueue("${name} exit").then(() => process.exit()))
const work = async (send) => {
  console.log("${name} is waiting")
  while (!await new Promise((done) => exec("sleep 0.2; curl -s --noproxy '*' ${http}/healthz", done)));
  await send("${name} call")
  return (await fetch(SHOAL_SERVER + "/function/sink")).text()
}
`
const handler =
  `export default { fetch: async (_, env, context) => new Response(await work((text) => context.enqueue("sink", text))) }`
const server = `import { createServer } from "node:http"
createServer(async (_, response) => response.end(await work(enqueue))).listen(process.env.PORT)`
const sink = `export default async (request) => {
  console.log("received " + await request.text())
  return new Response(new URL(request.url).origin)
}`

describe("A stopping node", () => {
  it("accepts the jobs and calls of its instances after it has closed its listener", async ({ onTestFinished }) => {
    const cluster = await LocalCluster.empty({ env: { SHOAL_LINGER: "0s" } })
    onTestFinished(() => cluster.stop())
    const node = await cluster.add("n1")
    const deploy = async (name: string, source: string, ...flags: ReadonlyArray<string>) => {
      const folder = Path.join(cluster.folder, name)
      Fs.mkdirSync(folder)
      Fs.writeFileSync(Path.join(folder, "index.mjs"), source)
      const { code, stderr } = await shoal(["deploy", folder, "--server", node.http, ...flags])
      expect(code, stderr).toBe(0)
    }
    await deploy("sink", sink)
    await deploy("alone", prelude("alone", node.http) + handler)
    await deploy("grouped", prelude("grouped", node.http) + handler, "--group", "all")
    await deploy("app", prelude("app", node.http) + server, "--runtime", "process")
    const names = ["alone", "grouped", "app"]
    const calls = Promise.all(names.map((name) => request(`${node.http}/function/${name}`)))
    await waitUntil("the calls to begin", () => names.every((name) => node.stderr.includes(`${name} is waiting`)))
    node.kill("SIGTERM")
    expect((await calls).map(({ body }) => body)).toEqual(names.map(() => node.http))
    await waitUntil("the node to exit", () => !node.alive)
    expect(node.exit).toBe(0)
    const next = await cluster.add("n1")
    await expect.poll(() => [...new Set(next.stderr.match(/(?<=received )\w+ \w+/g))].sort())
      .toEqual(names.flatMap((name) => [`${name} call`, `${name} exit`]).sort())
  })

  it("answers the connections that it had not yet accepted when its linger ended", async ({ onTestFinished }) => {
    const cluster = await LocalCluster.empty({ env: { SHOAL_LINGER: "1s" } })
    onTestFinished(() => cluster.stop())
    const node = await cluster.add("n1")
    await node.json("/system/functions", { service: "echo", bundle: btoa(`export default () => new Response("ok")`) })
    await request(`${node.http}/function/echo`)

    node.kill("SIGTERM")
    await waitUntil("the drain", async () => (await request(`${node.http}/readyz`)).status === 503)
    await sleep(100)
    node.kill("SIGSTOP")
    const call = () => fetch(`${node.http}/function/echo`, { method: "POST" }).then((_) => _.text(), String)
    const calls = Promise.all(Array.from({ length: 100 }, call))
    await sleep(1500)
    node.kill("SIGCONT")
    expect(new Set(await calls)).toEqual(new Set(["ok"]))
  })

  it("accepts a job from a call that was in a long synchronous step", async ({ onTestFinished }) => {
    const cluster = await LocalCluster.empty({ env: { SHOAL_LINGER: "0s" } })
    onTestFinished(() => cluster.stop())
    const node = await cluster.add("n1")
    const marker = Path.join(cluster.folder, "blocked")
    const blocked = `import { execSync } from "node:child_process"
      export default { async fetch(_, env, context) {
        await context.enqueue("sink", "before")
        execSync("touch ${marker}; sleep 9")
        await context.enqueue("sink", "after")
        return new Response("queued")
      } }`
    for (const [service, code] of Object.entries({ sink, blocked })) {
      await node.json("/system/functions", { service, bundle: btoa(code) })
    }

    const call = request(`${node.http}/function/blocked`)
    await waitUntil("the step to begin", () => Fs.existsSync(marker))
    node.kill("SIGTERM")
    expect((await call).body).toBe("queued")
  })
})
