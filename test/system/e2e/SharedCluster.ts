/** One cluster of three nodes for the test files that stop no node and change no setting. Name such a file
 * `*.shared.test.ts`, so that it runs in the same process as the others. */
import process from "node:process"
import { afterAll, expect } from "vitest"
import { LocalCluster, shoal, waitUntil } from "./LocalCluster.ts"

let starting: Promise<LocalCluster> | undefined

const start = async (): Promise<LocalCluster> => {
  const cluster = await LocalCluster.start(3)
  // vitest has no hook for the end of a worker.
  const stop = () => cluster.alive.forEach((node) => node.kill("SIGKILL"))
  process.once("exit", stop).once("SIGTERM", () => {
    stop()
    process.kill(process.pid, "SIGTERM")
  })
  return cluster
}

/** Returns the cluster, and removes the calling file's functions after its last test. */
export const use = async (): Promise<LocalCluster> => {
  const cluster = await (starting ??= start())
  const list = (name: string) => cluster.node(name).json<ReadonlyArray<{ readonly name: string }>>("/system/functions")
  afterAll(async () => {
    for (const { name } of await list("n1")) {
      expect(await shoal(["remove", name, "--server", cluster.node("n1").http])).toMatchObject({ code: 0 })
    }
    for (const { name } of cluster.nodes) await waitUntil("the removal", async () => (await list(name)).length === 0)
  })
  return cluster
}
