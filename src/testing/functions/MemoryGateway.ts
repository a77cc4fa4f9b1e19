/** Serves `/function/NAME` and `/async-function/NAME` without a socket, with the gateway's own rules and errors. */
import * as HeaderBlock from "../../platform/functions/protocol/HeaderBlock.ts"
import * as JobHeaders from "../../platform/functions/protocol/JobHeaders.ts"
import * as Target from "../../platform/functions/protocol/Target.ts"
import * as CallDepth from "../../runtime/executor/guest/CallDepth.ts"
import * as CallError from "../../runtime/gateway/dispatch/CallError.ts"
import { maxDepth } from "../../runtime/gateway/dispatch/DispatchState.ts"
import * as HeaderFilter from "../../runtime/gateway/http/Headers.ts"
import type { Head } from "../../runtime/gateway/http/ResponseHeadCache.ts"
import * as Mount from "../../runtime/gateway/ingress/Mount.ts"
import type { Result } from "../../runtime/gateway/jobs/JobCall.ts"
import * as JobRules from "../../runtime/gateway/jobs/JobRules.ts"
import type { Instance } from "./Instance.ts"
import type { MemoryCall } from "./MemoryCall.ts"
import { type Entry, MemoryQueue } from "./MemoryQueue.ts"
import type { Timeline } from "./Timeline.ts"

/** Tells the timeline that a caller is waiting. */
export type Wait = <A>(promise: Promise<A>) => Promise<A>

interface Incoming {
  readonly callId: string
  readonly method: string
  readonly target: Target.Target
  readonly headers: HeaderBlock.HeaderBlock
  readonly body: Uint8Array
  readonly depth: number
  readonly client: string | undefined
}

/** The domain is reserved, so a request that bypasses `fetch` reaches no real node. */
const host = "shoal.invalid"
export const server: string = `http://${host}`

const refuse = (reason: CallError.Reason, callId: string, detail?: CallError.Detail): Response =>
  new Response(CallError.body(reason, callId, detail), {
    status: CallError.status(reason),
    headers: { "content-type": "application/json", "x-call-id": callId }
  })

const dispatch = (instance: Instance, { body, headers, target, ...head }: Incoming): MemoryCall => {
  const keepPrefix = instance.version.options?.keepPrefix === true
  const mount = { match: target, url: target.base + target.url, origin: server, keepPrefix, proxyPrefix: undefined }
  return instance.call({ ...head, ...Mount.apply(mount, headers), origin: server }, body)
}

const drain = async (call: MemoryCall): Promise<void> => {
  while (await call.read() !== undefined);
}

const toResponse = (call: MemoryCall, { fields, length, status }: Head, { callId, method }: Incoming, wait: Wait) => {
  const headers = new Headers({ "x-call-id": callId, "x-shoal-version": "test" })
  for (let at = 0; at < fields.length; at += 2) headers.append(fields[at] ?? "", fields[at + 1] ?? "")
  if (length !== undefined) headers.set("content-length", String(length))
  if (method === "HEAD" || [204, 205, 304].includes(status)) return new Response(null, { status, headers })

  const body = new ReadableStream<Uint8Array>({
    pull: async (controller) => {
      const chunk = await (call.stream.finished ? call.read() : wait(call.read()))
      if (chunk !== undefined) controller.enqueue(chunk)
      else if (call.failure === undefined) controller.close()
      else controller.error(new TypeError(`the response was cut short: ${call.failure}`))
    },
    cancel: () => call.abort("peer-lost")
  }, { highWaterMark: 0 })
  return new Response(body, { status, headers })
}

export class MemoryGateway {
  readonly queue: MemoryQueue
  readonly #instances: ReadonlyMap<string, Instance>
  #calls = 0
  #jobs = 0

