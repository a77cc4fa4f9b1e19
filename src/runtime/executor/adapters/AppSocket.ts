/** A connection to an app's server that keeps reading after a write has failed.
 *
 * A server may respond and close the connection without reading the request body. An ordinary socket is destroyed by
 * the next write, which discards the response that is waiting to be read (RFC 9112 9.5). */
import * as Net from "node:net"

type Done = (error?: Error | null) => void

export class AppSocket extends Net.Socket {
  hasLostWrites = false
  #wasReset = false

  constructor(options: Net.SocketConstructorOpts) {
    super(options)
    // libuv reports a reset that arrives together with data as an ordinary end. A socket that was reset has no peer.
    this.on("end", () => this.#wasReset = this.remoteAddress === undefined)
  }

  /** Whether the connection broke, so that the last bytes of the response may be missing. */
  get isBroken(): boolean {
    return this.#wasReset || this.errored !== null
  }

  /** Destroys the socket with a reset, unless it is sending its end, when libuv would refuse and leave it open. */
  abort(): void {
    if (this.destroyed || (this.writableEnded && !this.writableFinished)) this.destroy()
    else this.resetAndDestroy()
  }

  override _write(chunk: unknown, encoding: BufferEncoding, done: Done): void {
    super._write(chunk, encoding, (error) => this.#written(error, done))
  }

  override _writev(chunks: Array<{ chunk: unknown; encoding: BufferEncoding }>, done: Done): void {
    super._writev?.(chunks, (error) => this.#written(error, done))
  }

  #written(error: Error | null | undefined, done: Done): void {
    if (error) this.hasLostWrites = true
    done(this.destroyed ? error : undefined)
  }
}
