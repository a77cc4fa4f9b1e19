/** Counts the causes of one version's failures between two samples. PURE.
 *
 * Invariants: M5 (once a field has `maxTexts`, a new text cancels one occurrence of each, so that frequent ones stay). */
import * as Causes from "../../../contract/protocol/Causes.ts"

const maxTexts = 8

interface Entry {
  readonly kind: Causes.Kind
  readonly field: Causes.Field
  readonly texts: Map<string, number>
}

export class CauseCounter {
  readonly #entries: Array<Entry> = []

  count(kind: Causes.Kind, field: Causes.Field, text: string): void {
    const texts = this.#textsOf(kind, field)
    if (texts.size >= maxTexts && !texts.has(text)) {
      for (const [other, count] of texts) {
        if (count > 1) texts.set(other, count - 1)
        else texts.delete(other)
      }
      if (texts.size >= maxTexts) return
    }
    texts.set(text, (texts.get(text) ?? 0) + 1)
  }

  /** Paths are masked only here, because clients can cause any number of failures. */
  list(mask: (path: string) => string): ReadonlyArray<Causes.Cause> {
    return Causes.merge(this.#entries.flatMap(({ field, kind, texts }) =>
      Array.from(texts, ([raw, weight]) => {
        const text = field === "path" ? Causes.summarizePath(mask(raw)) : raw
        return { kind, field, text, weight, at: 0 }
      })
    ))
  }

  #textsOf(kind: Causes.Kind, field: Causes.Field): Map<string, number> {
    for (const entry of this.#entries) if (entry.kind === kind && entry.field === field) return entry.texts
    const texts = new Map<string, number>()
    if (this.#entries.length < Causes.maxCauses) this.#entries.push({ kind, field, texts })
    return texts
  }
}
