/** Calls a function on behalf of the sandboxed dashboard, which cannot read function responses directly, or of
 * `shoal invoke` on the admin domain, which serves no functions.
 *
 * The node sends the request to itself, then returns the status and headers as one line of JSON, followed by the body.
 * Wrapping the response stops the browser from acting on it, for example by following a redirect and sending the token
 * along. The function never sees the token. */
import * as Grant from "../../../contract/protocol/Grant.ts"
import * as Target from "../../../contract/protocol/Target.ts"
import { NodeHttp } from "../../../os/net/NodeHttp.ts"
import type * as Exchange from "../http/Exchange.ts"

export const path = "/system/call"

interface Request {
  readonly method: string
  readonly path: string
  readonly headers: Readonly<Record<string, string>>
  readonly body: Buffer
}

const isText = (value: unknown): value is string => typeof value === "string"

const methods = new Set(["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"])

const callPath = /^\/(?:async-)?function\/[!-~]*$/

/** Checks that a path calls a function, both as written and after resolving `..` segments. */
const isOfFunction = (path: string): boolean =>
  callPath.test(path) && callPath.test(new URL(path, "http://node").pathname)

/** Parses the request body, or returns an error message. */
const parse = (body: Uint8Array | undefined): Request | string => {
  let value: unknown
  try {
    value = JSON.parse(Buffer.from(body ?? []).toString())
  } catch {
    value = undefined
  }
  if (typeof value !== "object" || value === null) return "expected JSON such as { \"path\": \"/function/hello\" }"
  const { body: sent = "", headers = {}, method = "GET", path } = value as Readonly<Record<string, unknown>>
  if (!isText(path) || !isOfFunction(path)) return "path: must start with /function/ or /async-function/"
  if (!isText(method) || !methods.has(method)) return `method: expected one of ${[...methods].join(", ")}`
  if (!isText(sent)) return "body: expected base64"
  if (typeof headers !== "object" || headers === null) return "headers: expected an object"
  const pairs = Object.entries(headers)
  for (const [name, value] of pairs) {
    try {
      NodeHttp.validateHeaderName(name)
      NodeHttp.validateHeaderValue(name, value as string)
    } catch {
      return `the header ${name.slice(0, 100)} has an invalid name or value`
    }
    if (!isText(value)) return `the header ${name.slice(0, 100)} must have a string value`
    if (/^(host|content-length|transfer-encoding|connection|expect|upgrade)$/i.test(name)) {
      return `the header ${name} is reserved and cannot be set`
    }
  }
  return {
    method,
    path,
    headers: Object.fromEntries(pairs) as Record<string, string>,
    body: Buffer.from(sent, "base64")
  }
}

const pairsOf = (raw: ReadonlyArray<string>): ReadonlyArray<readonly [string, string]> =>
  raw.flatMap((name, at) => at % 2 === 0 ? [[name, raw[at + 1] ?? ""] as const] : [])

export interface Options {
  readonly body: Uint8Array | undefined
  /** The URL of the local listener. */
  readonly server: string
  readonly grant: Grant.Grant | undefined
}

export const run = (exchange: Exchange.Exchange, { body, grant, server }: Options): void => {
  const request = parse(body)
  if (isText(request)) return exchange.error("bad-request", { message: request })
  const url = new URL(request.path, server)
  if (!Grant.mayCall(grant, Target.parse(url.pathname.replace(/^\/async-/, "/"))?.name ?? "")) {
    return exchange.error("forbidden", { message: "calling a function requires a token with permission to deploy it" })
  }
  const { callId, response } = exchange
  const hasBody = request.body.length > 0
  const call = NodeHttp.request(url, {
    method: request.method,
    agent: false,
    headers: { ...request.headers, "x-call-id": callId, ...hasBody ? { "content-length": request.body.length } : {} }
  }, (answer) => {
    const { rawHeaders, statusCode: status } = answer
    exchange.begin(200, "application/octet-stream", exchange.readable)
    response.write(`${JSON.stringify({ status, callId, headers: pairsOf(rawHeaders) })}\n`)
    answer.on("error", () => response.destroy())
    answer.on("aborted", () => response.destroy())
    answer.pipe(response)
  })
  call.on("error", (error) => {
    if (response.headersSent) response.destroy()
    else exchange.error("unavailable", { message: `failed to call the function: ${error.message}` })
  })
  response.on("close", () => call.destroy())
  call.end(request.body)
}
