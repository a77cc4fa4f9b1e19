/** Serves `/function/NAME`, `/async-function/NAME` and domains without a socket, by the gateway's own rules. */
import * as Causes from "../../contract/protocol/Causes.ts"
import * as HeaderBlock from "../../contract/protocol/HeaderBlock.ts"
import * as JobHeaders from "../../contract/protocol/JobHeaders.ts"
import * as Target from "../../contract/protocol/Target.ts"
import { NodeHttp } from "../../os/net/NodeHttp.ts"
import * as JobKey from "../../platform/jobs/JobKey.ts"
import * as CallDepth from "../../runtime/executor/guest/CallDepth.ts"
import * as LogCapture from "../../runtime/executor/guest/LogCapture.ts"
import * as CallError from "../../runtime/gateway/dispatch/CallError.ts"
import { maxDepth } from "../../runtime/gateway/dispatch/DispatchState.ts"
import * as Hop from "../../runtime/gateway/forward/Hop.ts"
import * as ErrorPage from "../../runtime/gateway/http/ErrorPage.ts"
import * as HeaderFilter from "../../runtime/gateway/http/Headers.ts"
import type { Head } from "../../runtime/gateway/http/ResponseHeadCache.ts"
import * as Mount from "../../runtime/gateway/ingress/Mount.ts"
import { type Match, RouteTable } from "../../runtime/gateway/ingress/RouteTable.ts"
import * as StaticRequest from "../../runtime/gateway/ingress/StaticRequest.ts"
import type { Result } from "../../runtime/gateway/jobs/JobCall.ts"
import * as JobRules from "../../runtime/gateway/jobs/JobRules.ts"
import type { Enqueue } from "../../sdk/Handler.ts"
import type { MemorySite, Visit } from "./bundle/MemorySite.ts"
import * as Globals from "./Globals.ts"
import type { Instance } from "./Instance.ts"
import type { MemoryCall } from "./MemoryCall.ts"
import { type Entry, MemoryQueue } from "./MemoryQueue.ts"
import type { Steps } from "./Steps.ts"
import type { Timeline } from "./Timeline.ts"
import type { Version } from "./Versions.ts"

/** Tells the timeline that a caller is waiting. */
export type Wait = <A>(promise: Promise<A>) => Promise<A>

type Refuse = Visit["refuse"]

interface Intake {
  readonly header: (name: string) => string | undefined
  readonly refuse: Refuse
}

interface Incoming {
  readonly callId: string
  readonly method: string
  readonly origin: string
  /** The path and query as the client sent them. */
  readonly url: string
  readonly target: Match
  readonly headers: HeaderBlock.HeaderBlock
  readonly body: Uint8Array
  readonly depth: number
  readonly client: string | undefined
}

/** The domain is reserved, so a request that bypasses `fetch` reaches no real node. */
export const server: string = "http://shoal.invalid"

/** Like a node, a test of bundles sends browsers an error page. */
const makeRefuse = (visit: Parameters<typeof ErrorPage.render>[0], isDeployed: boolean): Refuse => (reason, detail) => {
  const { body, type } = ErrorPage.render(isDeployed ? visit : { ...visit, request: { headers: {} } }, reason, detail)
  const headers = { "content-type": type, "x-call-id": visit.callId, ...isDeployed && { "cache-control": "no-store" } }
  return new Response(body, { status: CallError.status(reason), headers })
}

const dispatch = (instance: Instance, { body, headers, target, url, ...head }: Incoming): MemoryCall => {
  const keepPrefix = Mount.keepsPrefix(instance.version.options, target)
  const mount = { match: target, url, origin: head.origin, keepPrefix, proxyPrefix: undefined }
  return instance.call({ ...head, ...Mount.apply(mount, headers) }, body)
}

/** A node's HTTP parser counts the bytes of the URL, the names and the values. */
const hasLargeHead = ({ headers, url }: Incoming, received: object): boolean =>
  HeaderBlock.exceeds(headers, Hop.maxHeaders) ||
  url.length + Object.entries(received).flat().join("").length >= NodeHttp.maxHeaderSize

const drain = async (call: MemoryCall): Promise<void> => {
  while (await call.read() !== undefined);
}

