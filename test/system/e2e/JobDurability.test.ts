/** The short form of `npm run bench -- job-durability`, and the PostgreSQL store in a real node. */
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import { LocalPostgres, password } from "../../platform/jobs/store/LocalPostgres.ts"
import { crash, JobTrial, replaceAll, urlsOf } from "./JobTrial.ts"
import { LocalCluster, shoal, waitUntil } from "./LocalCluster.ts"

describe("the embedded job store", () => {
  const load = { jobs: 400, delay: "2s" }
  let cluster: LocalCluster
  let trial: JobTrial

  beforeAll(async () => {
    cluster = await LocalCluster.start(3, { env: { SHOAL_LINGER: "200ms" } })
    trial = new JobTrial(urlsOf(cluster))
    await trial.start()
  })

  afterAll(async () => {
    trial.stop()
    await cluster.stop()
  })

  it("runs each job once while every machine is replaced", async () => {
    expect(await trial.run(load, () => replaceAll(cluster))).toMatchObject({ accepted: 400, lost: 0, repeated: 0 })
  })

  it("loses no job when all nodes are killed", async () => {
    expect(await trial.run(load, () => crash(cluster, 3, "kept"))).toMatchObject({ accepted: 400, lost: 0 })
  })

  it("loses no job when two disks are lost", async () => {
    expect(await trial.run(load, () => crash(cluster, 2, "lost"))).toMatchObject({ accepted: 400, lost: 0 })
    expect(cluster.nodes.map(({ stderr }) => stderr).join()).not.toContain("ExperimentalWarning")
  })
})

it("keeps serving calls while PostgreSQL is down, and never reveals its password", async () => {
  const postgres = new LocalPostgres()
  await postgres.start()
  const cluster = await LocalCluster.start(1, { env: postgres.env })
  const trial = new JobTrial(urlsOf(cluster))
  try {
    await trial.start()
    const node = cluster.node("n1")
    const result = await trial.run({ jobs: 100, delay: "1s" }, async () => {
      await postgres.stop()
      const refused = await node.call("/async-function/report", { method: "POST" })
      expect([refused.status, refused.body]).toEqual([
        503,
        expect.stringContaining("cannot use PostgreSQL at 127.0.0.1")
      ])
      expect((await node.call("/function/report")).body).toBe("ready")
      await waitUntil("the outage to be logged", () => node.stderr.includes("the job queue is unavailable"))
      const doctor = await shoal(["doctor", "--server", node.http])
      const status = await node.call("/system/status")
      expect([node.stdout, node.stderr, refused.body, doctor.stdout, doctor.stderr, status.body].join()).not.toContain(
        password
      )
      await postgres.start()
    })
    expect(result).toMatchObject({ accepted: 100, lost: 0 })
  } finally {
    trial.stop()
    await cluster.stop()
    await postgres.remove()
  }
})
