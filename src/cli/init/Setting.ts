/** One value in another platform's configuration. Translators read settings only through this class, which records what
 * they have used, so that everything else can be listed. */
import * as Predicate from "effect/Predicate"
import * as Config from "./Config.ts"

type Key = string | number

/** How a setting was handled. Nested settings inherit this unless they have their own outcome. */
type Outcome =
  | { readonly _tag: "Used" }
  | { readonly _tag: "Ignored"; readonly reason: string }
  /** Another setting took its place somewhere. That counts only if nothing in it is used elsewhere. */
  | { readonly _tag: "Overridden" }

/** A setting that was not translated. Without a reason, nothing has considered it. */
export interface Leftover {
  readonly file: string
  readonly path: string
  readonly key: string
  readonly reason?: string | undefined
  /** The part of the path below an API, a domain, a route, a plugin or a binding, if it is under one. */
  readonly guarded?: string | undefined
}

/** Settings that refer to each other can expand exponentially. */
const maxLeaves = 300
const maxDepth = 16

const idOf = (file: string, keys: ReadonlyArray<Key>): string => JSON.stringify([file, ...keys])

/** Whether it holds nothing but empty lists and tables. */
const isHollow = (setting: Setting): boolean =>
  setting.isEmpty || (setting.children.length > 0 && setting.children.every(isHollow))

/** Records the outcome of each of a project's settings. It is shared by the translations of all stages. */
export class Ledger {
  readonly #roots: Array<Setting> = []
  readonly #outcomes = new Map<string, Outcome>()
  /** The settings that contain one with an outcome. */
  readonly #opened = new Set<string>()
  readonly #guarded = new Set<string>()

  guard({ file, keys }: Setting): void {
    this.#guarded.add(idOf(file, keys))
  }

  open(file: string, value: unknown): Setting {
    const root = new Setting(this, file, [], value)
    this.#roots.push(root)
    return root
  }

  record({ file, keys }: Setting, outcome: Outcome): void {
    const id = idOf(file, keys)
    const known = this.#outcomes.get(id)
    if (known === undefined || known._tag === "Overridden" || outcome._tag === "Used") this.#outcomes.set(id, outcome)
    for (let length = 0; length < keys.length; length++) this.#opened.add(idOf(file, keys.slice(0, length)))
  }

  *#leftoversOf(setting: Setting): Generator<Leftover> {
    const { file, keys, path } = setting
    const id = idOf(file, keys)
    const outcome = this.#outcomes.get(id)
    const key = keys.findLast(Predicate.isString) ?? ""
    if (outcome?._tag === "Used" || isHollow(setting)) return
    if (outcome?._tag === "Ignored") return yield { file, path, key, reason: outcome.reason }
    if (keys.length === 0 || this.#opened.has(id)) {
      for (const child of setting.children) yield* this.#leftoversOf(child)
    } else if (outcome !== undefined) yield { file, path, key, reason: "another setting overrides it" }
    else {
      for (const leaf of setting.leaves) {
        const depth = leaf.keys.findIndex((_, at) => this.#guarded.has(idOf(file, leaf.keys.slice(0, at + 1))))
        yield { file, path: leaf.path, key, guarded: depth === -1 ? undefined : leaf.keys.slice(depth + 1).join(".") }
      }
    }
  }

  /** Lists the outermost settings that were ignored, and the leaves of those that nothing has considered. */
  get leftovers(): ReadonlyArray<Leftover> {
    const all = this.#roots.flatMap((root) => [...this.#leftoversOf(root)])
    return [...new Map(all.map((each) => [`${each.file} ${each.path}`, each])).values()]
  }
}

export class Setting {
  readonly #ledger: Ledger
  readonly file: string
  readonly keys: ReadonlyArray<Key>
  /** Looking at this does not count as using it. */
  readonly raw: unknown

  constructor(ledger: Ledger, file: string, keys: ReadonlyArray<Key>, raw: unknown) {
    this.#ledger = ledger
    this.file = file
    this.keys = keys
    this.raw = raw
  }

  get path(): string {
    return this.keys.map((key, at) => typeof key === "number" ? `[${key}]` : at === 0 ? key : `.${key}`).join("")
  }

  get source(): string {
    return this.keys.length === 0 ? this.file : `${this.file}: ${this.path}`
  }

