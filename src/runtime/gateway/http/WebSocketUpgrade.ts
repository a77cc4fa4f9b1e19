/** Presents WebSocket handshakes as ordinary requests, so that they share routing and error responses with calls.
 * Other upgrades, such as `h2c`, are ignored and served over HTTP/1.1 (RFC 9110 7.8). */
import type * as Http from "node:http"
import * as Exchange from "./Exchange.ts"

export const isHandshake = ({ headers, httpVersionMinor, method }: Http.IncomingMessage): boolean =>
  method === "GET" && httpVersionMinor > 0 && headers.upgrade?.toLowerCase() === "websocket"
  && headers["transfer-encoding"] === undefined && (headers["content-length"] ?? "0") === "0"

const ignore = (): void => {}

/** Creates the response to a handshake from a server's `upgrade` event. Closes the connection and returns undefined
 * if the handshake was pipelined behind an unfinished request. */
export const makeResponse = (request: Http.IncomingMessage, rest: Uint8Array): Exchange.Response | undefined => {
  const { socket } = request
  socket.on("error", ignore)
  const response = new Exchange.Response(request)
  response.shouldKeepAlive = false
  try {
    response.assignSocket(socket)
  } catch {
    socket.destroy()
    return undefined
  }
  if (rest.length > 0) socket.unshift(rest)
  socket.on("drain", () => response.emit("drain"))
  response.on("finish", () => socket.destroySoon())
  return response
}
