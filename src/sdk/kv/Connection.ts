/** One connection to the gateway, which opens on demand. It sends the operations of one event loop turn together, from
 * one function or from all members of a group. */
import { AsyncLocalStorage } from "node:async_hooks"
import * as Net from "node:net"
import { performance } from "node:perf_hooks"
import { clearTimeout, setImmediate, setTimeout } from "node:timers"
import * as Operations from "./Operations.ts"
import * as Wire from "./Wire.ts"

export interface Credentials {
  readonly url: URL
  readonly token: string
}

export interface Request extends Omit<Wire.Frame, "id"> {
  readonly settle: (result: Operations.Result) => void
}

/** One function's queue. */
export interface Source {
  readonly credentials: Credentials
  /** Removes the requests that may be sent now. */
  take(now: number): ReadonlyArray<Request>
  /** Fails the requests that have not been sent. */
  fail(result: Operations.Failure): void
}

/** An open socket would keep an idle instance from counting as dormant. */
const idleMs = 2000
/** A full page of keys in which JSON escapes every character. */
const maxHeadBytes = 8 * 1024 * 1024

export class Connection {
  /** The socket and the timers belong to the creator, not to the call or the group member that first needs them. */
  readonly #asOwner = AsyncLocalStorage.snapshot()
  readonly #ready = new Set<Source>()
  readonly #sent = new Map<number, Request["settle"]>()
  #open: { readonly socket: Net.Socket; readonly idle: NodeJS.Timeout } | undefined
  #lastId = 0

  /** Takes a source's requests at the end of this turn. */
  schedule(source: Source): void {
    if (this.#ready.size === 0) this.#asOwner(setImmediate, this.#flush)
    this.#ready.add(source)
  }

  readonly #flush = (): void => {
    const now = performance.now()
    const frames: Array<Wire.Frame> = []
    for (const source of this.#ready) {
      for (const { head, settle, value } of source.take(now)) {
        const id = this.#lastId = (this.#lastId + 1) % 2 ** 30
        this.#sent.set(id, settle)
        frames.push({ id, head, value })
        this.#open ??= {
          socket: this.#connect(source.credentials),
          idle: setTimeout(() => this.#sent.size === 0 && this.#close(), idleMs).unref()
        }
      }
    }
    this.#ready.clear()
    if (frames.length > 0 && this.#open !== undefined) Wire.write(this.#open.socket.ref(), frames)
  }

  #connect({ token, url }: Credentials): Net.Socket {
    const socket = Net.connect({ host: url.hostname, port: Number(url.port), noDelay: true })
    socket.write(
      `GET / HTTP/1.1\r\nHost: ${url.host}\r\nAuthorization: Bearer ${token}\r\n` +
        `Connection: Upgrade\r\nUpgrade: ${Wire.protocol}\r\n\r\n`
    )

    const fail = (result: Operations.Failure): void => {
      if (this.#open?.socket !== socket) return
      this.#close()
      for (const id of this.#sent.keys()) this.#settle(id, result)
      for (const source of this.#ready) source.fail(result)
    }
    const lose = (cause: string): void =>
      fail(Operations.failure("unavailable", `the connection to the node failed: ${cause}`))

    const decoder = new Wire.Decoder(maxHeadBytes)
    let greeting: string | undefined
    let header: ReturnType<Wire.Decoder["readHeader"]>
    socket.on("data", (chunk: Buffer) => {
      decoder.push(chunk)
      greeting ??= decoder.readBytes(Wire.accepted.length)?.toString()
      if (greeting === undefined) return
      if (greeting.startsWith("HTTP/1.1 401")) {
        return fail(Operations.failure("unauthorized", "the node rejected SHOAL_KV_TOKEN"))
      }
      if (greeting !== Wire.accepted) return lose(`it responded with status ${greeting.slice(9, 12)}`)

      while ((header ??= decoder.readHeader()) !== undefined) {
        if (header === "malformed") return lose("its response was malformed")
        const value = decoder.readValue(header.size)
        if (value === undefined) break
        const result: object = Object.assign(header.fields, { value })
        this.#settle(header.id, result as Operations.Result)
        header = undefined
      }

      if (this.#sent.size > 0) return
      socket.unref()
      this.#open?.idle.refresh()
    })
    return socket.on("error", ({ message }) => lose(message)).on("close", () => lose("it was closed"))
  }

  #settle(id: number, result: Operations.Result): void {
    this.#sent.get(id)?.(result)
    this.#sent.delete(id)
  }

  #close(): void {
    clearTimeout(this.#open?.idle)
    this.#open?.socket.destroy()
    this.#open = undefined
  }
}
