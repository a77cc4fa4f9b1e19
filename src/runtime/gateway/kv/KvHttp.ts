/** Serves the key-value HTTP API, for languages that have no binding. */
import type * as Http from "node:http"
import * as KvLink from "../../../contract/protocol/KvLink.ts"
import type * as Clock from "../../../os/Clock.ts"
import { parseExactly } from "../../../sdk/kv/ExactJson.ts"
import { toAscii } from "../../../sdk/kv/JsonHeader.ts"
import { type Code, isRetryable, KvError } from "../../../sdk/kv/KvError.ts"
import * as Operations from "../../../sdk/kv/Operations.ts"
import type * as Watch from "../../../sdk/kv/Watch.ts"
import { noValue } from "../../../sdk/kv/Wire.ts"
import * as KvRequest from "./KvRequest.ts"
import { type KvSession, transferMs } from "./KvSession.ts"
import { httpUnits } from "./KvWatches.ts"
import type { Release } from "./Quota.ts"

export const statuses: Readonly<Record<Code, number>> = {
  invalid: 400,
  unauthorized: 401,
  unbound: 403,
  "not-a-counter": 409,
  "condition-failed": 412,
  "too-large": 413,
  overloaded: 429,
  unavailable: 503,
  full: 507
}

type Reply = readonly [status: number, headers: Http.OutgoingHttpHeaders, body: Uint8Array]

const json = (status: number, value: unknown, headers?: Http.OutgoingHttpHeaders): Reply => [
  status,
  { "content-type": "application/json", ...headers },
  Buffer.from(`${JSON.stringify(value)}\n`)
]

/** The additional results of a long poll. */
type Waited = { readonly _tag: "Unchanged" | "Absent"; readonly version: string } | KvLink.Ended

const notFound = { code: "not-found", message: "the key does not exist", retryable: false }

const toReply = (result: Operations.Result | Waited): Reply => {
  switch (result._tag) {
    case "Unchanged":
      return [304, { etag: `"${result.version}"` }, noValue]
    case "Absent":
      return json(404, notFound, { etag: `"${result.version}"` })
    case "Ended":
      return json(410, { code: "draining", message: "the instance is draining; end the response", retryable: false })
    case "Found":
      return [200, {
        "content-type": "application/octet-stream",
        etag: `"${result.version}"`,
        ...result.metadata !== undefined && { "x-metadata": toAscii(result.metadata) },
        ...result.expiresAt !== undefined && { "x-expiration": Operations.toSeconds(result.expiresAt) }
      }, result.value]
    case "Missing":
      return json(404, notFound)
    case "Page":
      return json(200, { ...Operations.toPage(result, parseExactly), cacheStatus: undefined })
    case "Written": {
      const headers = result.version === "" ? {} : { etag: `"${result.version}"` }
      return result.count === undefined ? [204, headers, noValue] : json(200, result.count, headers)
    }
    case "Oversized":
      return toReply(KvLink.failure("unavailable", "the value does not fit in the node's memory budget"))
    case "Failure": {
      const { check, message, reason: code } = result
      const retryable = isRetryable(code)
      return json(statuses[code], { code, message, retryable, check }, retryable ? { "retry-after": "1" } : {})
    }
  }
}

/** Responds at once, but lets the client finish its upload, because many clients read nothing until then. */
export const respond = (
  response: Http.ServerResponse,
  result: Operations.Result | Waited,
  clock: Clock.Clock
): void => {
  const { req: request } = response
  if (request.socket.destroyed) return
  const [status, headers, body] = toReply(result)
  response.once("close", clock.setTimer(transferMs, () => request.socket.destroy(), { ref: false }))
  response.writeHead(status, status === 204 || status === 304 ? headers : { ...headers, "content-length": body.length })
  if (request.complete) return void response.end(body)
  response.write(body)
  request.once("end", () => response.end()).resume()
}

