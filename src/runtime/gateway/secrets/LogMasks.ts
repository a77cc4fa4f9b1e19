/** Masks secrets in function output and errors before they leave the gateway thread. This applies to every runtime.
 *
 * A function's output is checked only against the secrets that its own instances received. This includes old values
 * that a draining instance still holds. For a function without secrets, the only cost is one map lookup per line. */
import type * as Executor from "../../../platform/functions/protocol/Executor.ts"
import type * as Link from "../../../platform/functions/protocol/Link.ts"
import * as Mask from "../../../platform/secrets/Mask.ts"
import type { Log } from "../Log.ts"

type Entry = Parameters<Log>[0]

export class LogMasks {
  /** For each function, counts the instances that hold each form of a secret (see `Mask.formsOf`). */
  readonly #functions = new Map<string, Map<string, number>>()

  /** Masks values in a function's output until the returned function is called. */
  add(name: string, values: ReadonlyArray<string>): () => void {
    const forms = values.flatMap(Mask.formsOf)
    this.#count(name, forms, 1)
    return () => this.#count(name, forms, -1)
  }

  output(line: Executor.Log): Executor.Log {
    const forms = this.#functions.get(line.name)
    return forms === undefined ? line : { ...line, text: Mask.apply(line.text, forms.keys()) }
  }

  text(name: string, text: string): string {
    const forms = this.#functions.get(name)
    return forms === undefined ? text : Mask.apply(text, forms.keys())
  }

  /** Masks a gateway log entry, whose `cause` and `message` fields may quote a function's error. An entry about a whole
   * group may quote any function's. */
  entry(entry: Entry): Entry {
    const { function: name, group } = entry.fields
    const isAboutGroup = name === undefined && group !== undefined
    const forms = isAboutGroup ? this.#listAll() : [...this.#functions.get(String(name))?.keys() ?? []]
    if (forms.length === 0) return entry
    const fields = { ...entry.fields }
    for (const key of ["cause", "message"]) {
      const text = fields[key]
      if (typeof text === "string") fields[key] = Mask.apply(text, forms)
    }
    return { ...entry, fields }
  }

  /** Masks the result of a failed startup check. The result does not identify the function, so the secrets of all
   * functions are masked. */
  startupResult(result: Link.StartupResult): Link.StartupResult {
    if (result._tag !== "NotStarted") return result
    const forms = this.#listAll()
    const mask = (text: string): string => Mask.apply(text, forms)
    return { ...result, message: mask(result.message), lines: result.lines.map(mask) }
  }

  #listAll(): ReadonlyArray<string> {
    return [...this.#functions.values()].flatMap((counts) => [...counts.keys()])
  }

  #count(name: string, forms: ReadonlyArray<string>, change: 1 | -1): void {
    const counts = this.#functions.get(name) ?? new Map<string, number>()
    for (const form of forms) {
      const count = (counts.get(form) ?? 0) + change
      if (count === 0) counts.delete(form)
      else counts.set(form, count)
    }
    if (counts.size === 0) this.#functions.delete(name)
    else this.#functions.set(name, counts)
  }
}
