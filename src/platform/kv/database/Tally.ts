/** Adds up the keys and bytes of each namespace. */
import type { Usage } from "../KvSchemas.ts"
import * as Paths from "../Paths.ts"
import * as Rows from "./Rows.ts"

export class Tally {
  readonly #namespaces = new Map<string, Usage>()

  add({ bytes, keys, namespace }: Usage): void {
    const old = this.#namespaces.get(namespace)
    const sum = { namespace, keys: keys + (old?.keys ?? 0), bytes: bytes + (old?.bytes ?? 0) }
    if (sum.keys === 0 && sum.bytes === 0) this.#namespaces.delete(namespace)
    else this.#namespaces.set(namespace, sum)
  }

  count(row: Rows.Sized, sign: 1 | -1): void {
    if (row.size === null) return
    this.add({ namespace: Paths.namespaceOf(row.path), keys: sign, bytes: sign * Rows.bytesOf(row) })
  }

  keysIn(namespace: string): number {
    return this.#namespaces.get(namespace)?.keys ?? 0
  }

  list(): ReadonlyArray<Usage> {
    return [...this.#namespaces.values()]
  }
}
