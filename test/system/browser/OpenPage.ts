/** Measures a node's memory while one dashboard follows a log and many simulated ones poll. */
import * as Http from "node:http"
import { LocalCluster, type Node, request } from "../e2e/LocalCluster.ts"
import { Browser } from "./Browser.ts"
import { Heap } from "./Heap.ts"
import * as Visit from "./Visit.ts"

/** Sends dashboard requests and function calls as fast as the node responds, for at least `ms` and at least `least`
 * responses. Returns the number of responses. */
const load = async (node: Node, token: string, { least, ms }: { readonly ms: number; readonly least: number }) => {
  const agent = new Http.Agent({ keepAlive: true, maxSockets: 4 })
  const headers = { authorization: `Bearer ${token}`, origin: "null" }
  const paths = ["/system/status", "/system/members", "/system/functions?limit=100", "/function/hello"]
  const endsAt = performance.now() + ms
  let answers = 0
  const one = async () => {
    for (let at = 0; performance.now() < endsAt || answers < least; at++) {
      const { status } = await request(`${node.http}${paths[at % paths.length]}`, { headers, agent })
      if (status !== 200) throw new Error(`${paths[at % paths.length]}: ${status}`)
      answers++
    }
  }
  await Promise.all([one(), one(), one(), one()]).finally(() => agent.destroy())
  return answers
}

export interface Measured {
  /** The heap size in bytes, a third of the way through the run. */
  readonly before: number
  readonly after: number
  /** The number of responses between the two measurements. */
  readonly answers: number
}

/** Fewer responses would not reveal a per-request leak. */
const leastAnswers = 2000

/** The maximum allowed growth ratio. */
export const most = 1.05

export const measure = async (minutes: number): Promise<Measured> => {
  const cluster = await LocalCluster.start(1, { execArgv: ["--inspect=127.0.0.1:0"] })
  const browser = await Browser.start()
  try {
    const node = cluster.node("n1")
    // Log only once, since a filling log buffer would look like a leak.
    await Visit.deploy(node, "hello", "console.log('a line'); export default () => new Response('hello')")
    const page = await browser.page()
    await Visit.unlock(page, node)
    await page.click("hello")
    await page.click("Log", "[role=tab]")
    const heap = await Heap.of(() => node.stderr)
    const token = await Visit.tokenOf(node)
    await load(node, token, { ms: minutes * 60_000 * 0.35, least: leastAnswers / 2 })
    const before = await heap.size()
    const answers = await load(node, token, { ms: minutes * 60_000 * 0.65, least: leastAnswers })
    const after = await heap.size()
    heap.close()
    await page.shows("a line")
    return { before, after, answers }
  } finally {
    await browser[Symbol.asyncDispose]()
    await cluster.stop()
  }
}
