/** Keeps a bundled function's requests inside its test. `node:http` and `node:https` reach the same servers as `fetch`,
 * over a connection in memory. Any other socket needs the test's permission. */
import * as Diagnostics from "node:diagnostics_channel"
import type * as Http from "node:http"
import * as Net from "node:net"
import process from "node:process"
import type { Duplex } from "node:stream"
import { NodeHttp } from "../../../os/net/NodeHttp.ts"
import * as Globals from "../Globals.ts"
import { VirtualTimer } from "../VirtualTimer.ts"
import * as MemoryConnection from "./MemoryConnection.ts"

/** Adds the members of a socket that HTTP clients use. Its idle timeout is virtual. */
const asSocket = (stream: Duplex, ambient: Globals.Ambient): Duplex => {
  let timer: VirtualTimer | undefined
  const setTimeout = (delayMs: number, listener?: () => void): Duplex => {
    timer?.close()
    timer = delayMs > 0 ? new VirtualTimer(ambient, { delayMs }, () => stream.emit("timeout")).unref() : undefined
    return listener === undefined ? stream : stream.once("timeout", listener)
  }
  const push = stream.push.bind(stream)
  stream.push = (...values) => {
    timer?.refresh()
    return push(...values)
  }
  stream.once("close", () => timer?.close())

  const same = (): Duplex => stream
  const ignored = { setKeepAlive: same, setNoDelay: same }
  return Object.assign(stream, ignored, { setTimeout, address: () => ({}), connecting: false })
}

/** Bypasses the agent's pool, which may hold the test's own connections. */
const addRequest: Globals.RealmMethod = ({ ambient, original, values }) => {
  const request: Http.ClientRequest = Object(values[0])
  const { port, socketPath }: Http.RequestOptions = Object(values[1])
  // These are not requests that `fetch` could make, so they count as other sockets.
  const isTunnel = request.method === "CONNECT" || request.hasHeader("upgrade")
  if (socketPath || isTunnel) return original(...values)

  const host = Net.isIPv6(request.host) ? `[${request.host}]` : request.host
  const origin = `${request.protocol}//${host}:${port}`
  const socket: Net.Socket = Object(asSocket(MemoryConnection.open({ origin, send: ambient.send }), ambient))
  const timeout: unknown = Reflect.get(request, "timeout")
  if (typeof timeout === "number") socket.setTimeout(timeout)
  return request.onSocket(socket)
}

/** Reads the arguments of `Socket.connect`, which `net.connect` passes in an array. A Unix socket has no address. */
const addressOf = (values: ReadonlyArray<unknown>): { readonly host: string; readonly port: number } | undefined => {
  const [first, second] = values.flat()
  const { host, path, port } = typeof first === "object"
    ? Object(first)
    : { host: second, port: first, path: undefined }
  if (path || Number.isNaN(Number(port))) return undefined
  return { host: typeof host === "string" && host !== "" ? host : "localhost", port: Number(port) }
}

const guardSocket: Globals.RealmMethod = ({ ambient, original, realm, self, values }) => {
  const socket: Net.Socket = Object(self)
  const address = addressOf(values)
  const refusal = address && ambient.checkSocket(address)
  if (refusal === undefined) {
    // A node ends an instance's connections with it, and a pool's idle ones would keep the test's process alive.
    realm.onClose(() => socket.unref())
    return original(...values)
  }

  // Every client knows how to handle a failed lookup.
  const lookup: Net.LookupFunction = (_, __, done) => process.nextTick(done, refusal)
  return original({ ...address, host: "refused.invalid", lookup })
}

/** Undici shares its global pool with the test's `fetch`, so a request may leave without a new connection. It is
 * created in its caller's scope, but may be sent in another. */
const guardUndici = (): Globals.Restore => {
  const callers = new WeakMap<object, Globals.Ambient>()
  const onCreate = (message: unknown): void => {
    const ambient = Globals.current()
    if (ambient?.realm !== undefined) callers.set(Object(message).request, ambient)
  }
  const onSend = (message: unknown): void => {
    const request: { readonly origin: string } = Object(message).request
    const socket: Net.Socket = Object(message).socket
    const ambient = callers.get(request)
    const port = socket.remotePort
    if (ambient === undefined || port === undefined) return

    const host = URL.parse(request.origin)?.hostname.replace(/^\[|\]$/g, "") ?? String(socket.remoteAddress)
    const refusal = Globals.run(ambient, () => ambient.checkSocket({ host, port }))
    if (refusal !== undefined) socket.destroy(refusal)
  }

  Diagnostics.subscribe("undici:request:create", onCreate)
  Diagnostics.subscribe("undici:client:sendHeaders", onSend)
  return () => {
    Diagnostics.unsubscribe("undici:request:create", onCreate)
    Diagnostics.unsubscribe("undici:client:sendHeaders", onSend)
  }
}

export const intercept = (): ReadonlyArray<Globals.Restore> => [
  Globals.overrideInRealm(NodeHttp.Agent.prototype, "addRequest", addRequest),
  Globals.overrideInRealm(Net.Socket.prototype, "connect", guardSocket),
  guardUndici()
]
