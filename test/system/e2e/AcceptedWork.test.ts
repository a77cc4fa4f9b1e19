/** Crosses each kind of accepted work with each planned change, as in the manual's table of planned changes (F3).
 *
 * Each piece of work reports to a server in the test, which holds it until the change is under way. One function is
 * grouped and one is not, and both have all kinds of work at once. */
import { assert, describe, it, onTestFinished } from "@effect/vitest"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { write } from "../../bundler/Project.ts"
import { type Answer, ended, LocalCluster, type Node, request, type Run, shoal, waitUntil } from "./LocalCluster.ts"
import { Trial } from "./UpgradeTrial.ts"

const manual = Fs.readFileSync(Path.join(import.meta.dirname, "../../../docs/reference/guarantees.md"), "utf8")
const names = ["alone", "grouped"]
const cutOff = "cut off a stream"

const source = (revision: number): string => `export default async (request, env, context) => {
  const kind = new URL(request.url).pathname.slice(1)
  const report = async (event) => (await fetch(env.REPORTS + "/" + kind + "/" + event, { method: "POST" })).text()
  const work = () => report("began").then(() => report("finished"))
  if (kind === "stream") return new Response(new ReadableStream({ start: (it) => it.enqueue(new Uint8Array(1)) }))
  if (kind === "task") context.waitUntil(work())
  else if (kind !== "") await work()
  return new Response(kind, { headers: { "x-revision": "${revision}" } })
}`

