/** Reads client connections into one large buffer. Node.js would allocate a buffer for each read, and `node:http` reads
 * at most 64 KiB at a time, although each chunk of an upload has a fixed cost on every hop. */
import type * as Net from "node:net"
import { feedsParser, readInto } from "../../../os/net/SocketRead.ts"
import { Window } from "../../mux/Mux.ts"

/** All connections read into this buffer. Its bytes are copied before the next read. */
const readBuffer = Buffer.allocUnsafeSlow(Window)
const enabled = new WeakSet<Net.Socket>()

const ignore = (): void => {}

/** Lends each further read to `take`. If that returns false, the socket's listeners get the bytes instead. */
export const lend = (socket: Net.Socket, take: (chunk: Buffer) => boolean): void =>
  readInto(socket, readBuffer, (chunk) => take(chunk) || socket.push(Buffer.from(chunk)))

/** Applies to the rest of the connection. TLS connections are skipped, because they deliver one record at a time. */
export const enable = (socket: Net.Socket): void => {
  if (enabled.has(socket) || "encrypted" in socket) return
  enabled.add(socket)
  // A `data` listener makes `node:http` stop reading from the socket's handle itself.
  socket.on("data", ignore).off("data", ignore)
  // It also stops undoing a `resume` while too many responses are queued. Its parser would throw on input then.
  socket.on("resume", () => Reflect.get(socket, "_paused") === true && socket.pause())
  lend(socket, (chunk) => feedsParser(socket) && socket.emit("data", chunk))
}
