/** Measures a node's memory while one dashboard follows a log and many simulated ones poll. */
import * as Http from "node:http"
import { setTimeout as sleep } from "node:timers/promises"
import { LocalCluster, type Node, request } from "../e2e/LocalCluster.ts"
import { Browser } from "./Browser.ts"
import { Heap } from "./Heap.ts"
import * as Visit from "./Visit.ts"

/** Sends dashboard requests and function calls as fast as the node responds. */
const load = (node: Node, token: string) => {
  const agent = new Http.Agent({ keepAlive: true, maxSockets: 4 })
  const headers = { authorization: `Bearer ${token}`, origin: "null" }
  const paths = ["/system/status", "/system/members", "/system/functions?limit=100", "/function/hello"]
  let isOn = true
  let answers = 0
  const one = async () => {
    for (let at = 0; isOn; at++) {
      const { status } = await request(`${node.http}${paths[at % paths.length]}`, { headers, agent })
      if (status !== 200) throw new Error(`${paths[at % paths.length]}: ${status}`)
      answers++
    }
  }
  const all = Promise.all([one(), one(), one(), one()])
  return {
    answers: () => answers,
    stop: async () => {
      isOn = false
      await all
      agent.destroy()
    }
  }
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
    const pages = load(node, await Visit.tokenOf(node))
    /** Runs for a fraction of the duration, or longer if needed to reach the minimum response count. */
    const work = async (share: number, least: number) => {
      const from = pages.answers()
      await sleep(minutes * 60_000 * share)
      while (pages.answers() - from < least) await sleep(100)
    }
    await work(0.35, leastAnswers / 2)
    const [before, first] = [await heap.size(), pages.answers()]
    await work(0.65, leastAnswers)
    const [after, last] = [await heap.size(), pages.answers()]
    await pages.stop()
    heap.close()
    await page.shows("a line")
    return { before, after, answers: last - first }
  } finally {
    await browser[Symbol.asyncDispose]()
    await cluster.stop()
  }
}
