/** Sends the entries of all leases in one message for each member. It uses no fibers, because each one would cost a turn of
 * the event loop, and turns are long during a handover. */
import * as Arr from "effect/Array"
import { constVoid } from "effect/Function"
import * as Result from "effect/Result"
import type { MemberId, Run } from "../../swim/Member.ts"
import type { Listener, OnOutcome } from "../Messages.ts"
import { type Entry, Note } from "./Note.ts"

/** Acknowledged messages between members. */
export interface Post {
  readonly send: (to: MemberId, kind: string, payload: Uint8Array, onOutcome: OnOutcome) => void
  readonly listen: (kind: string, listener: Listener) => void
}

interface Handlers {
  readonly receive: (from: Run, entry: Entry) => void
  readonly onDelivered: (to: MemberId, asks: ReadonlyArray<Entry>) => void
}

/** About as many entries as fit in a datagram. A message that turns out to be too large is split. */
const batchSize = 4
/** Beyond this many unacknowledged requests for one lease, a member is sent only releases. */
const maxWaiting = 4

const utf8 = new TextEncoder()

const isRepeated = (entry: Entry): boolean => entry._tag === "Ask" && entry.wish !== "release"

export class Mail {
  readonly #self: Run
  readonly #post: Post
  readonly #handlers: Handlers
  readonly #outgoing = new Map<MemberId, Array<Entry>>()
  /** By member and lease. */
  readonly #waiting = new Map<string, number>()

  constructor(self: Run, post: Post, handlers: Handlers) {
    this.#self = self
    this.#post = post
    this.#handlers = handlers

    post.listen(Note.name, (from, payload) => {
      for (const entry of Result.getOrElse(Note.decode(payload), () => [])) handlers.receive(from, entry)
      this.flush()
    })
  }

  /** An entry for this member arrives at once. The others wait for `flush`. */
  post(to: MemberId, entry: Entry): void {
    if (to === this.#self.id) return this.#handlers.receive(this.#self, entry)
    if (isRepeated(entry) && (this.#waiting.get(`${entry.election} ${to}`) ?? 0) >= maxWaiting) return

    this.#count(to, [entry], 1)
    this.#outgoing.getOrInsert(to, []).push(entry)
  }

  #count(to: MemberId, entries: ReadonlyArray<Entry>, change: number): void {
    for (const { election } of entries.filter(isRepeated)) {
      const key = `${election} ${to}`
      const count = (this.#waiting.get(key) ?? 0) + change
      if (count > 0) this.#waiting.set(key, count)
      else this.#waiting.delete(key)
    }
  }

  /** Calls `onSettled` once each of these messages has been acknowledged or has failed. A candidate repeats its requests,
   * and a lease expires without its release, so a failure needs no handling. */
  flush(onSettled: () => void = constVoid): void {
    let unsettled = 1
    const settle = (): void => {
      if (--unsettled === 0) onSettled()
    }
    const send = (to: MemberId, entries: ReadonlyArray<Entry>): void => {
      unsettled++
      this.#post.send(to, Note.name, utf8.encode(JSON.stringify(entries)), (failure) => {
        const isSplit = failure === "oversized" && entries.length > 1
        if (isSplit) entries.forEach((entry) => send(to, [entry]))
        else this.#count(to, entries, -1)
        if (failure === undefined) this.#handlers.onDelivered(to, entries.filter(isRepeated))
        settle()
      })
    }

    for (const [to, entries] of this.#outgoing) for (const batch of Arr.chunksOf(entries, batchSize)) send(to, batch)
    this.#outgoing.clear()
    settle()
  }
}
