/** Reads an accepted socket into a reusable buffer. Node.js offers this as the `onread` option, but only for outgoing
 * connections. The functions here rely on its internals, and decline if those have changed. */
import type * as Net from "node:net"
import type { Readable } from "node:stream"

/** Passes further reads to `onRead` instead of `data` listeners, if possible. The chunk is valid only until `onRead`
 * returns. If it returns false, reading stops until the socket is resumed. */
export const readInto = (socket: Net.Socket, buffer: Buffer, onRead: (chunk: Buffer) => unknown): void => {
  const symbols = Object.getOwnPropertySymbols(socket)
  const [field, callback] = ["kBuffer", "kBufferCb"].map((name) => symbols.find((key) => key.description === name))
  const handle: { readonly useUserBuffer?: (buffer: Buffer) => void } | null = Reflect.get(socket, "_handle")
  if (!field || !callback || !handle?.useUserBuffer || socket.readableLength > 0) return
  Reflect.set(socket, field, buffer)
  Reflect.set(socket, callback, (length: number) => onRead(buffer.subarray(0, length)))
  handle.useUserBuffer(buffer)
}

/** Whether a `data` event emitted now would be in order, and would reach only the parser of a `node:http` server. The
 * parser copies what it keeps, so it may be given a view of a reusable buffer. */
export const feedsParser = (socket: Readable): boolean => {
  if (socket.readableFlowing !== true || socket.readableLength > 0 || socket.destroyed) return false
  const listeners = socket.listeners("data")
  return listeners.length === 1 && listeners[0]?.name === "bound socketOnData"
}
