/** Creates the HTTP server for clients. Malformed requests get JSON errors instead of the Node.js defaults. */
import type * as Http from "node:http"
import * as Net from "node:net"
import { NodeHttp } from "../../../os/net/NodeHttp.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import { Connection, type Options as ConnectionOptions } from "./Connection.ts"
import * as Exchange from "./Exchange.ts"
import * as FastPath from "./FastPath.ts"
import * as Headers from "./Headers.ts"
import * as WebSocketUpgrade from "./WebSocketUpgrade.ts"

/** Timeout for the request head. Each route sets its own timeout for the body. */
const headMs = 60_000
/** Idle time before TCP keepalive probes start. */
const probeMs = 60_000
/** The idle connection timeout. It is longer than the idle timeouts of common load balancers, so that the load balancer
 * closes the connection first. */
export const keepAliveMs = 620_000
/** The keep-alive timeout advertised to clients. It is short so that they stop reusing a connection before a
 * draining node closes it. */
export const advertisedKeepAliveMs = 5000

/** The methods that functions accept. The Fetch standard forbids `TRACE`. */
export const methods = "GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS"

export interface Options {
  readonly bootId: number
  readonly metrics: Pick<GatewayMetrics, "reject">
  readonly state: Exchange.State
  readonly keepAliveMs: number | undefined
  readonly accept: (exchange: Exchange.Exchange) => void
  readonly onTooLarge?: ConnectionOptions["onTooLarge"]
  /** Receives calls from the fast path. Omit it to disable the fast path. */
  readonly acceptCall?: ((exchange: Exchange.Exchange<Exchange.ResponseSink>) => void) | undefined
  /** Selects the requests that `acceptCall` receives. Required for the fast path. */
  readonly isCall?: FastPath.Options["isCall"]
  /** Defaults to `FastParser.read`. */
  readonly read?: FastPath.Options["read"]
}

export type Server = Http.Server<typeof Http.IncomingMessage, typeof Exchange.Response>

export const socketOptions = { keepAlive: true, keepAliveInitialDelay: probeMs, noDelay: true }

/** Creates an additional listener that passes its connections to `server`. */
export const createListener = (server: Server): Net.Server =>
  Net.createServer({ ...socketOptions, allowHalfOpen: true }, (socket) => server.emit("connection", socket))

/** Rejects a parsed request if it is invalid or over the connection limit, and returns whether it did. */
const refuse = (exchange: Exchange.Exchange, request: Http.IncomingMessage): boolean => {
  if (exchange.connection?.surplus === true) {
    exchange.error("no-capacity", { message: "the node has reached its connection limit" })
    return true
  }
  const hosts = Headers.count(request.rawHeaders, "host")
  if (hosts > 1 || (hosts === 0 && request.httpVersionMinor > 0)) {
    exchange.error("bad-request", { message: `the request has ${hosts} Host headers instead of one` })
    return true
  }
  const coding = request.headers["transfer-encoding"]
  if (coding !== undefined && coding.toLowerCase() !== "chunked") {
    exchange.error("not-implemented", { message: "the only supported Transfer-Encoding is `chunked`" })
    return true
  }
  return false
}

/** Returns a generator of call IDs. */
export const callIds = (prefix: string): () => string => {
  let count = 0
  return () => prefix + (++count).toString(36)
}

/** Passes a request to `accept`, or to the connection's `Ingress` if it arrived on a public listener. */
const route = <A extends Exchange.ResponseSink>(
  exchange: Exchange.Exchange<A>,
  accept: (exchange: Exchange.Exchange<A>) => void
): void => {
  const ingress = exchange.connection?.ingress
  if (ingress === undefined) accept(exchange)
  else ingress.accept(exchange)
}

export const createServer = ({ accept, acceptCall, bootId, metrics, read, state, ...options }: Options): Server => {
  const keepAlive = `timeout=${Math.floor(Math.min(options.keepAliveMs ?? keepAliveMs, advertisedKeepAliveMs) / 1000)}`
  const newCallId = callIds(`${bootId.toString(36)}-`)
  const exchangeOf = <A extends Exchange.ResponseSink>(
    request: Exchange.Request,
    response: A
  ): Exchange.Exchange<A> => {
    const sent = request.headers["x-call-id"]
    const callId = Headers.callId(typeof sent === "string" ? sent : undefined) ?? newCallId()
    const connection = Connection.of(request.socket)
    return new Exchange.Exchange({ connection, request, response, callId, state, keepAlive })
  }
  const onRequest = (request: Http.IncomingMessage, response: Exchange.Response): void => {
    const connection = Connection.of(request.socket)
    const moving = connection?.moving
    if (connection !== undefined && moving !== undefined) {
      connection.moving = undefined
      return moving.move(request, response)
    }
    const exchange = exchangeOf(request, response)
    if (!refuse(exchange, request)) route(exchange, accept)
  }
  const server: Server = NodeHttp.createServer<typeof Http.IncomingMessage, typeof Exchange.Response>({
    shouldUpgradeCallback: WebSocketUpgrade.isHandshake,
    ServerResponse: Exchange.Response,
    ...socketOptions,
    // Node's keep-alive timeout would create two timers per request, so `ConnectionLimit` closes idle connections
    // instead.
    keepAliveTimeout: 0,
    headersTimeout: headMs,
    requestTimeout: 0,
    requireHostHeader: false
  }, onRequest)
  // A half-closed client still gets its response. `Connection` detects whether it has disconnected.
  Object.assign(server, { httpAllowHalfOpen: true })
  if (acceptCall !== undefined && options.isCall !== undefined) {
    FastPath.install({
      server,
      state,
      headMs,
      read,
      isCall: options.isCall,
      accept: (request, answer) => route(exchangeOf(request, answer), acceptCall)
    })
  }
  server.on("connection", (socket: Net.Socket) => {
    Connection.open({ socket, newCallId, onTooLarge: options.onTooLarge, onRefused: () => metrics.reject("http") })
  })
  // Defer `100 Continue` until the body is needed.
  server.on("checkContinue", onRequest)
  server.on("checkExpectation", (request, response) => exchangeOf(request, response).error("expectation-failed"))
  server.on("upgrade", (request, _, rest) => {
    // `rest` may be a view of the buffer in `LargeReads`.
    const response = WebSocketUpgrade.makeResponse(request, Buffer.from(rest))
    if (response !== undefined) onRequest(request, response)
  })
  server.on("connect", ({ socket }) => {
    socket.on("error", () => {}) // Node.js has removed its own handler.
    Connection.of(socket)?.refuse({ reason: "method-not-allowed" }, `Allow: ${methods}\r\n`)
  })
  server.on("clientError", (error, socket) => {
    // The type allows any duplex stream, but this server only has sockets.
    if ("remoteAddress" in socket) Connection.of(socket as Net.Socket)?.failed(error)
  })
  return server
}
