/** Does the work of `fetch` above the connection: it adds default headers, follows redirects and decodes bodies.
 *
 * The test's own requests use it, because they stand in for those of any client. It also reads a body only on demand, so
 * that virtual time stands still between the test's reads. */
import { Duplex } from "node:stream"
import * as Zlib from "node:zlib"
import * as FetchedResponse from "../../../runtime/executor/guest/FetchedResponse.ts"
import type { Send } from "./MemoryConnection.ts"

const maxRedirects = 20
const redirects: ReadonlyArray<number> = [301, 302, 303, 307, 308]
const bodyHeaders = ["content-encoding", "content-language", "content-length", "content-location", "content-type"]
const credentials = ["authorization", "cookie", "proxy-authorization"]

const defaults = {
  accept: "*/*",
  "accept-encoding": "gzip, deflate",
  "accept-language": "*",
  "sec-fetch-mode": "cors",
  "user-agent": "node"
}

const decoders = new Map<string, () => Duplex>([
  ["br", Zlib.createBrotliDecompress],
  ["deflate", Zlib.createUnzip],
  ["gzip", Zlib.createUnzip],
  ["x-gzip", Zlib.createUnzip],
  ["zstd", Zlib.createZstdDecompress]
])

const fail = (message: string): TypeError => new TypeError("fetch failed", { cause: new Error(message) })

const decode = ({ body, headers }: Response): Response["body"] => {
  if (body === null || !FetchedResponse.isDecoded(headers)) return body
  const codings = headers.get("content-encoding")?.toLowerCase().split(",") ?? []
  return codings.flatMap((coding) => decoders.get(coding.trim()) ?? [])
    .reduceRight((stream, make) => stream.pipeThrough(Duplex.toWeb(make())), body)
}

const rejectChange = (): never => {
  throw new TypeError("immutable")
}

const complete = (response: Response, url: URL, redirected: boolean): Response => {
  const decoded = new Response(decode(response), response)
  for (const name of ["append", "delete", "set"]) Object.defineProperty(decoded.headers, name, { value: rejectChange })
  Object.defineProperties(decoded, { url: { value: url.href.replace(/#.*/, "") }, redirected: { value: redirected } })
  return FetchedResponse.patch(decoded)
}

export const make = (send: Send): typeof fetch => async (input, init) => {
  const first = new Request(input, init)
  // A `Request` follows a signal only until it is collected.
  const signal = init?.signal ?? (input instanceof Request ? input : first).signal
  const headers = new Headers({ ...defaults, ...Object.fromEntries(first.headers) })
  headers.delete("host")
  let url = new URL(first.url)
  let method = first.method
  let body = first.body && await first.arrayBuffer()

  for (let hops = 0; hops <= maxRedirects; hops++) {
    const response = await send(new Request(url, { method, headers, body, signal, redirect: "manual" }))
    const { status } = response
    const location = redirects.includes(status) ? response.headers.get("location") : null
    if (location === null || first.redirect === "manual") return complete(response, url, hops > 0)

    await response.body?.cancel()
    if (first.redirect === "error") throw fail("unexpected redirect")
    const next = new URL(location, url)
    if (next.origin !== url.origin) credentials.forEach((name) => headers.delete(name))
    url = next

    const becomesGet = status === 303 ? method !== "HEAD" : status < 303 && method === "POST"
    if (!becomesGet) continue
    bodyHeaders.forEach((name) => headers.delete(name))
    method = "GET"
    body = null
  }
  throw fail("redirect count exceeded")
}
