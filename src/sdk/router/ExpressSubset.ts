/** The common parts of Express 4's request and response, for a Google function whose project does not depend on the
 * Functions Framework. Google adds the framework when it builds such a project. */
import type * as Http from "node:http"
import * as Cookies from "../../contract/Cookies.ts"
import * as MediaType from "../../contract/MediaType.ts"
import * as Adapter from "./Adapter.ts"

/** Parses a body as the framework does. Throws if it is invalid. */
const parseBody = (headers: Headers, bytes: Buffer): unknown => {
  const type = Adapter.mediaTypeOf(headers)
  if (!headers.has("content-type") || bytes.length === 0) return {}
  if (type === "text/plain") return bytes.toString()
  if (type === "application/x-www-form-urlencoded") return Adapter.parseQuery(bytes.toString())
  return type === "application/json" || type === "application/cloudevents+json" ? Adapter.parseJsonBody(bytes) : bytes
}

/** Returns the fields that the framework's parsers set, or undefined if the body is invalid. */
export const bodyFields = ({ request: { headers } }: Adapter.Call, bytes: Buffer): object | undefined => {
  try {
    const hasBody = bytes.length > 0 || (headers.has("content-length") && headers.has("content-type"))
    // `_body` keeps an app's own parsers from reading the body again.
    return { body: parseBody(headers, bytes), ...hasBody && { rawBody: bytes, _body: true } }
  } catch {
    return undefined
  }
}

export const requestHelpers = ({ context, url }: Adapter.Call, request: Http.IncomingMessage): object => {
  const path = request.url?.replace(/\?.*/s, "") ?? "/"
  const get = (name: string): unknown => request.headers[name.toLowerCase().replace(/^referrer$/, "referer")]
  return {
    baseUrl: "",
    get,
    header: get,
    hostname: url.hostname,
    ip: context.client,
    originalUrl: request.url,
    params: { 0: Cookies.decode(path.slice(1)) },
    path,
    protocol: url.protocol.slice(0, -1),
    query: Adapter.parseQuery(url.search),
    secure: url.protocol === "https:"
  }
}

export const responseHelpers = (response: Http.ServerResponse): object => {
  const set = (name: string | object, value?: unknown): Http.ServerResponse => {
    for (const [key, each] of typeof name === "string" ? [[name, value] as const] : Object.entries(name)) {
      response.setHeader(key, Array.isArray(each) ? each.map(String) : String(each))
    }
    return response
  }
  const type = (name: string) => set("content-type", name.includes("/") ? name : MediaType.of(`/file.${name}`))
  const status = (statusCode: number) => Object.assign(response, { statusCode: Number(statusCode) })
  const json = (value: unknown) => Adapter.end(response, "application/json", JSON.stringify(value) ?? "")
  const send = (body: unknown): Http.ServerResponse => {
    if (body === undefined || body === null) return Adapter.end(response, undefined, "")
    if (typeof body === "string") return Adapter.end(response, "text/html", body)
    return body instanceof Uint8Array ? Adapter.end(response, "application/octet-stream", body) : json(body)
  }
  const statusText = (): string => process.getBuiltinModule("node:http").STATUS_CODES[response.statusCode] ?? ""
  const sendStatus = (code: number) => Adapter.end(status(code), "text/plain", statusText())
  const location = (target: string) => set("location", target.replace(/[^!-~]+/g, encodeURIComponent))
  /** Express 4 also takes the status as the first argument. */
  const withStatus = (respond: (body: unknown) => unknown): Adapter.Method => (...values) => {
    if (values.length > 1 && typeof values[0] === "number") status(values[0])
    return respond(values.length > 1 && typeof values[0] === "number" ? values[1] : values[0])
  }
  return {
    append: (name: string, value: string) => response.appendHeader(name, value),
    contentType: type,
    get: (name: string) => response.getHeader(name),
    header: set,
    json: withStatus(json),
    locals: {},
    location,
    redirect: (first: number | string, target = String(first)) => {
      status(typeof first === "number" ? first : 302)
      return Adapter.end(location(target), "text/plain", `${statusText()}. Redirecting to ${target}`)
    },
    send: withStatus((body) => typeof body === "number" ? sendStatus(body) : send(body)),
    sendStatus,
    set,
    status,
    type,
    vary: (name: string) => response.appendHeader("vary", name)
  }
}
