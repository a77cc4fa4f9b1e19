/** Runs an effect in a binding's transaction, and lets the operations of `KvNamespace` join it. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { KvError } from "../kv/KvError.ts"
import type {
  Binding,
  IncrementOptions,
  PutOptions,
  Transaction,
  Transactional,
  UpdateOptions
} from "../kv/Namespace.ts"

/** The transaction that the fiber runs in. */
export const CurrentTransaction = Context.Reference<{ readonly binding: string; readonly tx: Transaction } | undefined>(
  "shoal/functions/CurrentTransaction",
  { defaultValue: () => undefined }
)

/** The operations that `KvNamespace` uses. */
export interface Operations extends Pick<Binding, "delete" | "increment" | "list" | "touch" | "update"> {
  readonly set: (key: string, text: string, options?: PutOptions) => Promise<string>
  readonly read: (key: string, consistent: boolean | undefined) => Promise<Read>
  readonly readAll: (
    keys: ReadonlyArray<string>,
    consistent: boolean | undefined
  ) => Promise<ReadonlyArray<string | null | undefined>>
}

/** Inside a transaction, a read has no version. */
interface Read {
  readonly value: string | null
  readonly version?: string | null
  readonly expiration?: number
}

export const refuse = (problem: string): never => {
  throw new KvError("invalid", problem)
}

const alone = (kv: Binding): Operations => ({
  delete: (...values) => kv.delete(...values),
  increment: (...values) => kv.increment(...values),
  list: (options) => kv.list(options),
  set: (...values) => kv.set(...values),
  touch: (...values) => kv.touch(...values),
  update: (...values) => kv.update(...values),
  read: (key, consistent) => kv.getWithMetadata(key, consistent ? { consistent } : undefined),
  readAll: async (keys, consistent) => {
    const found = await kv.get(keys, { type: "text", consistent })
    return keys.map((key) => found.get(key))
  }
})

const joined = (tx: Transaction): Operations => ({
  read: async (key) => ({ value: await tx.get(key) }),
  readAll: (keys) => Promise.all(keys.map((key) => tx.get(key))),
  delete: async (key, options) =>
    (options?.ifVersion !== undefined || options?.idempotencyKey !== undefined)
      ? refuse("in a transaction, remove takes no options")
      : tx.delete(key),
  set: async (key, text, options) => {
    tx.put(key, text, options)
    // The version is chosen by the commit.
    return ""
  },
  increment: async (key: string, by?: number, options?: IncrementOptions) => {
    tx.increment(key, by, options)
    return Number(await tx.get(key))
  },
  update: async <A extends string | null>(key: string, change: (text: string | null) => A, options?: UpdateOptions) => {
    const { metadata, value } = await tx.getWithMetadata(key)
    const text = change(value)
    const renews = (options?.expirationTtl ?? options?.expiration) !== undefined && options?.keepTtl !== true
    if (text === null) tx.delete(key)
    else if (text !== value || renews) tx.put(key, text, { ...options, metadata, keepTtl: !renews })
    return text
  },
  touch: async () => refuse("a transaction cannot renew a key: use update with a timeToLive"),
  list: async () => refuse("a transaction cannot list keys: keep the set in a key, or guard it with a counter")
})

/** Another binding's write would happen on every attempt, and would not be rolled back. */
const readOnly = (kv: Binding, owner: string): Operations => {
  const write = async () => refuse(`a transaction on ${owner} cannot write to another binding`)
  return { ...alone(kv), delete: write, increment: write, set: write, touch: write, update: write }
}

/** Returns a binding's operations, as they apply in a fiber's transaction, if it has one. */
export const select = (kv: Binding, binding: string, current: typeof CurrentTransaction.Service): Operations => {
  if (current === undefined) return alone(kv)
  return current.binding === binding ? joined(current.tx) : readOnly(kv, current.binding)
}

/** Rolls a transaction back, and carries the effect's failure past it. */
class Rollback<A, E> {
  readonly exit: Exit.Exit<A, E>

  constructor(exit: Exit.Exit<A, E>) {
    this.exit = exit
  }
}

const isTransactional = (kv: Binding): kv is Transactional => "transaction" in kv

/** Resolves to the effect's confirmed exit. Rejects with `KvError`. */
export const run = async <A, E, R>(
  effect: Effect.Effect<A, E, R>,
  { binding, context, kv, signal }: {
    readonly kv: Binding
    readonly binding: string
    readonly context: Context.Context<R>
    readonly signal: AbortSignal
  }
): Promise<Exit.Exit<A, E>> => {
  if (Context.get(context, CurrentTransaction) !== undefined) refuse("transactions cannot be nested")
  if (!isTransactional(kv)) return refuse("transactions need Shoal 0.11.0 on every node")

  const attempt = async (tx: Transaction): Promise<Exit.Exit<A, E>> => {
    const runExit = Effect.runPromiseExitWith(Context.add(context, CurrentTransaction, { binding, tx }))
    const exit: Exit.Exit<A, E> = signal.aborted ? Exit.interrupt() : await runExit(effect, { signal })
    if (Exit.isFailure(exit)) throw new Rollback(exit)
    return exit
  }
  return kv.transaction(attempt).catch((error: unknown) => {
    if (error instanceof Rollback) return (error as Rollback<A, E>).exit
    throw error
  })
}
