/** Serves a binding's connection. While an operation waits for its function's share, the socket is not read.
 *
 * The members of a group share connections, and send their own token with each operation. One that has to wait is parked
 * instead, so that it does not hold up the neighbors. */
import type * as Net from "node:net"
import * as KvLink from "../../../contract/protocol/KvLink.ts"
import * as Bounded from "../../../os/Bounded.ts"
import type * as Clock from "../../../os/Clock.ts"
import { KvError } from "../../../sdk/kv/KvError.ts"
import * as Operations from "../../../sdk/kv/Operations.ts"
import type * as Watch from "../../../sdk/kv/Watch.ts"
import * as Wire from "../../../sdk/kv/Wire.ts"
import { type Head, type KvSession, maxOperations, type Result, unauthorized } from "./KvSession.ts"
import type { Release } from "./Quota.ts"

const maxHeadBytes = 16 * 1024
const maxTokens = 4096
/** A binding sends no more than one share at a time, so this allows for several instances of a function. */
const maxParked = 4 * maxOperations
/** Watches hold no share while their responses wait, so this bounds those. */
const maxUnreadBytes = 32 * 1024 * 1024

export interface Options {
  /** The session that has opened the connection. */
  readonly session: KvSession
  readonly find: (token: string) => KvSession | undefined
  /** Must destroy the socket. */
  readonly drop: (reason: string) => void
}

/** One operation, from its header until its response has been written. */
interface Job {
  readonly header: Wire.Header
  readonly session: KvSession
  readonly head: Head | Operations.Failure
  state: "waiting" | "parked" | "admitted" | "running"
  /** The value of a parked operation, once it has been read. */
  value: Uint8Array | undefined
  release: Release | undefined
  abandon: (() => void) | undefined
}

export class KvSocket {
  readonly #socket: Net.Socket
  readonly #options: Options
  readonly #decoder = new Wire.Decoder(maxHeadBytes)
  readonly #responses: Array<Wire.Frame & { readonly release: Release | undefined }> = []
  /** The operations that have no result yet. */
  readonly #jobs = new Set<Job>()
  /** The tokens that this connection has already presented. */
  readonly #sessions = new Map<string, KvSession>()
  /** Ends each waiting request, by the number that its client gave it. See `WatchClient`. */
  readonly #watches = new Map<unknown, () => void>()
  #incoming: Job | undefined
  #cancelUpload: Clock.Cancel | undefined

  constructor(socket: Net.Socket, options: Options) {
    this.#socket = socket
    this.#options = options
  }

  /** `rest` holds the bytes that followed the upgrade request. */
  start(rest: Buffer): void {
    const socket = this.#socket
    const onData = (chunk: Buffer): void => {
      this.#decoder.push(chunk)
      this.#read()
    }
    socket.write(Wire.accepted)
    socket.on("data", onData).on("end", () => socket.destroy()).on("close", () => this.#onClose())
    onData(rest)
  }

  #onClose(): void {
    this.#cancelUpload?.()
    for (const end of this.#watches.values()) end()
    for (const job of this.#jobs) {
      if (job.state === "parked") job.session.share.parked--
      if (job.state === "running") job.abandon?.()
      else job.release?.()
    }
  }

  #read(): void {
    const { drop, session } = this.#options
    while (!this.#socket.destroyed) {
      this.#incoming ??= this.#accept()
      const job = this.#incoming
      if (job === undefined) break
      // `#onAdmitted` continues from here.
      if (job.state === "waiting") return void this.#socket.pause()

      const { size } = job.header
      const value = job.head._tag === "Failure" ? this.#decoder.skipValue(size) : this.#decoder.readValue(size)
      if (value === undefined) {
        this.#cancelUpload ??= session.limitTransfer(() => drop("a value arrived too slowly"))
        break
      }

      this.#cancelUpload?.()
      this.#cancelUpload = undefined
      this.#incoming = undefined
      if (job.state === "parked") job.value = value
      else this.#run(job, value)
    }
    this.#socket.resume()
  }

