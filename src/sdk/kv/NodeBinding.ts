/** Makes the bindings that a node provides, with transactions and watches. An app's bundle has neither: its `shoal/kv`
 * uses these, so an instance's transactions take turns, and its watches share requests, however each was begun. */
import * as Binding from "./Binding.ts"
import type { Run } from "./Client.ts"
import type { Transactional } from "./Namespace.ts"
import * as Transaction from "./Transaction.ts"
import * as Watch from "./Watch.ts"

export interface Store extends Watch.Source, Pick<Binding.Store, "now"> {
  readonly run: Run
}

export const make = (binding: string, store: Store): Transactional =>
  Binding.make(binding, {
    ...store,
    extend: (sender) => ({ transaction: Transaction.make(sender), watch: Watch.make(store) })
  })
