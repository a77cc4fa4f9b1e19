/** Calls a function for the page at `/ui`, which has no access to answers of functions.
 *
 * Job: the node sends the request to itself, as any client would, and hands on what came: one line of JSON with status and headers,
 * then the body as it arrives. As data they cannot make the page's browser do anything, such as follow a redirection with its token.
 * Boundary: who may ask was decided before; the function sees neither the token nor the page. */
import { NodeHttp } from "../../os/NodeHttp.ts"
import type * as Exchange from "../http/Exchange.ts"

export const path = "/system/call"

interface Asked {
  readonly method: string
  readonly path: string
  readonly headers: Readonly<Record<string, string>>
  readonly body: Buffer
}

const isText = (value: unknown): value is string => typeof value === "string"

const methods = new Set(["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"])

/** `..` in a path can lead elsewhere. */
const isOfFunction = (path: string): boolean =>
  /^\/function\/[!-~]*$/.test(path) && new URL(path, "http://node").pathname.startsWith("/function/")

/** What a body asks for, or what is wrong with it. */
const parse = (body: Uint8Array | undefined): Asked | string => {
  let value: unknown
  try {
    value = JSON.parse(Buffer.from(body ?? []).toString())
  } catch {
    value = undefined
  }
  if (typeof value !== "object" || value === null) return "expected JSON such as { \"path\": \"/function/hello\" }"
  const { body: sent = "", headers = {}, method = "GET", path } = value as Readonly<Record<string, unknown>>
  if (!isText(path) || !isOfFunction(path)) return "path: expected one that starts with /function/"
  if (!isText(method) || !methods.has(method)) return `method: expected one of ${[...methods].join(", ")}`
  if (!isText(sent)) return "body: expected base64"
  if (typeof headers !== "object" || headers === null) return "headers: expected an object"
  const pairs = Object.entries(headers)
  for (const [name, value] of pairs) {
    try {
      NodeHttp.validateHeaderName(name)
      NodeHttp.validateHeaderValue(name, value as string)
    } catch {
      return `headers: ${name.slice(0, 100)} cannot be sent`
    }
    if (!isText(value)) return `headers: ${name.slice(0, 100)} has to be a text`
    if (/^(host|content-length|transfer-encoding|connection|expect|upgrade)$/i.test(name)) {
      return `headers: ${name} is not yours to set`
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

/** `server`: the address of this node. */
export const run = (exchange: Exchange.Exchange, body: Uint8Array | undefined, server: string): void => {
  const asked = parse(body)
  if (isText(asked)) return exchange.error("bad-request", { message: asked })
  const { callId, response } = exchange
  const hasBody = asked.body.length > 0
  const call = NodeHttp.request(new URL(asked.path, server), {
    method: asked.method,
    agent: false,
    headers: { ...asked.headers, "x-call-id": callId, ...hasBody ? { "content-length": asked.body.length } : {} }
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
    else exchange.error("unavailable", { message: `the call could not be made: ${error.message}` })
  })
  response.on("close", () => call.destroy())
  call.end(asked.body)
}
