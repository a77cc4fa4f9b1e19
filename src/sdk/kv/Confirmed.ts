/** Remembers the values that an instance's latest commits have read or written, so that its next transaction can skip a
 * read. They are only guesses: each commit checks its versions, and a wrong guess is forgotten. PURE.
 *
 * Invariants: M5 (the keys and the size of each value are bounded). */
import type * as KvLink from "../../contract/protocol/KvLink.ts"
import * as Bounded from "../../os/Bounded.ts"

export type Value = KvLink.Found | { readonly _tag: "Missing" }

const maxKeys = 256
const maxValueBytes = 4096

export class Confirmed {
  readonly #entries = new Map<string, { readonly value: Value; readonly at: number }>()

  /** Ignores a value that was confirmed before `since`. */
  find(key: string, since: number): Value | undefined {
    const entry = this.#entries.get(key)
    return entry !== undefined && entry.at >= since ? entry.value : undefined
  }

  set(key: string, value: Value, at: number): void {
    if (value._tag === "Missing") return Bounded.set(this.#entries, key, { value, at }, maxKeys)
    if (value.value.length > maxValueBytes) return this.forget(key)

    // The bytes may be a view of a much larger buffer.
    Bounded.set(this.#entries, key, { value: { ...value, value: new Uint8Array(value.value) }, at }, maxKeys)
  }

  forget(key: string): void {
    this.#entries.delete(key)
  }
}