  constructor(timeline: Timeline, instances: ReadonlyMap<string, Instance>) {
    this.queue = new MemoryQueue(timeline, (entry) => this.#deliver(entry))
    this.#instances = instances
  }

  async serve(request: Request, wait: Wait): Promise<Response> {
    const { method, signal } = request
    const { pathname, search } = new URL(request.url)
    const body = new Uint8Array(await request.arrayBuffer())
    const received: Record<string, string | undefined> = {
      ...Object.fromEntries([...CallDepth.headersFor(pathname) ?? [], ...request.headers]),
      ...request.body && { "content-length": String(body.length) },
      host
    }
    const callId = HeaderFilter.callId(received["x-call-id"]) ?? `call-${++this.#calls}`
    signal.throwIfAborted()

    const isJob = pathname.startsWith(Target.asyncPrefix)
    const url = (isJob ? pathname.replace(Target.asyncPrefix, Target.prefix) : pathname) + search
    const target = url.startsWith(Target.prefix) ? Target.parse(url) : undefined
    const instance = target && this.#instances.get(target.name)
    if (target === undefined || instance === undefined) {
      return refuse("not-found", callId, { message: "no such function" })
    }

    // A test can play any visitor, like a trusted proxy.
    const client = received["x-forwarded-for"] ?? "127.0.0.1"
    const headers = HeaderFilter.request(received, { address: client, trusted: true })
    const incoming = {
      callId,
      method,
      target,
      headers,
      body,
      client,
      depth: HeaderFilter.depth(received[CallDepth.header])
    }
    if (isJob) return this.#accept(instance, incoming, (name) => received[name])
    if (incoming.depth > maxDepth) {
      return refuse("loop", callId, { message: `function calls are nested more than ${maxDepth} levels deep` })
    }
    if (body.length > instance.version.limits.bodyBytes) return refuse("body-too-large", callId)

    const call = dispatch(instance, incoming)
    signal.addEventListener("abort", () => call.abort("peer-lost"))
    const head = await wait(call.reply)
    request.signal.throwIfAborted()
    if (head !== undefined) return toResponse(call, head, incoming, wait)
    return refuse(call.failure ?? "bad-reply", callId, { idempotent: method !== "POST" && method !== "PATCH" })
  }

  #accept({ version }: Instance, incoming: Incoming, header: (name: string) => string | undefined): Response {
    const { body, callId, client, headers, method, target: { ref, url } } = incoming
    if (method !== "POST") return refuse("method-not-allowed", callId, JobRules.wrongMethod)
    const message = JobRules.findProblem(version, header)
    if (message !== undefined) return refuse("bad-request", callId, { message })
    const limit = JobRules.bodyLimitOf(version)
    if (body.length > limit) return refuse("body-too-large", callId, JobRules.tooLarge(limit))

    const key = header("idempotency-key")
    const id = key === undefined ? `job-${++this.#jobs}` : JobRules.idOf(version, key)
    const request = {
      ref,
      url,
      client,
      headers: JobRules.headersOf(headers, body),
      body: Buffer.from(body).toString("base64")
    }
    this.queue.offer(version, id, request, JobRules.parseDelay(header("x-shoal-delay") ?? "0"))
    return Response.json({ callId: id }, { status: 202, headers: { "x-call-id": id } })
  }

  async #deliver({ record: { attempts, function: name, id }, request }: Entry): Promise<Result> {
    const instance = this.#instances.get(name)
    if (instance === undefined) return { _tag: "Failed", reason: "not-found", detail: {} }

    const { client, ref, url } = request
    const call = dispatch(instance, {
      callId: id,
      method: "POST",
      target: { name, ref, url, base: Target.prefix + Target.format(name, ref) },
      headers: HeaderBlock.fromPairs([...request.headers, [JobHeaders.attempt, String(attempts)]]),
      body: Buffer.from(request.body, "base64"),
      depth: 0,
      client
    })
    const head = await call.reply
    await drain(call)
    return head === undefined || call.failure !== undefined
      ? { _tag: "Failed", reason: call.failure ?? "bad-reply", detail: { begun: true } }
      : { _tag: "Responded", head, body: undefined }
  }
}
