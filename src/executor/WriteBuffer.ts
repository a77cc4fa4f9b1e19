/** What agent and worker write to each other: all of one turn of the event loop leaves at once.
 *
 * Where many calls are under way, a write for each would take much of the time. Where there are few, the caller waits for this one:
 * then it leaves as soon as the code that wrote has returned. */
import type * as Net from "node:net"
import process from "node:process"
import type * as Mux from "../functions/protocol/Mux.ts"

/** So many calls are few. */
const few = 2
/** After there were more, so many writes wait for their turn to end: under load calls often end together, and are few for a moment. */
const patience = 16

export class WriteBuffer {
  readonly #socket: Net.Socket
  readonly #mux: () => Mux.Mux
  #scheduled = false
  #patience = 0

  constructor(socket: Net.Socket, mux: () => Mux.Mux) {
    this.#socket = socket
    this.#mux = mux
  }

  readonly write = (chunks: ReadonlyArray<Uint8Array>): void => {
    if (chunks.length > 1) this.#socket.cork()
    for (const chunk of chunks) this.#socket.write(chunk)
    if (chunks.length > 1) this.#socket.uncork()
  }

  readonly onPending = (isWhole: boolean): void => {
    if (this.#scheduled) return
    if (this.#mux().inflight > few) this.#patience = patience
    if (this.#patience === 0 && isWhole) return this.#mux().flush()
    this.#scheduled = true
    if (this.#patience === 0) return process.nextTick(this.#flush)
    this.#patience--
    setImmediate(this.#flush)
  }

  readonly #flush = (): void => {
    this.#scheduled = false
    this.#mux().flush()
  }
}
