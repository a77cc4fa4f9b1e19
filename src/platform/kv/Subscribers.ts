/** Remembers which keys each node watches, and which of them have changed since it last read them. A change stays noted
 * until that node reads or forgets the key, so a lost response loses nothing.
 *
 * Invariants: M5 (a node bounds its keys, and a silent node's session expires). */
import * as Latch from "effect/Latch"
import * as Bounded from "../../os/Bounded.ts"
import * as Gate from "./engine/Gate.ts"
import type { Changes } from "./KvSchemas.ts"

export interface Session {
  readonly id: string
  readonly changed: Set<string>
  /** Open while `changed` has any path. */
  readonly hasChanges: Latch.Latch
  readonly paths: Set<string>
  /** The latest request. An earlier one has been abandoned, and must not take effect. */
  number: number
  seenAt: number
}

export interface Update {
  readonly session?: string | undefined
  readonly number: number
  /** The paths that the node is about to read. */
  readonly read: ReadonlyArray<string>
  readonly forgotten: ReadonlyArray<string>
}

const maxSessions = 4096
const silenceMs = 30_000

export class Subscribers {
  readonly #term: string
  readonly #sessions = new Map<string, Session>()
  #count = 0

  constructor(term: string) {
    this.#term = term
  }

  /** Returns undefined for an abandoned request. An unknown session is replaced by one with a new ID. */
  update({ forgotten, number, read, session: id = "" }: Update, now: number): Session | undefined {
    const session = this.#sessions.get(id) ?? this.#open()
    if (number <= session.number) return undefined

    session.number = number
    session.seenAt = now
    for (const path of forgotten) session.paths.delete(path)
    for (const path of read) session.paths.add(path)
    for (const path of [...forgotten, ...read]) session.changed.delete(path)
    if (session.changed.size === 0) session.hasChanges.closeUnsafe()
    return session
  }

  /** Call it once the primary has applied a batch. Every session hears of a change to the gate, which may end it. */
  publish({ removed, rows }: Changes): void {
    for (const { changed, hasChanges, paths } of this.#sessions.values()) {
      for (const { path } of rows) if (paths.has(path) || path === Gate.path) changed.add(path)
      for (const path of removed) if (paths.has(path)) changed.add(path)
      if (changed.size > 0) hasChanges.openUnsafe()
    }
  }

  expire(now: number): void {
    for (const { id, seenAt } of this.#sessions.values()) if (now > seenAt + silenceMs) this.#sessions.delete(id)
  }

  #open(): Session {
    this.#count++
    const id = `${this.#term}.${this.#count}`
    const hasChanges = Latch.makeUnsafe()
    const session: Session = { id, changed: new Set(), hasChanges, paths: new Set(), number: 0, seenAt: 0 }
    Bounded.set(this.#sessions, id, session, maxSessions)
    return session
  }
}
