import { describe, expect, it } from "@effect/vitest"
import { once } from "node:events"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import { text } from "node:stream/consumers"
import * as JobHeaders from "../../../../src/contract/protocol/JobHeaders.ts"
import * as JobLink from "../../../../src/contract/protocol/JobLink.ts"
import type * as Link from "../../../../src/contract/protocol/Link.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const items = ({ control }: Nodes.Node) => control.seen("offerJob")

/** Makes an async call, and answers it as the store would. */
const enqueue = async (node: Nodes.Node, path: string, asking: Nodes.Asking = {}, refusal?: JobLink.Refusal) => {
  const index = items(node).length
  const response = Nodes.call(node, `/async-function/${path}`, { method: "POST", ...asking })
  await Nodes.until(() => items(node).length > index)
  const [offer, reply] = items(node)[index] ?? expect.unreachable()
  reply.end(refusal ?? {})
  return { offer, response: await response }
}

let lastJob = 0

const deliver = (node: Nodes.Node, name: string, request: Partial<JobLink.Request> = {}, attempt = 1) => {
  const job = {
    id: `job-${++lastJob}`,
    function: name,
    request: JobLink.encodeRequest({ url: "/", headers: [], body: "", ...request })
  }
  return node.control.link.ask("deliverJob", { job, attempt })
}

/** Responds with the status in the path. */
const handler: Fakes.Handler = ({ url }, stream) =>
  Fakes.reply(stream, "result", { status: Number(url.slice(1)) || 200 })

const work = Fakes.manifestOf("work")

describe.each([true, false])("async calls, with fast HTTP: %s", (fastHttp) => {
  const headers = { connection: "keep-alive" }

  it("stores the request without reserved headers, and responds with the job's ID", async () => {
    await using cluster = await Nodes.start({ handler, functions: [work], clients: { fastHttp } })
    const sent = { ...headers, "x-shoal-delay": "2m", "x-shoal-schedule": "forged", "x-call-id": "mine", "x-team": "a" }
    const { offer, response } = await enqueue(cluster.first, "work:canary/a?b=1", { headers: sent, body: "héllo" })
    expect([response.status, response.headers["x-call-id"], JSON.parse(response.text)])
      .toEqual([202, offer.id, { callId: offer.id }])
    expect(offer).toMatchObject({ function: "work", delayMs: 120_000, isCustomId: false })
    const request = JobLink.decodeRequest(offer.request)
    expect(request).toMatchObject({ ref: "canary", url: "/a?b=1", body: Buffer.from("héllo").toString("base64") })
    expect(request?.headers.map(([name]) => name).filter((name) => name.startsWith("x-"))).toEqual([
      "x-team",
      "x-forwarded-for"
    ])
    expect((await enqueue(cluster.first, "work", { headers: sent })).offer.id).not.toBe(offer.id)
    expect(cluster.first.executor.started).toEqual([])
  })

  it("rejects bad requests without storing them", async () => {
    const site: Link.Version = { ...Fakes.manifestOf("site"), options: { static: {} } }
    await using cluster = await Nodes.start({ handler, functions: [work, site], clients: { fastHttp } })
    const large = new Uint8Array(1024 * 1024 + 1)
    const cases: ReadonlyArray<readonly [string, Nodes.Asking, number]> = [
      ["missing", {}, 404],
      ["work:missing", {}, 404],
      ["site", {}, 400],
      ["work", { method: "GET" }, 405],
      ["work", { body: large }, 413],
      ["work", { body: large, headers: { "transfer-encoding": "chunked" } }, 413],
      ["work", { headers: { "x-shoal-delay": "31d" } }, 400],
      ["work", { headers: { "x-shoal-delay": "-1" } }, 400],
      ["work", { headers: { "idempotency-key": "k".repeat(256) } }, 400],
      ["work", { headers: { "x-callback-url": "http://hooks.test" } }, 400]
    ]
    for (const [name, asking, status] of cases) {
      const request = { method: "POST", ...asking, headers: { ...headers, ...asking.headers } }
      expect((await Nodes.call(cluster.first, `/async-function/${name}`, request)).status, name).toBe(status)
    }
    expect(items(cluster.first)).toEqual([])
  })
})

