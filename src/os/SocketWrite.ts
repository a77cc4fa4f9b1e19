/** Vectored socket writes. */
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