  /** Throws `KvError` if the token is not that of a running instance. */
  #sessionOf(token: unknown): KvSession {
    const { find, session: opener } = this.#options
    let session = typeof token === "string" ? this.#sessions.get(token) : opener
    if (session === undefined && typeof token === "string") {
      session = find(token)
      if (session !== undefined) Bounded.set(this.#sessions, token, session, maxTokens)
      // The connection is shared, so it must outlive the session that opened it.
      opener.share.sockets.set(this.#socket, undefined)
    }

    if (session?.isRevoked !== false) throw new KvError(unauthorized.reason, unauthorized.message)
    return session
  }

  #authorize(header: Wire.Header): Job {
    let { session } = this.#options
    let head: Job["head"]
    try {
      session = this.#sessionOf(header.fields["token"])
      const { fields, size } = header
      head = fields["_tag"] === "Query" ? session.authorizeQuery(fields, size) : session.authorize(fields, size)
    } catch (error) {
      head = Operations.toFailure(error)
    }
    return { header, session, head, state: "waiting", value: undefined, release: undefined, abandon: undefined }
  }

  /** Returns false if the frame is an ordinary operation. */
  #serveWatch({ fields, id, size }: Wire.Header): boolean {
    const { _tag, watch } = fields
    if (size > 0 || (_tag !== "Await" && _tag !== "Cancel")) return false

    const respond = (result: Watch.Result): void => {
      if (this.#socket.writableLength > maxUnreadBytes) this.#options.drop("its watches were read too slowly")
      else this.#send(id, result)
    }
    this.#watches.get(watch)?.()
    if (_tag === "Cancel") respond(KvLink.ended)
    else this.#awaitChange(fields, respond)
    return true
  }

  #awaitChange(fields: Operations.Fields, respond: (result: Watch.Result) => void): void {
    let isWaiting = true
    try {
      const session = this.#sessionOf(fields["token"])
      const end = session.watches.run(session.authorizeAwait(fields), 1, (result) => {
        isWaiting = false
        this.#watches.delete(fields["watch"])
        respond(result)
      })
      if (isWaiting) this.#watches.set(fields["watch"], end)
    } catch (error) {
      respond(Operations.toFailure(error))
    }
  }

  #accept(): Job | undefined {
    let header = this.#decoder.readHeader()
    while (typeof header === "object" && this.#serveWatch(header)) header = this.#decoder.readHeader()
    if (header === "malformed") this.#options.drop("a frame was malformed")
    if (typeof header !== "object") return undefined

    const job = this.#authorize(header)
    const { head, session } = job
    const { share } = session
    const onAdmitted = (): void => this.#onAdmitted(job)
    // An unread rejection uses memory too.
    job.release = head._tag === "Failure"
      ? share.reads.take(1, onAdmitted)
      : session.admit(head, header.size, onAdmitted)
    this.#jobs.add(job)

    // Parking reads the value ahead of its share, so it is only for small values on a shared connection.
    const mayPark = this.#sessions.size > 0 && header.size <= Operations.smallBytes && share.parked < maxParked
    if (job.state === "waiting" && mayPark) {
      job.state = "parked"
      share.parked++
    }
    return job
  }

  #onAdmitted(job: Job): void {
    if (this.#socket.destroyed) return
    if (job.state === "parked") job.session.share.parked--
    job.state = "admitted"
    if (job === this.#incoming) this.#read()
    else if (job.value !== undefined) this.#run(job, job.value)
  }

  #run(job: Job, value: Uint8Array): void {
    job.state = "running"
    if (job.head._tag === "Failure") this.#respond(job, job.head)
    else if (job.head._tag === "Query") job.session.query(job.head, value, (result) => this.#respond(job, result))
    else job.abandon = job.session.run(job.head, value, (result) => this.#respond(job, result))
  }

  #respond(job: Job, result: Result): void {
    this.#jobs.delete(job)
    this.#send(job.header.id, result, () => job.release?.())
  }

  #send(id: number, result: Result | Watch.Result, release?: Release): void {
    const isFound = result._tag === "Found"
    const head = JSON.stringify(isFound ? { ...result, value: undefined } : result)
    // A batch of results arrives in one callback.
    const count = this.#responses.push({ id, head, value: isFound ? result.value : Wire.noValue, release })
    if (count === 1) queueMicrotask(this.#flush)
  }

  readonly #flush = (): void => {
    const { drop, session } = this.#options
    const responses = this.#responses.splice(0)
    Wire.write(this.#socket, responses, () => {
      cancel?.()
      for (const { release } of responses) release?.()
    })
    const cancel = this.#socket.writableLength === 0
      ? undefined
      : session.limitTransfer(() => drop("a response was read too slowly"))
  }
}