/** Reads a body of up to `size` bytes. */
const readValue = (response: Http.ServerResponse, session: KvSession, size: number): Promise<Uint8Array> =>
  new Promise((resolve, reject) => {
    const { req: request } = response
    let value = new Uint8Array(size)
    let filled = 0
    const finish = (error?: KvError): void => {
      cancel()
      request.off("data", onData).off("end", finish).off("close", onClose)
      if (error === undefined) resolve(filled === size ? value : value.slice(0, filled))
      else reject(error)
      value = new Uint8Array(0)
    }
    const onData = (chunk: Buffer): void => {
      if (filled + chunk.length <= size) filled += chunk.copy(value, filled)
      else finish(new KvError("too-large", `the value exceeds the limit of ${size} bytes`))
    }
    const onClose = (): void => finish(new KvError("invalid", `the value did not arrive within ${transferMs / 1000} s`))
    const cancel = session.limitTransfer(onClose)
    request.on("data", onData).on("end", finish).on("close", onClose)
    if (request.headers.expect !== undefined) response.writeContinue()
  })

/** The room for a body without a length. Only a put and a commit have one. */
const maxChunked = (method: string | undefined, url = ""): number => {
  if (method === "PUT") return KvLink.maxValueBytes
  return method === "POST" && /^\/[^/?]*(?:\?|$)/.test(url) ? Operations.maxCommitBytes : 0
}

interface Waiting {
  readonly clock: Clock.Clock
  readonly closed: Promise<void>
  readonly session: KvSession
}

/** A first read does not wait for a change, so it has no limit but the store's. */
const ask = async (request: KvLink.Await, waitMs: number, { clock, closed, session }: Waiting) => {
  const { promise, resolve } = Promise.withResolvers<Watch.Result | Waited>()
  const end = session.watches.run(request, httpUnits, resolve)
  const version = request.version ?? Operations.noVersion
  const cancel = request.version === undefined
    ? undefined
    : clock.setTimer(waitMs, () => resolve({ _tag: "Unchanged", version }), { ref: false })
  void closed.then(end)

  session.share.waitingRequests++
  const result = await promise
  session.share.waitingRequests--
  cancel?.()
  end()
  return result
}

/** It reads before it waits, or a short wait could end with 304 for a version that is outdated. */
const awaitChange = async (fields: Operations.Fields, waiting: Waiting): Promise<Operations.Result | Waited> => {
  const request = waiting.session.authorizeAwait(fields)
  const first = await ask({ ...request, version: undefined }, 0, waiting)
  const isKnown = first._tag === "Found"
    ? first.version === request.version
    : first._tag === "Missing" && request.version === null
  const result = isKnown ? await ask(request, Number(fields["waitMs"]), waiting) : first
  return result._tag === "Missing" ? { _tag: "Absent", version: Operations.noVersion } : result
}

export const serve = async (response: Http.ServerResponse, session: KvSession, clock: Clock.Clock): Promise<void> => {
  const { headers, method, socket, url } = response.req
  const { promise: closed, resolve: onClose } = Promise.withResolvers<void>()
  // A pipelined response has no socket yet, and would not notice its loss.
  for (const each of [socket, response]) each.once("close", onClose)
  const size = headers["transfer-encoding"] === undefined
    ? Number(headers["content-length"] ?? 0)
    : maxChunked(method, url)
  let release: Release | undefined
  const run = async (head: Operations.Head): Promise<Operations.Result> => {
    release?.()
    await Promise.race([closed, new Promise<void>((admitted) => release = session.admit(head, size, admitted))])
    if (socket.destroyed) throw new KvError("unavailable", "the connection was closed")
    const value = head._tag === "Put" || head._tag === "Commit" ? await readValue(response, session, size) : noValue
    const result = await new Promise<Operations.Result>((done) => void closed.then(session.run(head, value, done)))
    return result._tag === "Oversized" && head._tag === "Get" ? run(Operations.enlarge(head, result)) : result
  }
  session.share.requests++
  try {
    const fields = KvRequest.parse(response.req)
    const result = fields["_tag"] === "Await"
      ? awaitChange(fields, { session, clock, closed })
      : run(session.authorize(fields, size))
    respond(response, await result, clock)
    await closed
  } catch (error) {
    respond(response, Operations.toFailure(error), clock)
  } finally {
    release?.()
    session.share.requests--
    socket.off("close", onClose)
  }
}
