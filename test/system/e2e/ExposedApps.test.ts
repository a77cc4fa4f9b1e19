/** Deploys servers that listen on every interface. */
import * as Path from "node:path"
import { expect, it, onTestFinished } from "vitest"
import * as Project from "../../bundler/Project.ts"
import { adminHeaders, LocalCluster, shoal } from "./LocalCluster.ts"

const start = async (...args: ReadonlyArray<string>) => {
  const env = { SHOAL_KEY: (await shoal(["key", "generate"])).stdout.trim() }
  const cluster = await LocalCluster.start(1, { args, env, headers: adminHeaders(env.SHOAL_KEY) })
  onTestFinished(() => cluster.stop())
  const { http } = cluster.node("n1")
  return (host: string) => {
    const folder = Path.join(cluster.folder, "app")
    const command = `python3 -m http.server $PORT --bind ${host}`
    Project.write(folder, { "function.json": JSON.stringify({ command }) })
    return shoal(["deploy", folder, "--server", http], { env })
  }
}

it("refuses one on a public node, and accepts it on $HOST", async () => {
  const deploy = await start("--public=127.0.0.1:0")
  expect(await deploy("0.0.0.0")).toMatchObject({ code: 1, stderr: expect.stringContaining("--app-ports firewalled") })
  expect(await deploy("$HOST")).toMatchObject({ code: 0 })
})

it("accepts one behind a firewall", async () => {
  const deploy = await start("--public=127.0.0.1:0", "--app-ports=firewalled")
  expect(await deploy("0.0.0.0")).toMatchObject({ code: 0 })
})
