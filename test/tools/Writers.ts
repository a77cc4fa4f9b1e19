/** Records which source files write each field of a mutable record, for tests of state ownership. */
import * as Path from "node:path"
import { getCallSites } from "node:util"

const mutators = ["add", "clear", "delete", "push", "set", "shift", "splice"]

export class Writers {
  /** By path, such as `probing.running`, the names of the modules that wrote it. */
  readonly byField = new Map<string, Set<string>>()
  readonly #watched = new WeakSet<object>()

  /** Watches a record, its collections, and every record that is or will be stored in them. */
  watch(value: unknown, path: string): void {
    if (typeof value !== "object" || value === null || ArrayBuffer.isView(value) || this.#watched.has(value)) return

    this.#watched.add(value)
    if (value instanceof Map || value instanceof Set || Array.isArray(value)) this.#watchCollection(value, path)
    else for (const key of Object.keys(value)) this.watchField(value, key, `${path}.${key}`)
  }

  watchField(record: object, key: string, path: string, isDeep = true): void {
    let current: unknown = Reflect.get(record, key)
    if (isDeep) this.watch(current, path)

    Object.defineProperty(record, key, {
      get: () => current,
      set: (next) => {
        this.#record(path)
        current = next
        if (isDeep) this.watch(next, path)
      }
    })
  }

  #watchCollection(collection: Map<unknown, unknown> | Set<unknown> | Array<unknown>, path: string): void {
    for (const entry of collection.values()) this.watch(entry, `${path}[]`)

    for (const name of mutators) {
      const original: unknown = Reflect.get(collection, name)
      if (typeof original !== "function") continue

      const value = (...values: ReadonlyArray<unknown>): unknown => {
        this.#record(path)
        this.watch(values.at(-1), `${path}[]`)
        return Reflect.apply(original, collection, values)
      }
      Object.defineProperty(collection, name, { value })
    }
  }

  #record(path: string): void {
    // The first two frames are this method and the interceptor.
    const file = getCallSites(3).at(2)?.scriptName ?? ""
    if (!file.includes("/src/library/")) return

    const modules = this.byField.get(path) ?? new Set()
    this.byField.set(path, modules.add(Path.basename(file, ".ts")))
  }

  /** The writers of each top-level field and of everything inside it, sorted and joined with commas. */
  owners(): Record<string, string> {
    const groups = Object.groupBy(this.byField, ([path]) => /^\w+/.exec(path)?.[0] ?? "")
    return Object.fromEntries(
      Object.entries(groups).map(([field, entries = []]) => {
        const modules = new Set(entries.flatMap(([, writers]) => [...writers]))
        return [field, [...modules].sort().join(", ")]
      })
    )
  }
}
