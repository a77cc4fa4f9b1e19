/** Workflows that begin without a job, on real nodes. The tests run in order. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { ended, type Node } from "./LocalCluster.ts"
import * as Site from "./Site.ts"

/** The step records each attempt. The first one lasts until the test opens its gate. */
const codeOf = (version: string) => `import { WorkflowEntrypoint } from "shoal/workflows"
  export class Flow extends WorkflowEntrypoint {
    async run({ instanceId: id }, step) {
      return step.do("work", async () => {
        const attempt = await this.env.DB.increment("attempts/" + id)
        while (attempt === 1 && await this.env.DB.get("gates/" + id) === null) {
          await new Promise((resolve) => setTimeout(resolve, 50))
        }
        return "${version}"
      })
    }
  }
  export default {
    async fetch(request, { DB, FLOW }) {
      const [action, id] = new URL(request.url).pathname.split("/").slice(-2)
      if (action === "ping") return new Response()
      if (action === "exit") process.exit(1)
      if (action === "open") await DB.put("gates/" + id, "")
      if (action === "start") await FLOW.create({ id })
      const { output } = await (await FLOW.get(id)).status()
      return Response.json({ output, attempts: Number(await DB.get("attempts/" + id)) })
    }
  }`

let site: Site.Site
beforeAll(async () => void (site = await Site.start(3)))
afterAll(() => site?.cluster.stop())

const deploy = (name: string, version: string, ...flags: ReadonlyArray<string>) => {
  const settings = { name, kv: ["DB"], placement: "local", workflows: { FLOW: { class: "Flow" } } }
  const folder = site.write(name, { "function.json": JSON.stringify(settings), "index.js": codeOf(version) })
  return site.run("deploy", folder, ...flags)
}

/** The node that no test stops. */
const witness = (): Node => site.cluster.node("n2")
const timeout = 30_000

const expectStatus = (name: string, id: string, expected: object) =>
  expect.poll(() => witness().json(`/function/${name}/status/${id}`), { timeout }).toEqual(expected)

const countJobs = async (name: string): Promise<number> => {
  const queues = await witness().json<ReadonlyArray<Record<string, number | string>>>("/system/queues?workflows=true")
  const queue = queues.find((each) => each["function"] === name)
  return ["waiting", "running", "succeeded"].reduce((sum, state) => sum + Number(queue?.[state] ?? 0), 0)
}

/** Starts an execution on a node, and waits until its step is running. */
const begin = async (node: Node, name: string, id: string): Promise<void> => {
  const serves = async () => (await node.call(`/function/${name}/ping/none`)).headers["x-shoal-node"]
  await expect.poll(serves, { timeout }).toBe(node.name)
  await node.json(`/function/${name}/start/${id}`)
  await expectStatus(name.replace(/@.*/, ""), id, { output: null, attempts: 1 })
}

const finish = async (name: string, id: string, output: string): Promise<void> => {
  await witness().json(`/function/${name}/open/${id}`)
  await expectStatus(name, id, { output, attempts: 1 })
}

let firstVersion: string

it("finishes without a job, also through a deploy", async () => {
  await deploy("flows", "first")
  await begin(witness(), "flows", "a")
  firstVersion = String((await witness().call("/function/flows/ping/none")).headers["x-shoal-version"])
  await deploy("flows", "second")
  await finish("flows", "a", "first")
  expect(await countJobs("flows")).toBe(0)
})

it("runs on the live version, whichever version starts it", async () => {
  await begin(witness(), `flows@${firstVersion}`, "b")
  await finish("flows", "b", "second")
})

it("has a job if the function limits those", async () => {
  await deploy("limited", "first", "--job-concurrency=1")
  await begin(witness(), "limited", "a")
  await finish("limited", "a", "first")
  expect(await countJobs("limited")).toBe(1)
})

it.each([["flows", []], ["grouped", ["--group=shop"]]])("continues after a crash of %s", async (name, flags) => {
  await deploy(name, "third", ...flags)
  await begin(witness(), name, "c")
  expect(await countJobs(name)).toBe(name === "flows" ? 1 : 0)
  await witness().call(`/function/${name}/exit/c`, { method: "POST" })
  await expectStatus(name, "c", { output: "third", attempts: 2 })
})

it("holds up its node's stop, and is not repeated", async () => {
  const node = site.cluster.node("n3")
  await begin(node, "flows", "d")
  node.kill("SIGTERM")
  await new Promise((resolve) => setTimeout(resolve, 3000))
  await finish("flows", "d", "third")
  await ended(node)
  await site.cluster.again(node)
  await site.cluster.settled(3)
})

it.each(["n3", "n1"])("continues after a crash of %s", async (name) => {
  const node = site.cluster.node(name)
  // The store survives another crash only once the node that last restarted holds a copy again.
  await expect.poll(() => witness().json("/system/kv"), { timeout }).toMatchObject({ completeCopies: 3 })
  const jobs = await countJobs("flows")
  await begin(node, "flows", name)
  expect(await countJobs("flows")).toBeLessThanOrEqual(jobs)
  node.kill("SIGKILL")
  await expectStatus("flows", name, { output: "third", attempts: 2 })
  await site.cluster.again(node)
  await site.cluster.settled(3)
})