const toResponse = (call: MemoryCall, { fields, length, status }: Head, { callId, method }: Incoming, wait: Wait) => {
  const headers = new Headers({ "x-call-id": callId, "x-shoal-version": "test" })
  for (let at = 0; at < fields.length; at += 2) headers.append(fields[at] ?? "", fields[at + 1] ?? "")
  if (length !== undefined) headers.set("content-length", String(length))
  if (method === "HEAD" || [204, 205, 304].includes(status)) return new Response(null, { status, headers })

  const body = new ReadableStream<Uint8Array>(
    {
      pull: async (controller) => {
        const chunk = await (call.stream.finished ? call.read() : wait(call.read()))
        if (chunk !== undefined) controller.enqueue(chunk)
        else if (call.failure === undefined) controller.close()
        else controller.error(new TypeError(`the response was cut short: ${call.failure}`))
      },
      cancel: () => call.abort("peer-lost")
    },
    { highWaterMark: 0 }
  )
  return new Response(body, { status, headers })
}

export class MemoryGateway {
  readonly queue: MemoryQueue
  readonly #instances: ReadonlyMap<string, Instance>
  readonly #timeline: Timeline
  readonly #steps: Steps
  readonly #routes = new RouteTable()
  readonly #sites = new Map<string, Promise<MemorySite>>()
  readonly #isDeployed: boolean
  #calls = 0
  #jobs = 0

