/** Heads of answers as clients get them, taken apart once: a function mostly says the same. PURE.
 *
 * Boundary: `Hop` reads what an instance or a node sent, `Headers` knows what of it a client may see.
 * Invariants: M5 (at most `maxKnown` heads of `maxBytes`). */
import * as Hop from "../forward/Hop.ts"
import * as Headers from "./Headers.ts"

export const maxKnown = 4
export const maxBytes = 1024

export interface Head {
  readonly status: number
  /** Names and values in one list, without those that are ours to say. */
  readonly fields: ReadonlyArray<string>
  /** Of the body, as the function declared it. */
  readonly length: number | undefined
}

export const of = ({ headers, status }: Hop.ReplyHead): Head => {
  const fields: Array<string> = []
  const { length } = Headers.reply(headers, fields)
  return { status, fields, length }
}

interface Known {
  readonly bytes: Uint8Array
  readonly head: Head
}

const isSame = (a: Uint8Array, b: Uint8Array): boolean => {
  if (a.length !== b.length) return false
  for (let at = 0; at < a.length; at++) if (a[at] !== b[at]) return false
  return true
}

export class ResponseHeadCache {
  readonly #known: Array<Known> = []
  #next = 0

  /** The head that an instance sent; undefined when it is not one that can be sent to a client. */
  read(bytes: Uint8Array): Head | undefined {
    for (const known of this.#known) if (isSame(known.bytes, bytes)) return known.head
    const read = Hop.decodeReplyHead(bytes)
    if (read === undefined) return undefined
    const head = of(read)
    if (bytes.length > maxBytes) return head
    this.#known[this.#next] = { bytes: bytes.slice(), head }
    this.#next = (this.#next + 1) % maxKnown
    return head
  }
}
