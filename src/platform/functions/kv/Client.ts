/** Sends an instance's key-value operations to its gateway, those of one event loop turn together.
 *
 * Reads, writes and large values each have a connection, so that none waits for another. No operation is ever sent twice,
 * except for a read whose value turns out to be large.
 *
 * Invariants: M5 (queued and sent operations are bounded). */
import { AsyncLocalStorage } from "node:async_hooks"
import * as Net from "node:net"
import { performance } from "node:perf_hooks"
import { clearTimeout, setImmediate, setTimeout } from "node:timers"
import { Backlog, type Waiting } from "./Backlog.ts"
import * as Operations from "./Operations.ts"
import * as Wire from "./Wire.ts"

export interface Options {
  readonly url: URL
  readonly token: string
}

export type Run = (head: Operations.Head, value: Uint8Array) => Promise<Operations.Result>

interface Pending extends Wire.Frame, Waiting {
  readonly done: (result: Operations.Result) => void
}

export const maxQueued = 100_000
/** An open socket would keep an idle instance from counting as dormant. */
const idleMs = 2000
/** A full page of keys in which JSON escapes every character. */
const maxHeadBytes = 8 * 1024 * 1024

const failure = (reason: Operations.Failure["reason"], message: string): Operations.Failure => ({
  _tag: "Failure",
  reason,
  message
})

/** One connection, which opens on demand. */
class Lane {
  readonly #options: Options
  /** The units that may still be sent. */
  #room: number
  /** The socket and the timer belong to the function, not to the call or the group member that first needs them. */
  readonly #asOwner = AsyncLocalStorage.snapshot()
  readonly #queued = new Backlog<Pending>()
  readonly #sent = new Map<number, Pick<Pending, "done" | "units">>()
  #connection: { readonly socket: Net.Socket; readonly idle: NodeJS.Timeout } | undefined
  #lastId = 0

  constructor(options: Options, maxUnits: number) {
    this.#options = options
    this.#room = maxUnits
  }

  send(head: Operations.Head, value: Uint8Array, done: Pending["done"]): void {
    if (this.#queued.length >= maxQueued) {
      return done(failure("overloaded", `the instance has ${maxQueued} key-value operations waiting: await some first`))
    }
    const id = this.#lastId = (this.#lastId + 1) % 2 ** 30
    const key = head._tag === "Get" || head._tag === "List" ? undefined : head.key
    const units = Operations.unitsOf(head)
    this.#queued.add({ id, head: JSON.stringify(head), value, done, key, units, since: performance.now() })
    if (this.#queued.length === 1) setImmediate(this.#flush)
  }

  readonly #flush = (): void => {
    const frames = this.#queued.take(this.#room, performance.now())
    if (frames.length === 0) return
    const { socket } = this.#connection ??= this.#asOwner(() => ({
      socket: this.#connect(),
      idle: setTimeout(() => this.#sent.size === 0 && this.#close(), idleMs).unref()
    }))
    for (const { done, id, units } of frames) {
      this.#sent.set(id, { done, units })
      this.#room -= units
    }
    Wire.write(socket.ref(), frames)
  }

  #connect(): Net.Socket {
    const { token, url } = this.#options
    const socket = Net.connect({ host: url.hostname, port: Number(url.port), noDelay: true })
    socket.write(
      `GET / HTTP/1.1\r\nHost: ${url.host}\r\nAuthorization: Bearer ${token}\r\n` +
        `Connection: Upgrade\r\nUpgrade: ${Wire.protocol}\r\n\r\n`
    )
    const fail = (result: Operations.Failure): void => {
      if (this.#connection?.socket !== socket) return
      this.#close()
      for (const id of this.#sent.keys()) this.#settle(id, result)
      this.#failQueued(result)
    }
    const lose = (cause: string): void => fail(failure("unavailable", `the connection to the node failed: ${cause}`))
    const decoder = new Wire.Decoder(maxHeadBytes)
    let greeting: string | undefined
    let header: ReturnType<Wire.Decoder["readHeader"]>
    socket.on("data", (chunk: Buffer) => {
      decoder.push(chunk)
      greeting ??= decoder.readBytes(Wire.accepted.length)?.toString()
      if (greeting === undefined) return
      if (greeting.startsWith("HTTP/1.1 401")) return fail(failure("unauthorized", "the node rejected SHOAL_KV_TOKEN"))
      if (greeting !== Wire.accepted) return lose(`it responded with status ${greeting.slice(9, 12)}`)
      while ((header ??= decoder.readHeader()) !== undefined) {
        if (header === "malformed") return lose("its response was malformed")
        const value = decoder.readValue(header.size)
        if (value === undefined) break
        const result: object = Object.assign(header.fields, { value })
        this.#settle(header.id, result as Operations.Result)
        header = undefined
      }
      this.#flush()
      if (this.#sent.size > 0) return
      socket.unref()
      this.#connection?.idle.refresh()
    })
    return socket.on("error", ({ message }) => lose(message)).on("close", () => lose("it was closed"))
  }

  #settle(id: number, result: Operations.Result): void {
    const sent = this.#sent.get(id)
    sent?.done(result)
    // Otherwise, each part of a long queue would wait out the store's retries in turn.
    const isBacklogged = this.#room <= 0
    if (isBacklogged && result._tag === "Failure" && result.reason === "unavailable") this.#failQueued(result)
    this.#sent.delete(id)
    this.#room += sent?.units ?? 0
  }

  #failQueued(result: Operations.Failure): void {
    for (const { done } of this.#queued.take(Infinity, 0)) done(result)
  }

  #close(): void {
    clearTimeout(this.#connection?.idle)
    this.#connection?.socket.destroy()
    this.#connection = undefined
  }
}

export class Client {
  readonly #reads: Lane
  readonly #writes: Lane
  readonly #large: Lane

  constructor(options: Options) {
    this.#reads = new Lane(options, 256)
    this.#writes = new Lane(options, 256)
    this.#large = new Lane(options, 32)
  }

  /** Never rejects. */
  readonly run: Run = (head, value) =>
    new Promise((resolve) => {
      const isLarge = Operations.bytesOf(head, value.length) > Operations.smallBytes
      const lane = isLarge ? this.#large : Operations.isRead(head) ? this.#reads : this.#writes
      lane.send(head, value, (result) => {
        const isShort = result._tag === "Oversized" && head._tag === "Get"
        resolve(isShort ? this.run(Operations.enlarge(head, result), value) : result)
      })
    })
}
