/** The HTTP server for clients: limits of time, size and number, and requests in their right form.
 *
 * Boundary: what a request wants is up to `Front`, how a connection ends up to `Connection`, how many there are to
 * `Admission`. Errors of the form of a request
 * are JSON like all others, so everything that `node:http` would answer by itself is answered here. */
import type * as Http from "node:http"
import * as Net from "node:net"
import { NodeHttp } from "../../os/NodeHttp.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import { Connection } from "./Connection.ts"
import * as Exchange from "./Exchange.ts"
import * as FastPath from "./FastPath.ts"
import * as Headers from "./Headers.ts"

/** For the head of a request. The time for its body is that of whoever takes it. */
const headMs = 60_000
/** How often the system looks whether the client of an idle connection still exists. */
const probeMs = 60_000
/** Longer than common load balancers keep an idle connection: the end that sends requests has to close it. */
export const keepAliveMs = 620_000
/** What clients are told of that. Those that heed it stop using an idle connection before a node that leaves closes it, so that no request
 * meets its end. */
export const toldMs = 5000

/** What functions may be asked with. `TRACE` is not among them, as no `Request` can have it (Fetch standard). */
export const methods = "GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS"

export interface Options {
  readonly bootId: number
  readonly metrics: GatewayMetrics
  readonly state: Exchange.State
  readonly keepAliveMs: number | undefined
  readonly accept: (exchange: Exchange.Exchange) => void
  /** Gets the calls of functions that `Lane` has read; without it there are none. */
  readonly acceptCall?: ((exchange: Exchange.Exchange<Exchange.Answer>) => void) | undefined
  /** Default: `PlainRequest.read`. */
  readonly read?: FastPath.Options["read"]
}

export type Server = Http.Server<typeof Http.IncomingMessage, typeof Exchange.Response>

const connections = { keepAlive: true, keepAliveInitialDelay: probeMs, noDelay: true }

/** A listener whose clients this server serves too. */
export const beside = (server: Server): Net.Server =>
  Net.createServer({ ...connections, allowHalfOpen: true }, (socket) => server.emit("connection", socket))

/** Answers requests that the parser let through and that are not in their right form, or one too many. */
const refuse = (exchange: Exchange.Exchange, request: Http.IncomingMessage): boolean => {
  if (exchange.connection?.surplus === true) {
    exchange.error("no-capacity", { message: "the node has as many clients as it can serve" })
    return true
  }
  const hosts = Headers.count(request.rawHeaders, "host")
  if (hosts > 1 || (hosts === 0 && request.httpVersionMinor > 0)) {
    exchange.error("bad-request", { message: `the request has ${hosts} Host headers instead of one` })
    return true
  }
  const coding = request.headers["transfer-encoding"]
  if (coding !== undefined && coding.toLowerCase() !== "chunked") {
    exchange.error("not-implemented", { message: "the only supported transfer coding is chunked" })
    return true
  }
  return false
}

export const createServer = ({ accept, acceptCall, bootId, metrics, read, state, ...options }: Options): Server => {
  const prefix = `${bootId.toString(36)}-`
  let callIds = 0
  const keepAlive = `timeout=${Math.floor(Math.min(options.keepAliveMs ?? keepAliveMs, toldMs) / 1000)}`
  const newCallId = () => prefix + (++callIds).toString(36)
  const exchangeOf = <A extends Exchange.Answer>(request: Exchange.Request, response: A): Exchange.Exchange<A> => {
    const sent = request.headers["x-call-id"]
    const callId = Headers.callId(typeof sent === "string" ? sent : undefined) ?? newCallId()
    return new Exchange.Exchange({ request, response, callId, state, keepAlive })
  }
  const onRequest = (request: Http.IncomingMessage, response: Exchange.Response): void => {
    const connection = Connection.of(request.socket)
    const moving = connection?.moving
    if (connection !== undefined && moving !== undefined) {
      connection.moving = undefined
      return moving.move(request, response)
    }
    const exchange = exchangeOf(request, response)
    if (!refuse(exchange, request)) accept(exchange)
  }
  const server: Server = NodeHttp.createServer<typeof Http.IncomingMessage, typeof Exchange.Response>({
    ServerResponse: Exchange.Response,
    ...connections,
    // Two timers for each request: `Admission` closes idle connections.
    keepAliveTimeout: 0,
    headersTimeout: headMs,
    requestTimeout: 0,
    requireHostHeader: false
  }, onRequest)
  // A client that closes its sending side still gets its answer; `Connection` finds out whether it is there.
  Object.assign(server, { httpAllowHalfOpen: true })
  if (acceptCall !== undefined) {
    FastPath.install({
      server,
      state,
      headMs,
      read,
      accept: (request, answer) => acceptCall(exchangeOf(request, answer))
    })
  }
  server.on("connection", (socket: Net.Socket) => {
    Connection.open({ socket, newCallId, onRefused: () => metrics.reject("http") })
  })
  // 100 Continue is sent when the body is wanted.
  server.on("checkContinue", onRequest)
  server.on("checkExpectation", (request, response) => exchangeOf(request, response).error("expectation-failed"))
  server.on("connect", ({ socket }) => {
    socket.on("error", () => {}) // Node has let go of it
    Connection.of(socket)?.refuse({ reason: "method-not-allowed" }, `Allow: ${methods}\r\n`)
  })
  server.on("clientError", (error, socket) => {
    // The type allows for any stream; here all are sockets.
    if ("remoteAddress" in socket) Connection.of(socket as Net.Socket)?.failed(error)
  })
  return server
}
