/** Tells which binding a transaction belongs to. The node creates it, and a function's own copy of this module asks. PURE. */
import type { Transaction, Transactional } from "./Namespace.ts"

const owner = Symbol.for("shoal.transactionOwner")

export const mark = (tx: Transaction, transaction: Transactional["transaction"]): Transaction =>
  Object.defineProperty(tx, owner, { value: transaction })

/** A node on 0.11.0 marks none. */
export const isOwnedBy = (tx: Transaction, kv: Transactional): boolean =>
  Reflect.get(Object(tx), owner) === Reflect.get(kv, "transaction")
