/** Stores headers by the rules of the Fetch API's `Headers`, without loading that API. PURE.
 *
 * It accepts only names and values that need no conversion. An operation declines anything else and changes nothing, so
 * that the native class can normalize or reject it. */
import type { Pair } from "../../../contract/protocol/HeaderBlock.ts"

interface Field {
  /** The name in lowercase. */
  readonly key: string
  /** The name as it was given, which is how `fetch` sends it. */
  readonly name: string
  readonly value: string
}

const token = /^[!#$%&'*+\-.^_`|~\dA-Za-z]+$/
/** Matches Latin-1 text with no line breaks or surrounding whitespace. */
const fieldValue = /^(?:[!-~\x80-\xff](?:[\t -~\x80-\xff]*[!-~\x80-\xff])?)?$/

/** Returns a valid name in lowercase, or undefined for any other value. */
export const keyOf = (name: unknown): string | undefined =>
  typeof name === "string" && token.test(name) ? name.toLowerCase() : undefined

const fieldOf = (name: unknown, value: unknown): Field | undefined => {
  const key = keyOf(name)
  const isValid = key !== undefined && typeof value === "string" && fieldValue.test(value)
  return isValid ? { key, name: String(name), value } : undefined
}

const join = (key: string, first: string, second: string): string => first + (key === "cookie" ? "; " : ", ") + second

const byKey = (a: Field, b: Field): number => a.key < b.key ? -1 : a.key > b.key ? 1 : 0

export const isPlainObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype

export class HeaderList {
  /** One field for each value, in the order in which they were added. */
  #fields: Array<Field> = []
  #sorted: Array<Pair> | undefined

  /** Reads an array of pairs or a plain object. Returns undefined if the native class has to read it. */
  static from(init: unknown): HeaderList | undefined {
    const list = new HeaderList()
    if (Array.isArray(init)) {
      for (const pair of init) {
        if (!Array.isArray(pair) || pair.length !== 2 || !list.append(pair[0], pair[1])) return undefined
      }
    } else if (isPlainObject(init)) {
      for (const name of Reflect.ownKeys(init)) {
        // The native class loses this name, because it copies the object by assignment.
        if (name === "__proto__" || !list.append(name, Reflect.get(init, name))) return undefined
      }
    } else if (init !== undefined) return undefined
    return list
  }

  copy(): HeaderList {
    const copy = new HeaderList()
    copy.#fields = this.#fields.slice()
    return copy
  }

  has(key: string): boolean {
    for (const field of this.#fields) if (field.key === key) return true
    return false
  }

  get(key: string): string | null {
    let joined: string | null = null
    for (const field of this.#fields) {
      if (field.key === key) joined = joined === null ? field.value : join(key, joined, field.value)
    }
    return joined
  }

  getAll(key: string): Array<string> {
    return this.#fields.filter((field) => field.key === key).map(({ value }) => value)
  }

  /** Returns false if it declines the header. */
  append(name: unknown, value: unknown): boolean {
    const field = fieldOf(name, value)
    // The joined value would end in a space, which the native class trims in a copy.
    if (field === undefined || (field.value === "" && this.has(field.key))) return false
    this.#fields.push(field)
    this.#sorted = undefined
    return true
  }

  /** Returns false if it declines the header. */
  set(name: unknown, value: unknown): boolean {
    const field = fieldOf(name, value)
    if (field === undefined) return false
    const first = this.#fields.findIndex(({ key }) => key === field.key)
    if (first !== -1) this.delete(field.key)
    this.#fields.splice(first === -1 ? this.#fields.length : first, 0, field)
    this.#sorted = undefined
    return true
  }

  /** Adds a constant header, which needs no validation, unless the list already has one with that name. */
  setDefault(key: string, value: string): void {
    if (this.has(key)) return
    this.#fields.push({ key, name: key, value })
    this.#sorted = undefined
  }

  delete(key: string): void {
    this.#fields = this.#fields.filter((field) => field.key !== key)
    this.#sorted = undefined
  }

  /** Lists the headers as `Headers` iterates them: sorted by lowercase name, with one pair for each name or cookie. */
  get sorted(): ReadonlyArray<Readonly<Pair>> {
    if (this.#sorted !== undefined) return this.#sorted
    const pairs: Array<Pair> = []
    let last: Pair | undefined
    for (const { key, value } of this.#fields.length < 2 ? this.#fields : this.#fields.toSorted(byKey)) {
      if (last?.[0] === key && key !== "set-cookie") last[1] = join(key, last[1], value)
      else pairs.push(last = [key, value])
    }
    return this.#sorted = pairs
  }

  /** Returns the argument for an equivalent native `Headers`. */
  toInit(): Array<Pair> {
    return this.#fields.map(({ name, value }) => [name, value])
  }
}
