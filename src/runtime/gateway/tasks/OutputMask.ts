/** Masks secrets in a byte stream, even if a secret spans two chunks. All other bytes pass through unchanged. */
import * as Mask from "../../../platform/secrets/Mask.ts"

/** An unfinished line is held back until it reaches this length. */
const maxHeld = 65_536

export class OutputMask {
  /** Text is kept in Latin-1, which maps each byte to one character. */
  readonly #forms: ReadonlyArray<string>
  #held = ""

  constructor(secrets: ReadonlyArray<string>) {
    this.#forms = secrets.flatMap(Mask.formsOf).map((form) => Buffer.from(form).toString("latin1"))
  }

  /** Returns the bytes that are safe to send so far. */
  write(data: Uint8Array): Uint8Array {
    if (this.#forms.length === 0) return data
    const text = this.#held += Buffer.from(data).toString("latin1")
    let end = text.length > maxHeld ? text.length : Math.max(text.lastIndexOf("\n"), text.lastIndexOf("\r")) + 1
    for (let before = -1; before !== end;) {
      before = end
      for (const form of this.#forms) end = findCrossing(text, form, end)
    }
    // Overlapping secrets could otherwise be held back without limit.
    return this.flush(text.length - end > 4 * maxHeld ? text.length : end)
  }

  flush(end: number = this.#held.length): Uint8Array {
    // The padding keeps `Mask.apply` from treating the text as a truncated log line.
    const masked = Mask.apply(`${this.#held.slice(0, end)}\0`, this.#forms).slice(0, -1)
    this.#held = this.#held.slice(end)
    return Buffer.from(masked, "latin1")
  }
}

/** Returns the start of a match that may continue past `end`, or `end` if there is none. */
const findCrossing = (text: string, form: string, end: number): number => {
  for (let at = Math.max(0, end - form.length + 1); at < end; at++) {
    if (text[at] === form[0] && form.startsWith(text.slice(at, at + form.length))) return at
  }
  return end
}