  get exists(): boolean {
    return this.raw !== undefined && this.raw !== null
  }

  /** Whether it has no content that could be lost. */
  get isEmpty(): boolean {
    return !this.exists || (typeof this.raw === "object" && !(this.raw instanceof Date) && this.children.length === 0)
  }

  /** Whether it is present, and is not turned off or empty. Turning a feature off needs no translation. */
  get isOn(): boolean {
    if (this.raw === false || this.raw === "") this.use()
    return Config.isSet(this.raw)
  }

  get children(): ReadonlyArray<Setting> {
    return Array.isArray(this.raw) ? this.list() : this.entries().map(([, setting]) => setting)
  }

  *#walk(): Generator<Setting> {
    const { children, raw } = this
    const isLeaf = Array.isArray(raw) ? children.every((each) => each.children.length === 0) : children.length === 0
    if (isLeaf || this.keys.length >= maxDepth) yield this
    else for (const child of children) yield* child.#walk()
  }

  /** The innermost settings that have content. A list of plain values counts as one. */
  get leaves(): ReadonlyArray<Setting> {
    return this.#walk().take(maxLeaves).filter((leaf) => !isHollow(leaf)).toArray()
  }

  /** Lists its fields, apart from these, which are separated by spaces. */
  except(fields: string): ReadonlyArray<Setting> {
    return this.entries().flatMap(([key, setting]) => fields.split(" ").includes(key) ? [] : [setting])
  }

  /** Marks these fields, or all of it, as an API, a domain, a route, a plugin or a binding. An unknown setting there is
   * serious. */
  guard(fields?: string): void {
    for (const each of fields?.split(" ").map((key) => this.at(key)) ?? [this]) this.#ledger.guard(each)
  }

  #child(key: Key, raw: unknown): Setting {
    return new Setting(this.#ledger, this.file, [...this.keys, key], raw)
  }

  at(...keys: ReadonlyArray<string>): Setting {
    return keys.reduce<Setting>((outer, key) => outer.#child(key, Config.at(outer.raw, key)), this)
  }

  entries(): ReadonlyArray<readonly [string, Setting]> {
    return Config.entries(this.raw).map(([key, raw]) => [key, this.#child(key, raw)])
  }

  /** A single value counts as a list of one. */
  list(): ReadonlyArray<Setting> {
    return Array.isArray(this.raw) ? this.raw.map((raw, at) => this.#child(at, raw)) : this.exists ? [this] : []
  }

  /** Returns the first of these that exists. It overrides the rest. */
  or(...others: ReadonlyArray<Setting>): Setting {
    const [first = this, ...rest] = [this, ...others].filter(({ exists }) => exists)
    for (const each of rest) this.#ledger.record(each, { _tag: "Overridden" })
    return first
  }

  /** Uses the whole value, and returns it. */
  use(): unknown {
    if (this.exists) this.#ledger.record(this, { _tag: "Used" })
    return this.raw
  }

  /** Uses the value if it is text, a number or a boolean. */
  text(): string | undefined {
    const text = Config.text(this.raw)
    if (text !== undefined) this.use()
    return text
  }

  texts(): ReadonlyArray<string> {
    return this.list().flatMap((each) => each.text() ?? [])
  }

  /** Uses the value only if it is one of `values`, so that any other is listed. */
  is(...values: ReadonlyArray<string | number | boolean>): boolean {
    const isOne = values.some((value) => String(value) === Config.text(this.raw))
    if (isOne) this.use()
    return isOne
  }

  /** Returns undefined unless the value is a boolean, or the name of one. */
  flag(): boolean | undefined {
    return this.is(true, "True") ? true : this.is(false, "False") ? false : undefined
  }

  /** Records why these fields, which are separated by spaces, need no translation. Without any, that is all of it. */
  ignore(reason: string, fields?: string): void {
    for (const each of fields?.split(" ").map((key) => this.at(key)) ?? [this]) {
      if (each.exists) this.#ledger.record(each, { _tag: "Ignored", reason })
    }
  }
}

/** The usual reasons for ignoring a setting. */
export const because = {
  label: "it only names or describes something",
  account: "it concerns the account or the tools of the other platform",
  blocked: `"blocked" takes its place`,
  build: "Shoal bundles the code itself",
  local: "it only applies to local development",
  runtime: "the cluster's Node.js runs the code"
}
