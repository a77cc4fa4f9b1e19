/** The gateway's end of the link to its control plane: numbers its questions and delivers the answers, whole or in parts.
 *
 * Boundary: transport of plain messages; what is asked and what follows from an answer is decided by the callers.
 * A question that gets no answer in time is answered here with undefined, and a later answer is dropped.
 * Invariants: M5 (at most `maxOpen` questions; beyond it the answer is undefined at once). */
import type * as Link from "../functions/protocol/Link.ts"

export const maxOpen = 8192

type Part = Link.ToGateway & { readonly _tag: "AdminPart" | "AdminEnd" }
type Answer = Exclude<Extract<Link.ToGateway, { readonly id: number }>, Part>
type Question = Extract<Link.ToControl, { readonly id: number }>
type WithoutId<M> = M extends unknown ? Omit<M, "id"> : never

interface Open {
  readonly done: (answer: Answer | undefined) => void
  readonly timer: NodeJS.Timeout
}

/** Takes the rest of an answer that continues. */
export interface Reader {
  /** To be answered by `taken`, for only so much is sent ahead. */
  readonly part: (body: Uint8Array) => void
  /** `whole` false: it broke off. */
  readonly end: (whole: boolean) => void
}

export interface Receiver {
  readonly view: (view: Link.ToGateway & { readonly _tag: "View" }) => void
  readonly catalog: (change: Link.Functions) => void
  readonly draining: () => void
  readonly trial: (message: Link.ToGateway & { readonly _tag: "Try" | "TryEnd" }) => void
}

export class ControlLink {
  readonly #port: Link.GatewayPort
  readonly #open = new Map<number, Open>()
  readonly #readers = new Map<number, Reader>()
  #lastId = 0

  constructor(port: Link.GatewayPort) {
    this.#port = port
  }

  /** Begins to take messages; those that came before are delivered now. */
  receive(receiver: Receiver): void {
    this.#port.onMessage((message) => {
      switch (message._tag) {
        case "View":
          return receiver.view(message)
        case "Catalog":
          return receiver.catalog(message)
        case "Draining":
          return receiver.draining()
        case "Try":
        case "TryEnd":
          return receiver.trial(message)
        case "AdminPart":
          return this.#readers.get(message.id)?.part(message.body)
        case "AdminEnd":
          return this.#ended(message.id, message.whole)
        default:
          return this.#answered(message)
      }
    })
  }

  post(message: Exclude<Link.ToControl, { readonly id: number }>): void {
    this.#port.post(message)
  }

  /** Asks; `done` gets the answer, or undefined after `withinMs`. The number of the question, for `gone`. */
  ask(question: WithoutId<Question>, withinMs: number, done: (answer: Answer | undefined) => void): number {
    const id = ++this.#lastId
    if (this.#open.size >= maxOpen) {
      done(undefined)
      return id
    }
    const timer = setTimeout(() => {
      // A busy loop runs timers before it reads: let an answer that is already here come first.
      setImmediate(() => this.#close(id, undefined))
    }, withinMs)
    this.#open.set(id, { done, timer })
    this.#port.post({ ...question, id })
    return id
  }

  /** To be called when an answer arrives that continues: who takes the rest. */
  follow(question: number, reader: Reader): void {
    this.#readers.set(question, reader)
  }

  /** The client has taken so many bytes of an answer that continues. */
  taken(question: number, bytes: number): void {
    if (this.#readers.has(question)) this.#port.post({ _tag: "Taken", question, bytes })
  }

  /** The client that wanted the answer, or the rest of it, has gone. */
  gone(question: number): void {
    if (this.#readers.delete(question) || this.#open.has(question)) this.#port.post({ _tag: "Gone", question })
  }

  close(): void {
    for (const id of this.#open.keys()) this.#close(id, undefined)
    for (const id of this.#readers.keys()) this.#ended(id, false)
  }

  #answered(answer: Answer): void {
    this.#close(answer.id, answer)
    // Too late, or for a client that has gone.
    if (answer._tag === "AdminReply" && answer.continues === true && !this.#readers.has(answer.id)) {
      this.#port.post({ _tag: "Gone", question: answer.id })
    }
  }

  #ended(id: number, whole: boolean): void {
    const reader = this.#readers.get(id)
    this.#readers.delete(id)
    reader?.end(whole)
  }

  #close(id: number, answer: Answer | undefined): void {
    const open = this.#open.get(id)
    if (open === undefined) return
    this.#open.delete(id)
    clearTimeout(open.timer)
    open.done(answer)
  }
}
