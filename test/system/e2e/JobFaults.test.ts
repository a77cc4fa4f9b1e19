/** A node returns to a real cluster with a job database that is both stale and damaged. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import type * as JobSchemas from "../../../src/platform/api/JobSchemas.ts"
import { ended, LocalCluster, shoal, waitUntil } from "./LocalCluster.ts"

let cluster: LocalCluster
beforeAll(async () => void (cluster = await LocalCluster.start(3)))
afterAll(() => cluster.stop())

const run = async (expected: number, ...args: ReadonlyArray<string>): Promise<string> => {
  const { code, stderr, stdout } = await shoal([...args, "--server", cluster.node("n1").http])
  expect(code, stdout + stderr).toBe(expected)
  return stdout + stderr
}

const counts = (expected: Partial<Record<keyof JobSchemas.Queue, unknown>>) =>
  waitUntil(`the counts are ${JSON.stringify(expected)}`, async () => {
    const [queue] = await cluster.node("n1").json<ReadonlyArray<JobSchemas.Queue>>("/system/queues")
    return Object.entries(expected).every(([name, value]) => Reflect.get(queue ?? {}, name) === value)
  })

/** Makes the node look as if it had been away for years, during which its first two jobs finished and expired on the
 * other nodes. Also zeroes a page that holds the requests of other jobs. */
const tamper = (file: string): void => {
  const database = new (process.getBuiltinModule("node:sqlite").DatabaseSync)(file)
  database.exec(`UPDATE presence SET seen_at = 1; UPDATE jobs SET updated_at = 1;
    UPDATE jobs SET id = 'expired-' || seq, run_at = 1 WHERE seq <= 2`)
  const page = database.prepare("SELECT max(pageno) AS last FROM dbstat WHERE name = 'elements'").get()
  database.close()
  const offset = (Number(page?.["last"]) - 1) * 4096
  Fs.writeFileSync(file, Fs.readFileSync(file).fill(0, offset, offset + 4096))
}

it("restores damaged jobs, and holds the jobs that the other nodes have forgotten", async () => {
  const source = Path.join(cluster.folder, "work.js")
  Fs.writeFileSync(source, "export default () => new Response()")
  await run(0, "deploy", source)
  const n3 = cluster.node("n3")
  await waitUntil("n3 has the function", async () => (await n3.call("/function/work")).status === 200)
  for (let i = 0; i < 30; i++) {
    const request = { method: "POST", body: "x".repeat(300), headers: { "x-shoal-delay": "1h" } }
    expect((await n3.call("/async-function/work", request)).status).toBe(202)
  }
  n3.kill("SIGKILL")
  await ended(n3)
  tamper(Path.join(n3.dataDir, "jobs", "jobs.db"))
  await cluster.again(n3)
  await counts({ waiting: 30, held: 2 })

  const n1 = cluster.node("n1")
  for (const { id } of await n1.json<ReadonlyArray<JobSchemas.Job>>("/system/jobs?held=false")) {
    await waitUntil(`${id} is due`, async () => {
      return (await n1.call(`/system/jobs/${id}/retry`, { method: "POST" })).status !== 503
    })
  }
  await counts({ succeeded: 30, held: 2 })
  expect(await run(0, "jobs", "held")).toMatch(/expired-2 +work +held[^]*expired-1 +work +held/)
  await waitUntil("the held jobs are reported", async () => cluster.node("n3").stderr.includes("jobs are held"))
  const report = await run(1, "doctor")
  expect(report).toContain("n3: 2 jobs are held")
  expect(report).toContain("n3: the job database was damaged")

  await run(0, "jobs", "release", "expired-1")
  expect(await run(1, "jobs", "release", "expired-1")).toContain("not held")
  expect(await run(0, "jobs", "discard", "--all")).toContain("discarded 1 held job")
  await counts({ succeeded: 31, cancelled: 1, held: undefined })
})
