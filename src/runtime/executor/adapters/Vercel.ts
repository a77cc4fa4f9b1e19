/** Adds the helpers that Vercel and Next.js API routes expect, such as `res.status(200).json(value)`. */
import type { IncomingMessage, ServerResponse } from "node:http"
import * as QueryString from "node:querystring"
import { buffer } from "node:stream/consumers"
import * as HandlerSignature from "../guest/HandlerSignature.ts"

type Listener = (request: IncomingMessage, response: ServerResponse) => unknown

const helpersOf = (response: ServerResponse): object => {
  const end = (type: string, body: unknown): ServerResponse =>
    (response.hasHeader("content-type") ? response : response.setHeader("content-type", type)).end(body)
  const json = (value: unknown): ServerResponse => end("application/json; charset=utf-8", JSON.stringify(value))
  return {
    json,
    status: (statusCode: number) => Object.assign(response, { statusCode }),
    send: (body: unknown = "") => {
      if (typeof body === "string") return end("text/html; charset=utf-8", body)
      return body instanceof Uint8Array ? end("application/octet-stream", body) : json(body)
    },
    redirect: (first: number | string, location = String(first)) =>
      response.writeHead(typeof first === "number" ? first : 307, { location }).end()
  }
}

const readBody = async (request: IncomingMessage): Promise<unknown> => {
  const bytes = await buffer(request)
  const type = request.headers["content-type"]?.toLowerCase() ?? ""
  if (bytes.length === 0) return undefined
  if (type.startsWith("application/json")) return JSON.parse(new TextDecoder().decode(bytes))
  if (type.startsWith("application/x-www-form-urlencoded")) return QueryString.parse(bytes.toString())
  return type.startsWith("text/") ? bytes.toString() : bytes
}

/** If `parsesBody` is true, the wrapper reads the request stream and parses it into `req.body`. */
export const wrap = (listener: Listener, parsesBody: boolean): Listener => {
  const source = Function.prototype.toString.call(listener)
  const own = ["json", "status", "send", "redirect"].filter((name) => HandlerSignature.definesFallback(source, name))
  return async (request, response) => {
    const cookies = QueryString.parse((request.headers.cookie ?? "").replaceAll("+", "%2B"), "; ")
    Object.assign(request, { cookies, query: QueryString.parse(request.url?.replace(/^[^?]*\??/, "") ?? "") })
    try {
      if (parsesBody) Object.assign(request, { body: await readBody(request) })
    } catch {
      return response.writeHead(400).end("Invalid request body")
    }
    // The function's own helpers take precedence.
    const helpers = Object.entries(helpersOf(response)).filter(([name]) => !(name in response) && !own.includes(name))
    return listener(request, Object.assign(response, Object.fromEntries(helpers)))
  }
}
