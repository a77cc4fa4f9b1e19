/** Measures how evenly deploys spread over real nodes. */
import { LocalCluster } from "../../system/e2e/LocalCluster.ts"

/** Deploys 40 functions through one of four nodes, and returns how many each node serves. */
export const spread = async (): Promise<ReadonlyArray<number>> => {
  const cluster = await LocalCluster.start(4)
  try {
    const entry = cluster.node("n1")
    const hosts: Array<string> = []
    for (let i = 0; i < 40; i++) {
      const body = JSON.stringify({ service: `f${i}`, bundle: btoa(`export default () => new Response("${i}")`) })
      await entry.call("/system/functions", { method: "POST", body, headers: { "content-type": "application/json" } })
      const response = await entry.call(`/function/f${i}`)
      if (response.status !== 200) throw new Error(`f${i} failed: ${response.body}`)
      hosts.push(String(response.headers["x-shoal-node"]))
    }
    return cluster.alive.map(({ name }) => hosts.filter((host) => host === name).length)
  } finally {
    await cluster.stop()
  }
}