describe("async calls", () => {
  it("derives the ID from the function and the idempotency key", async () => {
    await using cluster = await Nodes.start({ handler, functions: [work, Fakes.manifestOf("other")], count: 2 })
    const idOf = async (node: Nodes.Node, name: string) =>
      (await enqueue(node, name, { headers: { "idempotency-key": "order 1" } })).offer.id
    const id = await idOf(cluster.first, "work")
    expect(await idOf(cluster.second, "work")).toBe(id)
    expect(await idOf(cluster.first, "other")).not.toBe(id)
  })

  it("marks a refusal as retryable only if a retry cannot duplicate the job", async () => {
    await using cluster = await Nodes.start({ handler, functions: [work] })
    const refuse = async (mayBeStored: boolean, headers = {}) => {
      const refusal = { reason: "unavailable", message: "no disk", mayBeStored } as const
      return Nodes.errorOf((await enqueue(cluster.first, "work", { headers }, refusal)).response)
    }
    expect(await refuse(false)).toMatchObject({ message: "no disk", retryable: true })
    expect(await refuse(true)).toMatchObject({ retryable: false })
    expect(await refuse(true, { "idempotency-key": "k" })).toMatchObject({ retryable: true })
  })

  it("leaves the path to the function on a domain", async () => {
    await using cluster = await Nodes.start({ handler, functions: [work] })
    const values = [{ kind: "domain", name: "shop.test", value: { domain: "shop.test", function: "work" } }]
    cluster.first.control.link.notify("catalog", { functions: [], removed: [], whole: true, values })
    const request = { method: "POST", headers: { host: "shop.test" } }
    expect(await Nodes.call(cluster.first, "/async-function/work", request)).toMatchObject({
      status: 200,
      text: "result"
    })
  })
})

describe("job delivery", () => {
  it("reports the outcome of each attempt", async () => {
    await using cluster = await Nodes.start({ handler, functions: [work] })
    expect(await deliver(cluster.first, "work")).toEqual({ _tag: "Done" })
    expect(await deliver(cluster.first, "work", { url: "/500" })).toMatchObject({ _tag: "Retry" })
    expect(await deliver(cluster.first, "work", { url: "/500" }, 10)).toMatchObject({ _tag: "Dead" })
    expect(await deliver(cluster.first, "gone")).toMatchObject({
      _tag: "Dead",
      message: expect.stringContaining("no longer exists")
    })
    cluster.first.control.link.notify("draining", undefined)
    expect(await deliver(cluster.first, "work")).toEqual({ _tag: "Shed" })
  })

  it("does not start a job whose attempts all ended with its node", async () => {
    const once = { ...Fakes.manifestOf("once"), options: { jobs: { attempts: 1 } } }
    await using cluster = await Nodes.start({ handler, functions: [work, once] })
    const dead = { _tag: "Dead", message: expect.stringContaining("its node stopped") }
    expect([await deliver(cluster.first, "work", {}, 13), await deliver(cluster.first, "once", {}, 4)])
      .toEqual([dead, dead])
    expect(cluster.first.executor.started).toEqual([])
    expect(await deliver(cluster.first, "once", {}, 3)).toEqual({ _tag: "Done" })
    expect(await deliver(cluster.first, "work", {}, 12)).toEqual({ _tag: "Done" })
  })

  it("gives a job its next attempt after the limit was lowered", async () => {
    const before = { ...work, createdAt: 100 }
    const after = { ...work, version: "f".repeat(64), createdAt: 200, options: { jobs: { attempts: 1 } } }
    await using cluster = await Nodes.start({ handler, functions: [work] })
    const functions = [{ name: work.name, aliases: { live: after.version }, manifests: [before, after] }]
    cluster.first.control.link.notify("catalog", { whole: true, functions, removed: [] })
    expect(await deliver(cluster.first, "work", { deployedAt: 200 }, 8)).toMatchObject({ _tag: "Dead" })
    expect(await deliver(cluster.first, "work", { deployedAt: 100 }, 8)).toEqual({ _tag: "Done" })
  })

  it("forwards a job with a large body to a warm peer", async () => {
    let received = 0
    await using cluster = await Nodes.start({
      count: 2,
      functions: [work],
      handler: (_, stream) => {
        stream.onData = ({ length }) => {
          received += length
          stream.consumed(length)
        }
        stream.onEnd = () => Fakes.reply(stream, "")
      }
    })
    await Nodes.call(cluster.second, "/function/work")
    expect(await deliver(cluster.first, "work", { body: Buffer.alloc(1_000_000).toString("base64") })).toEqual({
      _tag: "Done"
    })
    expect([received, cluster.first.executor.started]).toEqual([1_000_000, []])
  })

  it("lets a synchronous call overtake waiting jobs", async () => {
    const started: Array<string> = []
    const finish: Array<() => void> = []
    await using cluster = await Nodes.start({
      functions: [Fakes.manifestOf("work", { concurrency: 1, instances: 1 })],
      handler: ({ url }, stream) => {
        started.push(url)
        finish.push(() => Fakes.reply(stream, ""))
      }
    })
    const queued = async () =>
      /^shoal_gateway_queued (\d+)/m.exec((await Nodes.call(cluster.first, "/metrics")).text)?.[1]
    const jobs = ["/a", "/b", "/c", "/d"].map((url) => deliver(cluster.first, "work", { url }))
    await Nodes.until(() => started.length === 1)
    while (await queued() !== "1");
    const live = Nodes.call(cluster.first, "/function/work/live")
    while (await queued() !== "2");
    for (let at = 0; at < 5; at++) {
      await Nodes.until(() => finish.length > at)
      finish[at]?.()
    }
    expect((await live).status).toBe(200)
    expect(await Promise.all(jobs)).toEqual(jobs.map(() => ({ _tag: "Done" })))
    expect(started).toEqual(["/a", "/b", "/live", "/c", "/d"])
  })

  it("sends the final result to an allowed callback, without following redirects", async () => {
    const seen: Array<object> = []
    await using server = Http.createServer((request, response) =>
      void text(request).then((body) => {
        seen.push({ url: request.url, body, ...request.headers })
        response.writeHead(request.url === "/moved" ? 307 : 200, { location: "/elsewhere" }).end()
      })
    ).listen(0, "127.0.0.1")
    await once(server, "listening")
    const host = `127.0.0.1:${(server.address() as AddressInfo).port}`
    const functions = [{ ...work, options: { jobs: { callbackHosts: [host] } } }, Fakes.manifestOf("other")]
    await using cluster = await Nodes.start({ handler, functions })
    await deliver(cluster.first, "work", { url: "/201", callback: `http://${host}/done` })
    await deliver(cluster.first, "work", { url: "/500", callback: `http://${host}/retrying` })
    await deliver(cluster.first, "work", { url: "/500", callback: `http://${host}/dead` }, 10)
    await deliver(cluster.first, "other", { callback: `http://${host}/unlisted` })
    expect(await deliver(cluster.first, "work", { callback: `http://${host}/moved` })).toEqual({ _tag: "Done" })
    expect(seen).toMatchObject([
      { url: "/done", body: "result", "x-function-status": "201", "x-function-name": "work" },
      { url: "/dead", "x-function-status": "500" },
      { url: "/moved" }
    ])
    expect(cluster.first.log.filter(({ message }) => message.includes("callback"))).toHaveLength(2)
  })
})

