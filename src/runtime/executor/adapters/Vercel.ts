/** Adds the helpers that Vercel and Next.js API routes expect, such as `res.status(200).json(value)`. */
import type { IncomingMessage, ServerResponse } from "node:http"
import * as QueryString from "node:querystring"
import { buffer } from "node:stream/consumers"
import * as HandlerSignature from "../../../contract/HandlerSignature.ts"

type Listener = (request: IncomingMessage, response: ServerResponse) => unknown

/** Unlike the declared `vercel` type, this keeps quotes and names without a value, which deployed handlers may expect. */
const parseCookies = (header: string = ""): QueryString.ParsedUrlQuery => {
  const cookies = QueryString.parse(header.replaceAll("+", "%2B").replace(/;\s+/g, ";"), ";")
  for (const [name, value] of Object.entries(cookies)) if (Array.isArray(value)) cookies[name] = value[0]
  return cookies
}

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

/** Reads the whole body, and puts it back before the stream can end. */
const peek = (request: IncomingMessage): Promise<Buffer> =>
  new Promise((resolve, reject) => {
    const chunks: Array<Buffer> = []
    const read = (): void => {
      while (request.readableLength > 0) chunks.push(request.read())
      if (!request.complete) return
      const bytes = Buffer.concat(chunks)
      request.off("readable", read).off("error", reject).unshift(bytes)
      // The stream can flow again only once it has noticed that the listener is gone.
      process.nextTick(resolve, bytes)
    }
    request.on("readable", read).on("error", reject)
  })

/** Other code may stream an upload, so only the types of forms and APIs are read ahead of it. */
const isSmall = ({ headers }: IncomingMessage): boolean =>
  Number(headers["content-length"]) > 0 &&
  /^(?:application\/(?:json|x-www-form-urlencoded)|text\/plain)\s*(?:;|$)/i.test(headers["content-type"] ?? "")

const parse = (request: IncomingMessage, bytes: Buffer): unknown => {
  const type = request.headers["content-type"]?.toLowerCase() ?? ""
  if (bytes.length === 0) return undefined
  if (type.startsWith("application/json")) return JSON.parse(new TextDecoder().decode(bytes))
  if (type.startsWith("application/x-www-form-urlencoded")) return QueryString.parse(bytes.toString())
  return type.startsWith("text/") ? bytes.toString() : bytes
}

/** Unless `needs` is `response`, the wrapper parses the request body into `req.body`. */
export const wrap = (listener: Listener, needs: "response" | "body" | "both"): Listener => {
  const source = Function.prototype.toString.call(listener)
  const own = ["json", "status", "send", "redirect"].filter((name) => HandlerSignature.definesFallback(source, name))
  return async (request, response) => {
    const cookies = parseCookies(request.headers.cookie)
    Object.assign(request, { cookies, query: QueryString.parse(request.url?.replace(/^[^?]*\??/, "") ?? "") })
    try {
      const bytes = needs === "body"
        ? await buffer(request)
        : needs === "both" && isSmall(request) && await peek(request)
      if (bytes !== false) Object.assign(request, { body: parse(request, bytes) })
    } catch {
      // The other code may have a parser of its own.
      if (needs === "body") return response.writeHead(400).end("Invalid request body")
    }
    // The function's own helpers take precedence.
    const helpers = Object.entries(helpersOf(response)).filter(([name]) => !(name in response) && !own.includes(name))
    return listener(request, Object.assign(response, Object.fromEntries(helpers)))
  }
}
