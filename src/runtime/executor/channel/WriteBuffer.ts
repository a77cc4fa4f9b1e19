/** Buffers socket writes. Under load, they are flushed once per event loop turn. Otherwise, they are flushed
 * immediately. */
import type * as Net from "node:net"
import process from "node:process"
import { writeChunks } from "../../../os/net/SocketWrite.ts"
import type * as Mux from "../../mux/Mux.ts"

/** Batching starts above this many in-flight calls. */
const batchThreshold = 2
/** After the load drops, batching continues for this many flushes, because the number of calls dips briefly even
 * under heavy load. */
const cooldownFlushes = 16

export class WriteBuffer {
  readonly #socket: Net.Socket
  readonly #mux: () => Mux.Mux
  #scheduled = false
  #cooldown = 0

  constructor(socket: Net.Socket, mux: () => Mux.Mux) {
    this.#socket = socket
    this.#mux = mux
  }

  readonly write: Mux.Options["write"] = (chunks, release) => writeChunks(this.#socket, chunks, release)

  readonly onPending = (isWhole: boolean): void => {
    if (this.#scheduled) return
    if (this.#mux().inflight > batchThreshold) this.#cooldown = cooldownFlushes
    if (this.#cooldown === 0 && isWhole) return this.#mux().flush()
    this.#scheduled = true
    if (this.#cooldown === 0) return process.nextTick(this.#flush)
    this.#cooldown--
    setImmediate(this.#flush)
  }

  readonly #flush = (): void => {
    this.#scheduled = false
    this.#mux().flush()
  }
}