/** A project on a node, and the server that its work reports to. */
class Shop {
  /** Paths such as `/alone/task/began`. */
  readonly events: Array<string> = []
  readonly cluster: LocalCluster
  readonly node: Node
  /** The node that takes commands. */
  url: string
  readonly #held = new Map<string, Array<Http.ServerResponse>>(["call", "task", "job"].map((kind) => [kind, []]))
  readonly #server = Http.createServer(({ url = "" }, response) => {
    this.events.push(url)
    const [, , kind = "", event] = url.split("/")
    const held = event === "began" ? this.#held.get(kind) : undefined
    if (held === undefined) response.end()
    else held.push(response)
  })

  constructor(cluster: LocalCluster) {
    this.cluster = cluster
    this.node = cluster.node("n1")
    this.url = this.node.http
  }

  async open(): Promise<void> {
    await once(this.#server.listen(0, "127.0.0.1"), "listening")
    onTestFinished(() => this.#server.close().closeAllConnections())
    await this.deploy(1)
  }

  /** Lets one kind of work continue. */
  release(kind: string): void {
    for (const response of this.#held.get(kind) ?? []) response.end()
    this.#held.delete(kind)
  }

  attempt(...args: ReadonlyArray<string>): Promise<Run> {
    return shoal(args, { cwd: Path.join(this.cluster.folder, "shop"), env: { SHOAL_SERVER: this.url } })
  }

  async run(...args: ReadonlyArray<string>): Promise<void> {
    const { code, stderr } = await this.attempt(...args)
    assert.strictEqual(code, 0, stderr)
  }

  write(revision: number, functions = names): void {
    const { port } = this.#server.address() as AddressInfo
    const settings = (name: string) => ({
      env: { REPORTS: `http://127.0.0.1:${port}/${name}` },
      limits: { timeoutMs: 120_000 },
      connections: { streams: true, drainMs: 500 },
      ...name === "grouped" && { group: "shop" }
    })
    write(Path.join(this.cluster.folder, "shop"), {
      "shoal.json": JSON.stringify({ name: "shop", functions }),
      ...Object.fromEntries(functions.flatMap((name) => [
        [`${name}/function.json`, JSON.stringify(settings(name))],
        [`${name}/index.js`, source(revision)]
      ]))
    })
  }

  deploy(revision: number): Promise<void> {
    this.write(revision)
    return this.run("deploy")
  }

  awaitEvents(kinds: ReadonlyArray<string>, event: string): Promise<boolean> {
    const expected = names.flatMap((name) => kinds.map((kind) => `/${name}/${kind}/${event}`))
    return waitUntil(expected.join(), () => expected.every((each) => this.events.includes(each)))
  }

  awaitLog(text: string): Promise<boolean> {
    return waitUntil(`the log to say "${text}"`, () => this.node.stderr.includes(text))
  }

  countCutStreams(name: string): number {
    return this.node.stderr.split("\n").filter((line) => line.includes(cutOff) && line.includes(name)).length
  }
}

interface Change {
  /** The `--infrastructure` of an upgrade. */
  readonly upgrade?: string
  readonly stopsNode?: true
  readonly refusesWaitingJobs?: true
  readonly prepare?: (shop: Shop) => Promise<void>
  /** May resolve only once the work has ended. */
  readonly make: (shop: Shop, trial: Trial | undefined) => Promise<unknown>
}

const remove = (remaining: Array<string>): Change => ({
  refusesWaitingJobs: true,
  make: async (shop) => {
    shop.write(1, remaining)
    const { code, stderr, stdout } = await shop.attempt("deploy", "--prune", "--json")
    assert.notStrictEqual(code, 0)
    assert.include(stdout + stderr, "data-left-behind")
    await shop.run("deploy", "--prune", "--start-empty")
  }
})

const upgrade = (infrastructure: string): Change => ({
  upgrade: infrastructure,
  stopsNode: true,
  make: async (_, trial) => {
    assert.isDefined(trial)
    await trial.offer("1.1.0")
    await trial.until("the upgrade to end", ({ release }) => release?.phase === "over")
    assert.strictEqual((await trial.settled()).version, "1.1.0")
  }
})

const changes: Readonly<Record<string, Change>> = {
  "a deploy": { make: (shop) => shop.deploy(2) },
  "a rollback": { prepare: (shop) => shop.deploy(2), make: (shop) => shop.run("rollback", "--project", "shop") },
  "a rename": remove(names.map((name) => `${name}-renamed`)),
  "a prune": remove(["other"]),
  "a function's restart": { make: (shop) => Promise.all(names.map((name) => shop.run("restart", name))) },
  "a node's restart": {
    stopsNode: true,
    make: async (shop) => {
      shop.node.kill("SIGTERM")
      await ended(shop.node)
      shop.url = (await shop.cluster.again(shop.node)).http
    }
  },
  "a leave": {
    stopsNode: true,
    make: async (shop) => {
      const { http } = await shop.cluster.add("n2")
      await shop.cluster.settled(2)
      await shop.run("leave")
      await ended(shop.node)
      shop.url = http
    }
  },
  "an upgrade with new processes": upgrade("processes"),
  "an upgrade in place": upgrade("in-place")
}

/** Starts every kind of work in one function. */
const begin = async ({ url }: Shop, name: string) => {
  const post = (path: string, headers = {}) => request(`${url}${path}`, { method: "POST", headers })
  const call = post(`/function/${name}/call`).then(({ body }) => body, String)
  const stream = (await fetch(`${url}/function/${name}/stream`)).text().then(() => "ended", () => "closed")
  await post(`/function/${name}/task`)
  await post(`/async-function/${name}/job`)
  const waiting = await post(`/async-function/${name}/waiting`, { "x-shoal-delay": "1h" })
  return { name, call, stream, waitingId: (JSON.parse(waiting.body) as { readonly callId: string }).callId }
}

/** Releases the work in the order in which a node waits for it, so that each kind is the last to hold it up. */
const release = async (shop: Shop, { stopsNode }: Change): Promise<void> => {
  if (stopsNode) await shop.awaitLog("leaving the cluster")
  else await waitUntil("the streams to close", () => names.every((name) => shop.countCutStreams(name) > 0))
  shop.release("job")
  if (stopsNode) await shop.awaitLog("waiting for in-flight calls")
  shop.release("call")
  if (stopsNode) await shop.awaitLog("waiting for waitUntil tasks")
  // An instance that did not wait for its task would stop in this time.
  await sleep(500)
  shop.release("task")
}

describe("accepted work", () => {
  it.each(Object.entries(changes))("survives %s", async (_, change) => {
    const args = [`--infrastructure=${change.upgrade}`]
    const trial = change.upgrade === undefined ? undefined : await Trial.start({ size: 1, perSecond: 60, args })
    const cluster = trial?.cluster ?? await LocalCluster.start(1)
    onTestFinished(() => (trial ?? cluster).stop())
    const shop = new Shop(cluster)
    await shop.open()
    await change.prepare?.(shop)
    const started = await Promise.all(names.map((name) => begin(shop, name)))
    await shop.awaitEvents(["call", "task", "job"], "began")

    await Promise.all([change.make(shop, trial), release(shop, change)])

    await shop.awaitEvents(["call", "task", "job"], "finished")
    for (const { call, name, stream, waitingId } of started) {
      assert.deepStrictEqual([await call, await stream, shop.countCutStreams(name)], ["call", "closed", 1])
      if (!change.refusesWaitingJobs) await shop.run("jobs", "retry", waitingId)
    }
    if (!change.refusesWaitingJobs) await shop.awaitEvents(["waiting"], "finished")
    assert.strictEqual(new Set(shop.events).size, shop.events.length, "nothing ran twice")
    assert.notMatch(shop.node.stderr, /cut off \d+ waitUntil/)
    assert.include(manual, cutOff)
  })

  it("names the tasks that outlast their timeout when a node stops", async () => {
    const cluster = await LocalCluster.start(1)
    onTestFinished(() => cluster.stop())
    const shop = new Shop(cluster)
    await shop.open()
    await Promise.all(names.map((name) => shop.run("deploy", `./${name}`, "--timeout", "2s")))
    for (const name of [...names, ...names]) await shop.node.call(`/function/${name}/task`)

    shop.node.kill("SIGTERM")
    await ended(shop.node)

    const lines = shop.node.stderr.split("\n").filter((line) => line.includes("cut off 2 waitUntil tasks"))
    assert.sameMembers(lines.map((line) => names.find((name) => line.includes(name))), names)
  })

  it("survives a pause of 300 ms in calls that need five sixths of their timeout", async () => {
    const cluster = await LocalCluster.start(2)
    onTestFinished(() => cluster.stop())
    const [entry, paused] = [cluster.node("n1"), cluster.node("n2")]
    const bundle = btoa(`export default async (request) => {
      await new Promise((done) => setTimeout(done, Number(new URL(request.url).search.slice(1))))
      return new Response()
    }`)
    await paused.json("/system/functions", { service: "report", node: "n2", limits: { timeoutMs: 6000 }, bundle })
    // Each slow call causes a ping, which refines the estimate of the round trip.
    for (let pings = 0; pings < 30; pings++) await entry.call("/function/report?50")

    const calls: Array<Promise<Answer>> = []
    for (let sent = 0; sent < 12; sent++) {
      calls.push(entry.call("/function/report?5000"))
      await sleep(300)
    }
    paused.kill("SIGSTOP")
    await sleep(300)
    paused.kill("SIGCONT")

    const results = (await Promise.all(calls)).map(({ headers, status }) => [status, headers["x-shoal-node"]])
    assert.deepStrictEqual(results, calls.map(() => [200, "n2"]))
  })
})
