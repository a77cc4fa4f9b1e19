/** An HTTP connection without a socket, which passes its one request to the test's gateway or mock. */
import type * as Http from "node:http"
import { type Duplex, duplexPair } from "node:stream"
import { buffer } from "node:stream/consumers"
import { pipeline } from "node:stream/promises"
import * as TransportHeaders from "../../../contract/protocol/TransportHeaders.ts"
import { NodeHttp } from "../../../os/net/NodeHttp.ts"

export type Send = (request: Request) => Promise<Response>

interface Options {
  readonly origin: string
  readonly send: Send
  /** Whether the response has only the headers that `send` returned. */
  readonly isBare?: boolean
  /** Called before an error ends the connection. */
  readonly onError?: (error: unknown) => void
}

/** The gateway applies its own limit. */
const maxHeaderSize = 1024 * 1024

const toRequest = async (incoming: Http.IncomingMessage, origin: string, signal: AbortSignal): Promise<Request> => {
  const { headersDistinct, method = "GET", url = "/" } = incoming
  const headers = Object.entries(headersDistinct)
    .filter(([name]) => !TransportHeaders.hopByHop.has(name) && name !== "expect")
    .flatMap(([name, values = []]) => values.map((value): [string, string] => [name, value]))
  const body = await buffer(incoming)
  // A request to a proxy names its target in full.
  const target = URL.canParse(url) ? url : origin + url
  return new Request(target, { method, headers, signal, redirect: "manual", ...body.length > 0 && { body } })
}

/** A mock or a handler may declare a wrong length, which a real server or a node would correct. */
const withTrueLength = async (response: Response): Promise<Response> => {
  if (response.body === null || !response.headers.has("content-length")) return response

  const body = new Uint8Array(await response.arrayBuffer())
  const corrected = new Response(body, response)
  corrected.headers.set("content-length", String(body.length))
  return corrected
}

async function* read(body: Response["body"], onFailure: (cause: unknown) => void): AsyncGenerator<Uint8Array> {
  try {
    yield* body ?? []
  } catch (cause) {
    onFailure(cause)
    throw cause
  }
}

const respond = async (
  outgoing: Http.ServerResponse,
  { body, headers, status, statusText }: Response,
  onFailure: (cause: unknown) => void
): Promise<void> => {
  if (statusText !== "") outgoing.statusMessage = statusText
  outgoing.writeHead(status, [...headers].filter(([name]) => !TransportHeaders.hopByHop.has(name)).flat())
  // `flushHeaders` would encode the bytes of each value as UTF-8.
  outgoing.write("", "latin1")
  await pipeline(read(body, onFailure), outgoing)
}

/** Returns the client's end. */
export const open = ({ isBare = false, onError, origin, send }: Options): Duplex => {
  const [near, far] = duplexPair()
  const closed = new AbortController()
  near.once("close", () => {
    closed.abort()
    far.destroy()
  })
  // A bare body ends with its connection, so closing that would pass for its end. To Undici, so would `ECONNRESET`.
  const cutShort = (cause: unknown): void => {
    if (isBare) near.destroy(new Error("the response was cut short", { cause }))
  }

  const server = NodeHttp.createServer({ maxHeaderSize, requireHostHeader: false }, (incoming, outgoing) => {
    outgoing.shouldKeepAlive = false
    if (isBare) { for (const name of ["connection", "date", "transfer-encoding"]) outgoing.removeHeader(name) }
    toRequest(incoming, origin, closed.signal)
      .then(send)
      .then((response) => isBare && incoming.method !== "HEAD" ? withTrueLength(response) : response)
      .then((response) => respond(outgoing, response, cutShort))
      .catch((error: Error) => {
        if (!closed.signal.aborted) onError?.(error)
        near.destroy(error)
      })
  })
  server.emit("connection", far)
  const same = (): Duplex => near
  return Object.assign(near, { ref: same, unref: same })
}
