/** Runs `node:http` listeners, servers and frameworks such as Express, giving each call its own in-memory
 * connection. */
import * as Http from "node:http"
import { young } from "../../../os/v8/Closures.ts"
import type { Handler } from "../guest/Handler.ts"
import * as ListenInterceptor from "../guest/ListenInterceptor.ts"
import * as ResponseWriter from "../guest/ResponseWriter.ts"
import { CallSocket } from "./CallSocket.ts"

/** After an unhandled rejection, a call fails unless it starts to respond within this time. Without this limit, the
 * call would hang, because Express 4 never responds if an async handler rejects. */
const rejectionGraceMs = 1000
/** Large enough for any request that the gateway accepts. */
const maxHeaderSize = 256 * 1024

type Method = (...values: ReadonlyArray<unknown>) => unknown

const isFunction = (value: unknown): value is Method => typeof value === "function"

const methodOf = (owner: unknown, name: string): Method | undefined => {
  if ((typeof owner !== "object" && typeof owner !== "function") || owner === null) return undefined
  const method: unknown = Reflect.get(owner, name)
  return typeof method === "function" ? (...values) => method.apply(owner, values) : undefined
}

const isEmitter = (value: unknown): value is Http.Server =>
  methodOf(value, "emit") !== undefined && methodOf(value, "listeners") !== undefined
  && methodOf(value, "listen") !== undefined

/** Extracts the server or listener through the framework's embedding API. */
const unwrapApp = async (app: object): Promise<unknown> => {
  const ready = methodOf(app, "ready")
  if (ready !== undefined && "server" in app) { // fastify
    await ready()
    return app.server
  }
  const initialize = methodOf(app, "initialize")
  if (initialize !== undefined && "listener" in app) { // hapi
    await initialize()
    return app.listener
  }
  const server = methodOf(app, "getHttpServer")
  if (server !== undefined) { // nest
    await methodOf(app, "init")?.()
    return server()
  }
  const callback = methodOf(app, "callback")
  return callback === undefined ? methodOf(app, "handler") : callback() // koa, polka
}

const serverOf = async (app: unknown): Promise<Http.Server | undefined> => {
  if (app instanceof Http.Server) return app
  if (isFunction(app)) return Http.createServer({ maxHeaderSize }, app)
  if (typeof app !== "object" || app === null) return undefined
  // HTTPS and HTTP/2 servers cannot accept a plain HTTP/1.1 connection, so attach their request listeners to a new HTTP
  // server.
  if (isEmitter(app) && app.listeners("request").length > 0) {
    const server = Http.createServer({ maxHeaderSize })
    for (const listener of app.listeners("request")) server.on("request", (...values) => listener.apply(app, values))
    return server
  }
  return serverOf(await unwrapApp(app))
}

/** Calls request listeners directly, because `emit` discards their results and promises. */
const listenTo = (server: Http.Server): void => {
  const emit: Method = server.emit.bind(server)
  server.emit = (event: string | symbol, ...values: ReadonlyArray<unknown>): boolean => {
    const [, response] = values
    // Pass through requests on real sockets. The app sent them to its own port, so they are not calls.
    if (
      event !== "request" || !(response instanceof Http.ServerResponse && response.req.socket instanceof CallSocket)
    ) {
      return emit(event, ...values) === true
    }
    const { socket } = response.req
    socket.response = response
    const listeners = server.listeners("request")
    for (const listener of listeners) void run(socket, response, () => listener.call(server, response.req, response))
    return listeners.length > 0
  }
}

const run = async (socket: CallSocket, response: Http.ServerResponse, listener: () => unknown): Promise<void> => {
  // Without an error listener, a write after `end` would crash the instance.
  response.on("error", (error) => socket.fail(error))
  try {
    const returned = await listener()
    if (ResponseWriter.isResponseLike(returned) && !response.headersSent) await socket.reply(returned)
  } catch (error) {
    socket.fail(error)
  }
}

/** Creates a handler for `app`, or returns undefined if `app` is not a supported server, listener or framework. */
export const find = async (app: unknown): Promise<Handler | undefined> => {
  const server = await serverOf(app)
  if (server === undefined) return undefined
  listenTo(server)
  const address = server.address()
  const local = typeof address === "string" ? null : address
  const assignedPort = ListenInterceptor.hasAssigned() ? local?.port : undefined
  return async (call) => {
    const socket = new CallSocket(call)
    socket.localAddress = local?.address
    socket.localPort = local?.port
    socket.assignedPort = assignedPort
    call.awaits = "response.end()"
    call.onLost = young((error) => setTimeout(() => socket.hasBegun || socket.fail(error), rejectionGraceMs))
    server.emit("connection", socket)
    void socket.begin()
    await socket.answered
    socket.closeWhenSent()
  }
}