  constructor(
    timeline: Timeline,
    instances: ReadonlyMap<string, Instance>,
    { steps, versions }: { readonly steps: Steps; readonly versions: ReadonlyArray<Version> }
  ) {
    this.#steps = steps
    this.queue = new MemoryQueue(timeline, (entry) => this.#deliver(entry))
    this.#timeline = timeline
    this.#instances = instances
    this.#isDeployed = versions.some(({ deployed }) => deployed !== undefined)

    const routes = versions.flatMap(({ deployed, name }) =>
      deployed?.domains.map((domain) => ({ domain, function: name })) ?? []
    )
    for (const route of routes) {
      const rival = routes.find((other) => other.domain === route.domain && other.function !== route.function)
      if (rival !== undefined) throw new Error(`${route.function} and ${rival.function} both declare ${route.domain}`)
      this.#routes.update(route.domain, route)
    }
  }

  /** Whether a URL names the node, or the host of a function's domain. */
  serves(url: string): boolean {
    return url.startsWith(`${server}/`) || this.#routes.hasHost(URL.parse(url)?.host ?? "")
  }

  async serve(request: Request, wait: Wait): Promise<Response> {
    const { method, signal } = request
    const { host, origin, pathname, search } = new URL(request.url)
    const url = pathname + search
    const body = new Uint8Array(await request.arrayBuffer())
    const hasLength = request.body !== null || (this.#isDeployed && ["PATCH", "POST", "PUT"].includes(method))
    const received: Record<string, string | undefined> = {
      ...Object.fromEntries([...CallDepth.headersFor(pathname) ?? [], ...request.headers]),
      ...hasLength && { "content-length": String(body.length) },
      host
    }
    const callId = HeaderFilter.callId(received["x-call-id"]) ?? `call-${++this.#calls}`
    const visit = { callId, url, hasBody: body.length > 0, request: { method, headers: received } }
    const refuse = makeRefuse(visit, this.#isDeployed)
    signal.throwIfAborted()

    const target = this.#routes.resolve(host, url)
    const instance = typeof target === "object" ? this.#instances.get(target.name) : undefined
    if (typeof target !== "object" || instance === undefined) {
      return refuse("not-found", { message: "no such function" })
    }

    // A test can play any visitor, like a trusted proxy.
    const client = received["x-forwarded-for"] ?? "127.0.0.1"
    const headers = HeaderFilter.request(received, { address: client, trusted: true })
    const depth = HeaderFilter.depth(received[CallDepth.header])
    const incoming = { callId, method, origin, url, target, headers, body, client, depth }
    if (this.#isDeployed && hasLargeHead(incoming, received)) return refuse("headers-too-large")
    if (target.isAsync) return this.#accept(instance, incoming, { refuse, header: (name) => received[name] })

    const { deployed, limits: { bodyBytes } } = instance.version
    if (deployed?.files !== undefined && StaticRequest.mayBeFile(deployed.manifest, visit)) {
      const site = this.#openSite(deployed.manifest, deployed.files)
      const served = Globals.run(undefined, async () => (await site).serve({ ...visit, refuse }, target))
      const file = await served.finally(this.#timeline.hold("transfers"))
      if (file !== undefined) return file
    }
    if (depth > maxDepth) {
      return refuse("loop", { message: `function calls are nested more than ${maxDepth} levels deep` })
    }
    if (body.length > bodyBytes) {
      return refuse("body-too-large", { message: `the request body exceeds the limit of ${bodyBytes} bytes` })
    }

    const call = dispatch(instance, incoming)
    signal.addEventListener("abort", () => call.abort("peer-lost"))
    const head = await wait(call.reply)
    request.signal.throwIfAborted()
    if (head !== undefined) return toResponse(call, head, incoming, wait)
    const idempotent = method !== "POST" && method !== "PATCH"
    return refuse(call.failure ?? "bad-reply", { idempotent, message: call.startError })
  }

  /** Enqueues a job as a node does, so no fault of the test applies. */
  readonly enqueue: Enqueue = async (name, message, { delayMs, idempotencyKey = "", path: url = "" } = {}) => {
    const id = JobKey.toId(name, idempotencyKey)
    const body = Buffer.from(JSON.stringify(message))
    const request = { url, headers: [["content-length", String(body.length)]] as const, body: body.toString("base64") }
    const version = this.#instances.get(name)?.version
    if (version !== undefined) this.queue.offer(version, id, request, delayMs)
    return id
  }

  async close(): Promise<void> {
    for (const site of await Promise.all(this.#sites.values())) site.close()
  }

  #openSite(...[manifest, files]: ConstructorParameters<typeof MemorySite>): Promise<MemorySite> {
    const open = async (): Promise<MemorySite> =>
      new (await import("./bundle/MemorySite.ts")).MemorySite(manifest, files)
    const site = this.#sites.get(manifest.name) ?? Globals.run(undefined, open)
    this.#sites.set(manifest.name, site)
    return site
  }

  #accept({ version }: Instance, incoming: Incoming, { header, refuse }: Intake): Response {
    const { body, client, headers, method, target: { ref, url } } = incoming
    const cancelled = JobRules.findCancelled(method, url)
    if (cancelled !== undefined) {
      return Response.json({ callId: cancelled, state: this.queue.cancel(version, cancelled) })
    }
    if (method !== "POST") return refuse("method-not-allowed", JobRules.wrongMethod)
    const message = JobRules.findProblem(version, header)
    if (message !== undefined) return refuse("bad-request", { message })
    const limit = JobRules.bodyLimitOf(version, url)
    if (body.length > limit) return refuse("body-too-large", JobRules.tooLarge(limit))

    // The test's own jobs are not steps.
    const fault = LogCapture.currentCall.getStore() === undefined ? undefined : this.#steps.take()
    const fail = () =>
      refuse("unavailable", { message: "the test has made this step fail", begun: true, idempotent: key !== undefined })
    const key = header("idempotency-key")
    if (fault !== undefined && fault.applied !== true) return fail()

    const id = key === undefined ? `job-${++this.#jobs}` : JobKey.toId(version.name, key)
    const request = {
      ref,
      url,
      client,
      headers: JobRules.headersOf(headers, body),
      body: Buffer.from(body).toString("base64")
    }
    const state = this.queue.inspect(id)
    if (state === undefined) {
      this.queue.replace(version, id, request, JobRules.parseDelay(header("x-shoal-delay") ?? "0"))
    }
    if (fault !== undefined) return fail()
    return Response.json(JobRules.describeReceipt(id, { duplicate: state && { state } }), {
      status: 202,
      headers: { "x-call-id": id }
    })
  }

  async #deliver({ record: { attempts, function: name, id }, request }: Entry): Promise<Result> {
    const instance = this.#instances.get(name)
    if (instance === undefined) return { _tag: "Failed", reason: "not-found", detail: {} }

    const { client, ref, url } = request
    const base = Target.prefix + Target.format(name, ref)
    const call = dispatch(instance, {
      callId: id,
      method: "POST",
      origin: server,
      url: base + url,
      target: { name, ref, url, base },
      headers: HeaderBlock.fromPairs([...request.headers, [JobHeaders.attempt, String(attempts)]]),
      body: Buffer.from(request.body, "base64"),
      depth: 0,
      client
    })
    const head = await call.reply
    await drain(call)
    const exception = call.exception && Causes.summarizeError(call.exception)
    return head === undefined || call.failure !== undefined
      ? { _tag: "Failed", reason: call.failure ?? "bad-reply", detail: { begun: true }, exception }
      : { _tag: "Responded", head, body: undefined, exception }
  }
}
