/** Background jobs on a real cluster. The functions report each attempt to a server that the test runs. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import * as Path from "node:path"
import { text } from "node:stream/consumers"
import type * as JobSchemas from "../../../src/platform/api/JobSchemas.ts"
import * as Tokens from "../../tools/Tokens.ts"
import { LocalCluster, type Node, shoal, waitUntil } from "./LocalCluster.ts"

const source = `export default async (request, env, { enqueue }) => {
  const { pathname } = new URL(request.url)
  const attempt = request.headers.get("x-shoal-attempt")
  // The gateway may repeat a GET if a node stalls, so this job needs a key.
  const child = { path: "/child", delayMs: 5, idempotencyKey: "child" }
  if (pathname === "/enqueue") return new Response(await enqueue("work", { n: 1 }, child))
  if (pathname === "/missing") return new Response(await enqueue("missing").catch((error) => error.reason))
  if (pathname === "/crash") process.exit(1)
  if (pathname === "/flaky" && attempt === "1") throw new Error("not yet")
  return fetch(env.SINK + pathname, { method: "POST", body: await request.text() })
}`

let cluster: LocalCluster
let status = 200
const received: Array<string> = []
const held: Array<Http.ServerResponse> = []
const sink = Http.createServer((request, response) =>
  void text(request).then((body) => {
    received.push(`${request.url} ${body}`)
    if (request.url === "/held") held.push(response)
    else response.writeHead(status).end()
  })
)

const run = async (expected: number, ...args: ReadonlyArray<string>): Promise<string> => {
  const { code, stderr, stdout } = await shoal([...args, "--server", cluster.node("n2").http])
  expect(code, stderr).toBe(expected)
  return (stdout + stderr).trim()
}

const deploy = (name: string, ...flags: ReadonlyArray<string>) => {
  const directory = Path.join(cluster.folder, name)
  Fs.mkdirSync(directory, { recursive: true })
  Fs.writeFileSync(Path.join(directory, "index.js"), source)
  Fs.writeFileSync(Path.join(directory, "function.json"), JSON.stringify({ jobs: { attempts: 2, backoffMs: 10 } }))
  return run(0, "deploy", directory, "--env", `SINK=http://127.0.0.1:${(sink.address() as AddressInfo).port}`, ...flags)
}

const enqueue = async (node: Node, path: string, body = "", headers: Record<string, string> = {}): Promise<string> => {
  const response = await node.call(`/async-function/${path}`, { method: "POST", body, headers })
  expect(response.status, response.body).toBe(202)
  return JSON.parse(response.body).callId
}

const reaches = (id: string, state: string): Promise<JobSchemas.Detail> =>
  waitUntil(`${id} is ${state}`, async () => {
    const job = await cluster.node("n3").json<JobSchemas.Detail>(`/system/jobs/${id}`)
    if (job.state === "dead") expect(state, job.error ?? "").toBe("dead")
    return job.state === state && job
  })

beforeAll(async () => {
  await once(sink.listen(0, "127.0.0.1"), "listening")
  cluster = await LocalCluster.start(3)
  await deploy("work")
})

afterAll(async () => {
  await cluster.stop()
  sink.close()
})

it("runs each job once, whichever node or function enqueues it", async () => {
  const ids = await Promise.all(
    cluster.nodes.flatMap((node) =>
      Array.from({ length: 50 }, (_, n) => enqueue(node, "work/bulk", `${node.name}-${n}`))
    )
  )
  const keyed = new Set<string>()
  for (const node of cluster.nodes) keyed.add(await enqueue(node, "work/keyed", "", { "idempotency-key": "order-1" }))
  expect(keyed.size).toBe(1)
  const child = (await cluster.node("n1").call("/function/work/enqueue")).body
  const jobs: Array<JobSchemas.Detail> = []
  for (const id of [...ids, ...keyed, child]) jobs.push(await reaches(id, "succeeded"))
  const evidence = JSON.stringify({
    repeated: received.filter((one, at) => received.indexOf(one) < at),
    retried: jobs.filter(({ attempts }) => attempts > 1),
    logs: cluster.nodes.map(({ stderr }) => stderr.slice(-1500))
  })
  expect([received.length, new Set(received).size], evidence).toEqual([152, 152])
  expect(received).toContain(`/child {"n":1}`)
  expect((await cluster.node("n1").call("/function/work/missing")).body).toBe("not-found")
  expect(await run(1, "invoke", "missing", "--async")).toContain("404")
})

it("retries a failed job, and finds its logs by call ID", async () => {
  const id = await run(0, "invoke", "work", "--async", "--path", "/flaky")
  expect(await reaches(id, "succeeded")).toMatchObject({ attempts: 2 })
  await waitUntil("the failure is logged", async () => (await run(0, "logs", "--call", id)).includes("not yet"))
})

it("keeps dead letters until they are retried, and hides their credentials", async () => {
  const node = cluster.node("n1")
  const crashed = await enqueue(node, "work/crash")
  expect(await reaches(crashed, "dead")).toMatchObject({ attempts: 2, error: expect.stringContaining("exited") })
  status = 400
  const id = await enqueue(node, "work/bad?key=hunter2", "payload", {
    authorization: "Bearer hunter2",
    "x-shoal-token": Tokens.read(node.dataDir)["authorization"]?.replace("Bearer ", "") ?? ""
  })
  await reaches(id, "dead")
  const shown = await run(0, "jobs", "show", id)
  expect(shown).toMatch(/status 400.*authorization: \[hidden\].*payload/s)
  expect(shown).not.toContain("hunter2")
  expect(JSON.parse(await run(0, "jobs", "list", "work", "--state", "dead", "--json"))).toMatchObject([
    { id },
    { id: crashed }
  ])
  expect((await node.call("/metrics")).body).toMatch(/^shoal_jobs\{function="work",state="dead"\} 2$/m)
  status = 200
  await run(0, "jobs", "cancel", crashed) // Retrying it would crash the instance that runs the other job.
  expect(await run(0, "jobs", "retry", "work", "--all")).toBe("requeued 1 dead job")
  await reaches(id, "succeeded")
  expect(await run(1, "jobs", "cancel", id)).toContain(`its state is "succeeded"`)
})

it("enforces an explicit concurrency limit across the cluster, and outlives the function", async () => {
  await deploy("serial", "--job-concurrency", "1")
  const ids = await Promise.all(cluster.nodes.map((node) => enqueue(node, "serial/held")))
  for (const id of ids) await reaches(id, "running")
  for (const [index] of ids.entries()) {
    await waitUntil("the next job starts", async () => held.length > index)
    await reaches(await enqueue(cluster.node("n1"), "work"), "succeeded") // gives the other jobs time to start
    expect(held).toHaveLength(index + 1)
    held[index]?.end()
  }
  for (const id of ids) await reaches(id, "succeeded")

  const delay = { "x-shoal-delay": "1h" }
  const [orphan, unwanted] = [
    await enqueue(cluster.node("n1"), "serial", "", delay),
    await enqueue(cluster.node("n1"), "serial", "", delay)
  ]
  await run(0, "jobs", "cancel", unwanted)
  await run(0, "remove", "serial")
  await waitUntil(
    "the function is gone",
    async () => (await cluster.node("n1").call("/function/serial/missing")).status === 404
  )
  await run(0, "jobs", "retry", orphan)
  expect(await reaches(orphan, "dead")).toMatchObject({ error: expect.stringContaining("no longer exists") })
  expect(await run(0, "jobs")).toMatch(/serial +0 +0 +3 +1 +1/)
})

it("never reports success for a cancellation that frozen nodes have missed, however often it is repeated", async () => {
  await deploy("later")
  const node = cluster.node("n2")
  const ids: Array<string> = []
  while (ids.length < 22) ids.push(await enqueue(node, "later", "", { "x-shoal-delay": "1h" }))
  const [byId = "", byDelete = ""] = ids

  const frozen = [cluster.node("n1"), cluster.node("n3")]
  for (const each of frozen) each.kill("SIGSTOP")
  try {
    await waitUntil("the others have failed", async () => {
      return JSON.parse(await run(0, "members", "--status", "dead", "--json")).length === 2
    })
    for (const count of [20, 0]) {
      expect(await run(1, "jobs", "cancel", byId)).toContain("is cancelled here, but may still run")
      const { body } = await node.call(`/async-function/later/${byDelete}`, { method: "DELETE" })
      expect(JSON.parse(body)).toMatchObject({ state: "running" })
      expect(await run(1, "jobs", "cancel", "later", "--all")).toContain(`cancelled ${count} waiting jobs here, but`)
    }
    expect(await run(0, "jobs", "list", "later")).toContain("a node is unreachable")
  } finally {
    for (const each of frozen) each.kill("SIGCONT")
  }

  await cluster.settled(3)
  for (const id of ids) await reaches(id, "cancelled")
  await waitUntil("the cancellation is sure", async () => {
    const { code, stderr } = await shoal(["jobs", "cancel", "later", "--all", "--server", node.http])
    return code === 0 && stderr === ""
  })
})

it("frees the concurrency permit of a node that crashes", async () => {
  await deploy("single", "--job-concurrency", "1")
  const master = await cluster.settled(3)
  const owner = cluster.node(master === "n1" ? "n2" : "n1")
  held.length = 0
  await enqueue(owner, "single/held")
  await waitUntil("the job starts", async () => held.length === 1)
  owner.kill("SIGKILL")
  await waitUntil("another node runs the job", async () => held.length === 2)
  for (const response of held) response.end()
})

it("does not rule out that the crashed node has jobs of its own", async () => {
  const node = cluster.node("n3")
  const unknown = (await enqueue(node, "work")).replace(/.{4}$/, "none")
  expect((await node.call(`/async-function/work/${unknown}`, { method: "DELETE" })).status).toBe(503)

  const commands = [
    ["jobs", "cancel", unknown],
    ["jobs", "cancel", "work", "--all"],
    ["remove", "work", "--cancel-jobs"]
  ]
  for (const command of [...commands, ...commands]) {
    const { code, stderr } = await shoal([...command, "--server", node.http])
    expect([code, stderr]).toEqual([1, expect.stringContaining("may still run on a node that is unreachable")])
  }
})
