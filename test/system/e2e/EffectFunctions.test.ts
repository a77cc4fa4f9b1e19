/** Runs the conformance suite of `TestFunctions` on a real node. */
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import * as Defaults from "../../conformance/Defaults.ts"
import * as Platform from "../../conformance/Platform.ts"
import * as Site from "./Site.ts"

describe.each([["alone", []], ["in a group", ["--group=g"]]])("functions on a node, %s", (_, flags) => {
  let site: Site.Site
  const node = () => site.cluster.node("n1")
  const names = ["shop", "rpc", "plain"]
  beforeAll(async () => {
    site = await Site.start(1, { args: ["--isolation=required"] })
    await site.run("deploy", ...names.map((name) => Path.join(Platform.project, name)), ...flags)
  })
  afterAll(() => site?.cluster.stop())

  Platform.suite({
    sleep,
    fetch: (path, init) => fetch(`${node().http}/function/${path}`, init),
    enqueue: async (name, body) =>
      JSON.parse((await node().call(`/async-function/${name}`, { method: "POST", body })).body).callId,
    job: (id) => node().json(`/system/jobs/${id}`),
    logs: async (callId) =>
      (await node().call(`/system/logs?call=${callId}`)).body.split("\n").filter(Boolean).map((line) =>
        JSON.parse(line)
      )
        .filter((line) => line.callId === callId).map(({ fields, level, text }) => ({
          level,
          text: fields?.cause ?? text
        })),
    restart: (name) => site.run("restart", name)
  })

  it("counts an RPC defect as an error, and a declared failure as none", async () => {
    const read = async (metric: string) =>
      Number(
        new RegExp(`^shoal_function_${metric}_total{function="rpc"} (\\d+)`, "m").exec(
          (await node().call("/metrics")).body
        )?.[1]
      )
    const before = await read("errors")
    for (const tag of ["Fail", "Die", "Die"]) {
      await node().call("/function/rpc", { method: "POST", body: Platform.rpc(tag) })
    }
    await expect.poll(() => read("errors")).toBe(before + 2)
    expect(node().stderr).not.toMatch(/out of its group/)
  })

  it("leaves the layer of `serve` open for the function's own SIGTERM listener", async () => {
    await site.run("deploy", Path.join(Platform.project, "rpc/listener.ts"), "--name=listener", ...flags)
    await node().call("/function/listener")
    await site.run("restart", "listener")
    await expect.poll(() => node().stderr).toContain("the pool is open")
    expect(node().stderr).not.toContain("the pool is closed")
  })

  it("reports finalizers that an exit cuts short", async () => {
    const code = `export const handler = () => new Response()
      export const dispose = () => new Promise(() => setTimeout(() => process.exit(0), 10))`
    expect(node().stderr).not.toContain("before its finalizers had finished")
    await site.deploy("exits", { "index.js": code }, ...flags)
    await node().call("/function/exits")
    await site.run("restart", "exits")
    await expect.poll(() => node().stderr).toContain("before its finalizers had finished")
  })

  it("awaits the export of a function that has a type", async () => {
    const code = `export default { then: (start) => start({ fetch: () => new Response("started") }) }`
    await site.deploy("typed", { "index.js": code, "function.json": `{ "type": "fetch" }` }, ...flags)
    expect((await node().call("/function/typed")).body).toBe("started")
  })

  it("names a finalizer that hangs, and still stops", async () => {
    const code = `export const handler = () => new Response(), dispose = () => new Promise(() => {})`
    await site.deploy(
      "hangs",
      { "index.js": code },
      "--shutdown-grace=4s",
      ...flags.length > 0 ? flags : ["--runtime=process"]
    )
    await node().call("/function/hangs")
    const stopping = node()
    stopping.kill("SIGTERM")
    await expect.poll(() => stopping.exit).toBe(0)
    expect(stopping.stderr).toContain("a finalizer is still running")
  })
})

describe.each(["required", "off"])("the default services on a node with isolation %s", (isolation) => {
  let site: Site.Site
  beforeAll(async () => void (site = await Site.start(1, { args: [`--isolation=${isolation}`] })))
  afterAll(() => site?.cluster.stop())

  describe.each([["alone", []], ["in a group", ["--group=g"]]])("%s", (_, flags) => {
    beforeAll(async () => void await site.run("deploy", ...Defaults.functions, ...flags))
    Defaults.suite((path, init) => fetch(`${site.cluster.node("n1").http}/function/${path}`, init))

    it("keeps a function that uses files in its group", () => {
      expect(site.cluster.node("n1").stderr).not.toMatch(/files.*out of its group|out of its group.*files/)
    })
  })
})
