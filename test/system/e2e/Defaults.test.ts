/** What a node protects when it is given no security settings. */
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { root } from "../../../src/build/docs/Repository.ts"
import * as Project from "../../bundler/Project.ts"
import { ended, LocalCluster, type Node, request, shoal } from "./LocalCluster.ts"

let cluster: LocalCluster
beforeAll(async () => void (cluster = await LocalCluster.empty({ env: { SHOAL_ISOLATION: "", SHOAL_LINGER: "0s" } })))
afterAll(() => cluster.stop())

const deploy = (node: Node, service: string, code: string, options?: object): Promise<{ readonly version: string }> =>
  node.json("/system/functions", { service, bundle: btoa(code), options })

const stop = (node: Node): Promise<void> => {
  node.kill("SIGTERM")
  return ended(node)
}

describe("A node on loopback", () => {
  let node: Node
  const cli = (...args: ReadonlyArray<string>) => shoal([...args, "--server", node.http])
  beforeAll(async () => void (node = await cluster.add("local", { args: ["--admin-auth=optional"] })))
  afterAll(() => stop(node))

  it("gives nothing to a visitor who can make a function fetch any URL", async () => {
    const { version } = await deploy(
      node,
      "preview",
      `export default (request, env) => {
        const url = new URL(request.url).searchParams.get("url")
        return url === null ? new Response(env.SHOAL_SERVER) : fetch(url)
      }`
    )
    const statusOf = async (url: string) => (await node.call(`/function/preview?url=${url}`)).status
    for (const path of ["/system/kv/export", "/system/backup", `/function/preview@${version}`]) {
      expect(await statusOf(node.http + path), path).toBe(403)
    }

    const own = (await node.call("/function/preview")).body
    expect(await statusOf(`${own}/function/preview@${version}`)).toBe(200)
    expect(await statusOf(`${own}/system/backup`)).toBe(403)
    if (process.platform === "linux") expect(new URL(own).hostname).not.toBe("127.0.0.1")

    expect(await cli("invoke", `preview@${version}`)).toMatchObject({ code: 0, stdout: own })
    expect(await cli("invoke", "preview", "--async")).toMatchObject({ code: 0 })
    expect((await request(`${node.http}/async-function/preview`, { method: "POST", isAnonymous: true })).status).toBe(
      403
    )
  })

  it("takes a workflow's events only from its own function, even within a group", async () => {
    const source = Fs.readFileSync(Path.join(root, "examples/orders/index.ts"), "utf8")
    const folder = Path.join(cluster.folder, "shop")
    Project.write(folder, {
      "shoal.json": JSON.stringify({ name: "shop", functions: ["*/"], defaults: { group: "shop", kv: ["FLOWS"] } }),
      "orders/index.ts": source.replace(`"shoal"`, JSON.stringify(Path.join(root, "src/index.ts"))),
      "other/index.js": `export default (request, env, { enqueue }) =>
        enqueue("orders", { id: "a" }, { path: new URL(request.url).pathname })
          .then(() => new Response("sent"), ({ reason }) => new Response(reason))`
    })
    Fs.symlinkSync(Path.join(root, "node_modules"), Path.join(cluster.folder, "node_modules"))
    const deployed = await cli("deploy", folder)
    expect(deployed.code, deployed.stderr).toBe(0)

    expect((await node.call("/function/other/.shoal/jobs/.workflow")).body).toBe("forbidden")
    expect((await node.call("/function/other/.shoal/jobs/place")).body).toBe("sent")
    await expect.poll(() => node.json("/system/executions")).toMatchObject([{ state: "waiting" }])
  })
})

describe.runIf(process.platform === "linux")("A node that other machines can call", () => {
  const env = { SHOAL_KEY: randomBytes(32).toString("base64") }
  const start = (name: string, ...args: ReadonlyArray<string>) => cluster.add(name, { env, args, join: [] })
  const isPublic = "--public=127.0.0.1:0"
  const canReadKey = async (node: Node): Promise<boolean> => {
    const code = `import { existsSync } from "node:fs"
      export default () => Response.json(existsSync("${node.dataDir}/admin-token"))`
    await deploy(node, "reader", code)
    return JSON.parse((await node.call("/function/reader")).body)
  }
  const mentionsUpgrade = async (node: Node): Promise<boolean> =>
    (await node.call("/system/doctor")).body.includes("isolation was left off")

  it("isolates its functions, also if it has run on loopback before", async () => {
    await stop(await start("new"))
    const node = await start("new", isPublic)
    expect([await canReadKey(node), await mentionsUpgrade(node)]).toEqual([false, false])
    await stop(node)
  })

  it("exits and names both choices if it cannot", async () => {
    const both = /--isolation required: .*--isolation off/
    await expect(cluster.add("keyless", { args: [isPublic], join: [] })).rejects.toThrow(both)

    const addresses = ["--name=bare", "--bind=127.0.0.1:0", "--http=127.0.0.1:0", isPublic]
    const bare = await shoal(["up", ...addresses, `--data-dir=${cluster.folder}/bare`], {
      env: { ...env, PATH: "/absent" }
    })
    expect(bare).toMatchObject({ code: 2, stderr: expect.stringMatching(/bwrap is not in PATH.*--isolation off/s) })
  })

  it("keeps isolation off in the directory of an earlier release, until its operator has chosen", async () => {
    const first = await start("old")
    await stop(first)
    Fs.rmSync(Path.join(first.dataDir, "isolation"))

    await stop(await start("old", isPublic))
    const kept = await start("old", isPublic)
    expect([await canReadKey(kept), await mentionsUpgrade(kept)]).toEqual([true, true])
    await stop(kept)

    const chosen = await start("old", isPublic, "--isolation=off")
    expect([await canReadKey(chosen), await mentionsUpgrade(chosen)]).toEqual([true, false])
    await stop(chosen)
  })
})
