/** Masks secrets in function output and errors before they leave the gateway thread. This applies to every runtime.
 *
 * A function's output is checked against the secrets that its own instances received, and those of its group. This
 * includes old values that a draining instance still holds. For any other function, the only cost is one map lookup per
 * line. */
import type * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Mask from "../../../platform/secrets/Mask.ts"
import type { Log } from "../Log.ts"
import { FormSet } from "./FormSet.ts"

type Entry = Parameters<Log>[0]

/** The secrets of a group, or of a function outside any group. */
interface Holder {
  readonly forms: FormSet
  instances: number
}

const mask = (text: string, holders: Iterable<Holder>): string => {
  const decoded = Mask.decodeEscapes(text)
  const searched = decoded === undefined ? text : decoded.text + text
  return Mask.apply(text, [...holders].flatMap(({ forms }) => forms.candidatesFor(searched)), decoded)
}

export class LogMasks {
  readonly #holders = new Map<string, Holder>()
  /** Counts each function's instances by holder. Its versions may be in different groups. */
  readonly #functions = new Map<string, Map<Holder, number>>()

  /** Masks values in the output of a function and its group, and the group's values in the function's output, until the
   * returned function is called. */
  add(name: string, values: ReadonlyArray<string>, group?: string): () => void {
    const key = group === undefined ? `function ${name}` : `group ${group}`
    const forms = values.flatMap(Mask.formsOf)
    const holder = this.#holders.get(key) ?? { forms: new FormSet(), instances: 0 }
    const counts = this.#functions.get(name) ?? new Map<Holder, number>()
    const count = (change: 1 | -1): void => {
      holder.forms.count(forms, change)
      holder.instances += change
      counts.set(holder, (counts.get(holder) ?? 0) + change)
    }
    this.#holders.set(key, holder)
    this.#functions.set(name, counts)
    count(1)
    return () => {
      count(-1)
      if (holder.instances === 0) this.#holders.delete(key)
      if (counts.get(holder) === 0) counts.delete(holder)
      if (counts.size === 0) this.#functions.delete(name)
    }
  }

  output(line: Executor.Log): Executor.Log {
    const text = this.text(line.name, line.text)
    return text === line.text ? line : { ...line, text }
  }

  text(name: string, text: string): string {
    const holders = this.#functions.get(name)
    return holders === undefined ? text : mask(text, holders.keys())
  }

  /** Masks a gateway log entry, whose `cause` and `message` fields may quote a function's error. An entry about a whole
   * group may quote any function's. */
  entry(entry: Entry): Entry {
    const { function: name, group } = entry.fields
    const isAboutGroup = name === undefined && group !== undefined
    const holders = [...isAboutGroup ? this.#holders.values() : this.#functions.get(String(name))?.keys() ?? []]
    if (holders.length === 0) return entry
    const fields = { ...entry.fields }
    for (const key of ["cause", "message"]) {
      const text = fields[key]
      if (typeof text === "string") fields[key] = mask(text, holders)
    }
    return { ...entry, fields }
  }

  /** Masks the result of a failed startup check. The result does not identify the function, so the secrets of all
   * functions are masked. */
  startupResult(result: Link.StartupResult): Link.StartupResult {
    if (result._tag !== "NotStarted") return result
    const maskAll = (text: string): string => mask(text, this.#holders.values())
    return { ...result, message: maskAll(result.message), lines: result.lines.map(maskAll) }
  }
}
