/** Counts the instances that hold each form of a secret (see `Mask.formsOf`). PURE. */
import { minMaskedLength } from "../../../platform/secrets/SecretValue.ts"

/** Beyond this, looking up each position of a text is faster than searching it for each form. */
const maxSearched = 64

export class FormSet {
  readonly #byPrefix = new Map<string, Map<string, number>>()

  count(forms: ReadonlyArray<string>, change: 1 | -1): void {
    for (const form of forms) {
      const prefix = form.slice(0, minMaskedLength)
      const counts = this.#byPrefix.get(prefix) ?? new Map<string, number>()
      const count = (counts.get(form) ?? 0) + change
      if (count === 0) counts.delete(form)
      else counts.set(form, count)
      if (counts.size === 0) this.#byPrefix.delete(prefix)
      else this.#byPrefix.set(prefix, counts)
    }
  }

  /** Lists the forms that may occur in a text, whole or truncated. */
  candidatesFor(text: string): ReadonlyArray<string> {
    const found = new Set<Map<string, number> | undefined>()
    if (this.#byPrefix.size <= maxSearched) {
      for (const [prefix, counts] of this.#byPrefix) if (text.includes(prefix)) found.add(counts)
    } else {
      for (let at = 0; at < text.length; at++) found.add(this.#byPrefix.get(text.slice(at, at + minMaskedLength)))
    }
    return [...found].flatMap((counts) => [...counts?.keys() ?? []])
  }
}
