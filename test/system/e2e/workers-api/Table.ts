/** Runs every program of the table on a server, and provides the origin that they call. */
import { once } from "node:events"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import { buffer, text } from "node:stream/consumers"
import { gunzipSync, gzipSync } from "node:zlib"

export type Results = Readonly<Record<string, unknown>>

const pick = (headers: Http.IncomingHttpHeaders, names: string): object =>
  Object.fromEntries(names.split(" ").flatMap((name) => name in headers ? [[name, headers[name]]] : []))

const respond = async (request: Http.IncomingMessage, response: Http.ServerResponse): Promise<unknown> => {
  const { headers, method, url = "" } = request
  const { pathname, searchParams } = new URL(url, "http://origin")
  const status = Number(searchParams.get("status"))
  const body = await text(request)
  if (pathname === "/redirect") return response.writeHead(status, { location: "/echo" }).end()
  if (pathname === "/status") return Object.assign(response, { statusCode: status }).end("status")
  if (pathname === "/gzip") return response.setHeader("content-encoding", "gzip").end(gzipSync("zipped"))
  if (pathname === "/cookies") return response.setHeader("set-cookie", ["a=1", "b=2"]).end()

  // Servers such as S3 insist on the length of a body, so it matters whether one was sent.
  const length = body === "" ? undefined : headers["content-length"]
  return response.end(
    JSON.stringify({ method, url, body, length, ...pick(headers, "authorization content-type cookie x-test") })
  )
}

export const startOrigin = async (): Promise<{ readonly url: string; readonly close: () => void }> => {
  const listener: Http.RequestListener = (request, response) =>
    void respond(request, response).catch(() => response.destroy())
  // workerd takes an interim response for the final one.
  const server = Http.createServer(listener).on("checkContinue", listener)
  await once(server.listen(0, "127.0.0.1"), "listening")
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    close: () => server.close().closeAllConnections()
  }
}

interface Received {
  readonly status: number | undefined
  readonly headers: Http.IncomingHttpHeaders
  readonly body: string
}

/** Posts "hello" to the table. */
type Send = (query: string, headers: Readonly<Record<string, string>>) => Promise<Received>

export const overHttp = (url: string): Send => async (query, sent) => {
  const request = Http.request(url + query, {
    method: "POST",
    headers: sent,
    agent: false,
    signal: AbortSignal.timeout(60_000)
  })
  const [response] = await once(request.end("hello"), "response") as [Http.IncomingMessage]
  const { headers, statusCode: status } = response
  const bytes = await buffer(response)
  return {
    status,
    headers,
    body: String(headers["content-encoding"] === "gzip" && bytes.length > 0 ? gunzipSync(bytes) : bytes)
  }
}

export const overFetch =
  (fetch: (query: string, init: RequestInit) => Promise<Response>): Send => async (query, sent) => {
    const response = await fetch(query, { method: "POST", headers: sent, body: "hello", redirect: "manual" })
    const cookies = response.headers.getSetCookie()
    const headers = { ...Object.fromEntries(response.headers), ...cookies.length > 0 && { "set-cookie": cookies } }
    return { status: response.status, headers, body: await response.text() }
  }

const summarize = ({ body, headers, status }: Received): object => {
  const names = `access-control-allow-origin location set-cookie x-test${body === "" ? "" : " content-type"}`
  return { status, ...pick(headers, names), body }
}

/** Returns the response of each program, or the error that kept it from arriving. */
export const run = async (send: Send, origin: string, names?: ReadonlyArray<string>): Promise<Results> => {
  const headers = { "accept-encoding": "gzip", "content-type": "text/plain", "x-origin": origin }
  const results: Record<string, unknown> = {}
  for (const name of names ?? JSON.parse((await send("", headers)).body)) {
    results[name] = await send(`?program=${encodeURIComponent(name)}`, headers).then(summarize, String)
  }
  return results
}
