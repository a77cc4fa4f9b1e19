/** Serves a binding's connection. While an operation waits for its function's share, the socket is not read. */
import type * as Net from "node:net"
import type * as Clock from "../../../os/Clock.ts"
import * as Operations from "../../../platform/functions/kv/Operations.ts"
import * as Wire from "../../../platform/functions/kv/Wire.ts"
import type { KvSession } from "./KvSession.ts"
import type { Release } from "./Quota.ts"

const maxHeadBytes = 16 * 1024

interface Incoming {
  readonly header: Wire.Header
  readonly head: Operations.Head | Operations.Failure
  readonly release: Release
}

export class KvSocket {
  readonly #socket: Net.Socket
  readonly #session: KvSession
  readonly #drop: (reason: string) => void
  readonly #decoder = new Wire.Decoder(maxHeadBytes)
  readonly #responses: Array<Wire.Frame & { readonly release: Release }> = []
  /** Abandons each operation that is in the store. */
  readonly #running = new Map<Release, () => void>()
  #incoming: Incoming | undefined
  #isAdmitted = false
  #cancelUpload: Clock.Cancel | undefined

  /** `drop` must destroy the socket. */
  constructor(socket: Net.Socket, session: KvSession, drop: (reason: string) => void) {
    this.#socket = socket
    this.#session = session
    this.#drop = drop
  }

  /** `rest` holds the bytes that followed the upgrade request. */
  start(rest: Buffer): void {
    const socket = this.#socket
    const onData = (chunk: Buffer): void => {
      this.#decoder.push(chunk)
      this.#read()
    }
    socket.write(Wire.accepted)
    socket.on("data", onData).on("end", () => socket.destroy()).on("close", () => {
      this.#cancelUpload?.()
      this.#incoming?.release()
      for (const abandon of this.#running.values()) abandon()
    })
    onData(rest)
  }

  #read(): void {
    while (!this.#socket.destroyed && (this.#incoming ??= this.#accept()) !== undefined) {
      if (!this.#isAdmitted) return void this.#socket.pause()
      const { head, header: { id, size }, release } = this.#incoming
      const value = head._tag === "Failure" ? this.#decoder.skipValue(size) : this.#decoder.readValue(size)
      if (value === undefined) {
        this.#cancelUpload ??= this.#session.limitTransfer(() => this.#drop("a value arrived too slowly"))
        break
      }
      this.#cancelUpload?.()
      this.#incoming = this.#cancelUpload = undefined
      this.#isAdmitted = false
      if (head._tag === "Failure") this.#respond(id, head, release)
      else this.#running.set(release, this.#session.run(head, value, (result) => this.#respond(id, result, release)))
    }
    this.#socket.resume()
  }

  #accept(): Incoming | undefined {
    const header = this.#decoder.readHeader()
    if (header === "malformed") this.#drop("a frame was malformed")
    if (typeof header !== "object") return undefined
    try {
      const head = this.#session.authorize(header.fields, header.size)
      return { header, head, release: this.#session.admit(head, header.size, this.#onAdmitted) }
    } catch (error) {
      // An unread rejection uses memory too.
      return { header, head: Operations.toFailure(error), release: this.#session.share.reads.take(1, this.#onAdmitted) }
    }
  }

  readonly #onAdmitted = (): void => {
    this.#isAdmitted = true
    if (this.#incoming !== undefined) this.#read()
  }

  #respond(id: number, result: Operations.Result, release: Release): void {
    const isFound = result._tag === "Found"
    const head = JSON.stringify(isFound ? { ...result, value: undefined } : result)
    // The link delivers a batch of results in one callback.
    const count = this.#responses.push({ id, head, value: isFound ? result.value : Wire.noValue, release })
    if (count === 1) queueMicrotask(this.#flush)
  }

  readonly #flush = (): void => {
    const responses = this.#responses.splice(0)
    for (const { release } of responses) this.#running.delete(release)
    Wire.write(this.#socket, responses, () => {
      cancel?.()
      for (const { release } of responses) release()
    })
    const cancel = this.#socket.writableLength === 0
      ? undefined
      : this.#session.limitTransfer(() => this.#drop("a response was read too slowly"))
  }
}