describe.each(["first", "second"] as const)("the exception of a job whose function runs on the %s node", (runner) => {
  const thrown = new Error("carte refusée at https://ada:hunter2@bank.test/pay?key=hunter2\nsecond line")
  const exception = "Error: carte refusée at https://bank.test/pay"

  const failing: Fakes.Handler = ({ url }, stream) => {
    if (url === "/thrown") return stream.error("handler-error", String(thrown.stack))
    if (url === "/long") return stream.error("handler-error", "x".repeat(1000))
    const value = url === "/malformed" ? "100%" : JobHeaders.encodeException(thrown)
    Fakes.reply(stream, "", { status: 500, headers: url === "/silent" ? [] : [[JobHeaders.exception, value]] })
  }

  const start = async (manifest: Link.Version) => {
    const cluster = await Nodes.start({ handler: failing, functions: [manifest], count: 2 })
    await Nodes.call(cluster[runner], "/function/work/silent")
    return cluster
  }

  it("becomes the job's error", async () => {
    await using cluster = await start(work)
    const errors: Array<string> = []
    for (const url of ["/thrown", "/reported", "/long", "/malformed", "/silent"]) {
      const outcome = await deliver(cluster.first, "work", { url })
      errors.push(outcome?._tag === "Retry" ? JobLink.errorOf(outcome) : "not retried")
    }

    expect(errors).toEqual([
      exception,
      exception,
      `${"x".repeat(160)}...`,
      "100%",
      "the function responded with status 500"
    ])
    expect(cluster[runner === "first" ? "second" : "first"].executor.started).toEqual([])
  })

  it("reaches neither a caller nor a callback", async () => {
    const seen: Array<string> = []
    await using server = Http.createServer((request, response) =>
      void text(request).then((body) => {
        seen.push(JSON.stringify([request.headers, body]))
        response.end()
      })
    ).listen(0, "127.0.0.1")
    await once(server, "listening")
    const host = `127.0.0.1:${(server.address() as AddressInfo).port}`
    await using cluster = await start({ ...work, options: { jobs: { callbackHosts: [host] } } })

    for (const url of ["/thrown", "/reported"]) {
      expect(await deliver(cluster.first, "work", { url, callback: `http://${host}/` }, 10)).toMatchObject({
        exception
      })
      const { headers, status, text: body } = await Nodes.call(cluster.first, `/function/work${url}`)
      expect(status).toBe(500)
      seen.push(JSON.stringify([headers, body]))
    }
    expect(seen).toHaveLength(4)
    expect(seen.join()).not.toContain("carte")
  })
})
