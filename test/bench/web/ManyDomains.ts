/** Compares function calls on a node with 1,000 domains and on a node with one. */
import type { LocalCluster } from "../../system/e2e/LocalCluster.ts"
import { type Benchmark, compare, type Side, startCluster } from "./Comparison.ts"

const bundle = btoa(`export default () => new Response("hello")`)

export const run: Benchmark = async (settings) => {
  const clusters: Array<LocalCluster> = []
  const start = async (name: string, count: number): Promise<Side> => {
    const cluster = await startCluster()
    clusters.push(cluster)
    const node = cluster.node("n1")
    const domains = Array.from({ length: count }, (_, at) => `site-${at}.test`)
    while (domains.length > 0) {
      const body = JSON.stringify({ service: "hello", bundle, domains: domains.splice(0, 100) })
      const response = await node.call("/system/functions", { method: "POST", body })
      if (response.status !== 200) throw new Error(`the deploy failed: ${response.body}`)
    }
    return { name, url: `${node.http}/`, host: `site-${count - 1}.test` }
  }
  try {
    return [await compare(await start("calls with 1,000 domains", 1000), await start("1 domain", 1), settings)]
  } finally {
    await Promise.all(clusters.map((cluster) => cluster.stop()))
  }
}
