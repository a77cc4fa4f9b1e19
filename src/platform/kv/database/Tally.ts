/** Adds up the keys and bytes of each namespace. */
import type { Usage } from "../KvSchemas.ts"
import * as Paths from "../Paths.ts"
import * as Rows from "./Rows.ts"

export class Tally {
  readonly #namespaces = new Map<string, Usage>()

  /** Returns a namespace's usage after a change, or undefined if nothing would be left. */
  plus({ bytes, keys, namespace }: Usage): Usage | undefined {
    const old = this.#namespaces.get(namespace)
    const sum = { namespace, keys: keys + (old?.keys ?? 0), bytes: bytes + (old?.bytes ?? 0) }
    return sum.keys === 0 && sum.bytes === 0 ? undefined : sum
  }

  add(change: Usage): void {
    const sum = this.plus(change)
    if (sum === undefined) this.#namespaces.delete(change.namespace)
    else this.#namespaces.set(change.namespace, sum)
  }

  count(row: Rows.Sized, sign: 1 | -1): void {
    if (row.size === null) return
    const namespace = Paths.namespaceOf(row.path)
    const bytes = sign * Rows.bytesOf(row)
    if (namespace !== Paths.receipts || row.metadata === null) return this.add({ namespace, keys: sign, bytes })

    // A receipt's metadata names the namespace whose limit it counts toward.
    this.add({ namespace, keys: sign, bytes: 0 })
    this.add({ namespace: row.metadata, keys: 0, bytes })
  }

  bytesIn(namespace: string): number {
    return this.#namespaces.get(namespace)?.bytes ?? 0
  }

  keysIn(namespace: string): number {
    return this.#namespaces.get(namespace)?.keys ?? 0
  }

  list(): ReadonlyArray<Usage> {
    return [...this.#namespaces.values()]
  }
}
