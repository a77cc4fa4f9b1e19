/** Vectored socket writes, and their progress. */
import type * as Net from "node:net"
import type { Release } from "./BufferLease.ts"

/** Writes chunks in one system call, and calls `release` after the last one. */
export const writeChunks = (socket: Net.Socket, chunks: ReadonlyArray<Uint8Array>, release?: Release): void => {
  if (socket.destroyed) return
  let left = chunks.length
  if (chunks.length > 1) socket.cork()
  for (const chunk of chunks) socket.write(chunk, --left === 0 ? release : undefined)
  if (chunks.length > 1) socket.uncork()
}

interface Handle {
  /** The TCP handle below a TLS handle. */
  readonly _parent?: Handle | null
  readonly bytesWritten?: number
  readonly writeQueueSize?: number
}

/** Returns how many bytes the kernel has accepted. Unlike write callbacks, this shows progress within a large write.
 * It relies on the internals of Node.js, and is undefined if those have changed or the socket has closed. */
export const sentBytes = (socket: Net.Socket): number | undefined => {
  const handle: Handle | null | undefined = Reflect.get(socket, "_handle")
  const { bytesWritten, writeQueueSize } = handle?._parent ?? handle ?? {}
  return bytesWritten === undefined || writeQueueSize === undefined ? undefined : bytesWritten - writeQueueSize
}
