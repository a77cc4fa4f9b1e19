/** Sends requests from the gateway to the control plane and matches responses to them. A request that times out
 * completes with undefined, and its late response is dropped.
 *
 * Invariants: M5 (at most `maxOpen` requests are pending, and any further requests fail immediately). */
import type * as Link from "../functions/protocol/Link.ts"

export const maxOpen = 8192

type Part = Link.ToGateway & { readonly _tag: "AdminPart" | "AdminEnd" }
type Response = Exclude<Extract<Link.ToGateway, { readonly id: number }>, Part>
type Request = Extract<Link.ToControl, { readonly id: number }>
type WithoutId<M> = M extends unknown ? Omit<M, "id"> : never

interface PendingRequest {
  readonly done: (response: Response | undefined) => void
  readonly timer: NodeJS.Timeout
}

/** Consumes a streaming response. */
export interface Reader {
  /** Each chunk must be acknowledged, or the sender will stall. */
  readonly part: (body: Uint8Array) => void
  /** `whole` is false if the response was truncated. */
  readonly end: (whole: boolean) => void
}

export interface Receiver {
  readonly view: (view: Link.ToGateway & { readonly _tag: "View" }) => void
  readonly catalog: (change: Link.Functions) => void
  readonly measure: () => Link.NodeLoad
  readonly reserve: (reserved: Link.NodeLoad["reserved"]) => void
  readonly draining: () => void
  readonly trial: (message: Link.ToGateway & { readonly _tag: "Try" | "TryEnd" }) => void
  readonly jobs?: (batch: Link.ToGateway & { readonly _tag: "Jobs" }) => void
  readonly task?: (message: Link.ToGateway & { readonly _tag: "Task" }) => void
}

export class ControlLink {
  readonly #port: Link.GatewayPort
  readonly #open = new Map<number, PendingRequest>()
  readonly #readers = new Map<number, Reader>()
  #lastId = 0

  constructor(port: Link.GatewayPort) {
    this.#port = port
  }

  /** Starts receiving messages, beginning with any that were buffered. */
  receive(receiver: Receiver): void {
    this.#port.onMessage((message) => {
      switch (message._tag) {
        case "View":
          return receiver.view(message)
        case "Catalog":
          return receiver.catalog(message)
        case "Draining":
          return receiver.draining()
        case "Measure":
          return this.post({ _tag: "Measured", load: receiver.measure() })
        case "Reserve":
          return receiver.reserve(message.reserved)
        case "Try":
        case "TryEnd":
          return receiver.trial(message)
        case "Jobs":
          return receiver.jobs?.(message)
        case "Task":
          return receiver.task?.(message)
        case "AdminPart":
          return this.#readers.get(message.id)?.part(message.body)
        case "AdminEnd":
          return this.#endStream(message.id, message.whole)
        default:
          return this.#onResponse(message)
      }
    })
  }

  post(message: Exclude<Link.ToControl, { readonly id: number }>): void {
    this.#port.post(message)
  }

  /** Sends a request and returns its ID. `done` receives the response, or undefined after `withinMs`. */
  request(question: WithoutId<Request>, withinMs: number, done: (response: Response | undefined) => void): number {
    const id = ++this.#lastId
    if (this.#open.size >= maxOpen) {
      done(undefined)
      return id
    }
    const timer = setTimeout(() => {
      // Timers run before I/O, so defer the timeout in case the response has arrived but has not been read yet.
      setImmediate(() => this.#close(id, undefined))
    }, withinMs)
    this.#open.set(id, { done, timer })
    this.#port.post({ ...question, id })
    return id
  }

  /** Registers the consumer of a streaming response. */
  follow(question: number, reader: Reader): void {
    this.#readers.set(question, reader)
  }

  /** Acknowledges bytes of a streaming response that were written to the client. */
  acknowledge(question: number, bytes: number): void {
    if (this.#readers.has(question)) this.#port.post({ _tag: "Taken", question, bytes })
  }

  /** Cancels a request whose client has disconnected. */
  cancel(question: number): void {
    if (this.#readers.delete(question) || this.#open.has(question)) this.#port.post({ _tag: "Gone", question })
  }

  close(): void {
    for (const id of this.#open.keys()) this.#close(id, undefined)
    for (const id of this.#readers.keys()) this.#endStream(id, false)
  }

  #onResponse(response: Response): void {
    this.#close(response.id, response)
    // The request timed out or its client disconnected, so cancel the stream.
    if (response._tag === "AdminReply" && response.continues === true && !this.#readers.has(response.id)) {
      this.#port.post({ _tag: "Gone", question: response.id })
    }
  }

  #endStream(id: number, whole: boolean): void {
    const reader = this.#readers.get(id)
    this.#readers.delete(id)
    reader?.end(whole)
  }

  #close(id: number, response: Response | undefined): void {
    const open = this.#open.get(id)
    if (open === undefined) return
    this.#open.delete(id)
    clearTimeout(open.timer)
    open.done(response)
  }
}
