/** Runs an effect in a binding's transaction, and lets the operations of `KvNamespace` join it. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { KvError } from "../kv/KvError.ts"
import type {
  Binding,
  Entry,
  IncrementOptions,
  PutOptions,
  Transaction,
  Transactional,
  UpdateOptions
} from "../kv/Namespace.ts"

/** One run of a transaction's effect. */
interface Run {
  readonly binding: string
  readonly tx: Transaction
  readonly operations: Operations
  /** Throws `KvError`, and fails the transaction even if the effect catches it. */
  readonly refuse: (problem: string) => never
}

/** The transaction that the fiber runs in. */
export const CurrentTransaction = Context.Reference<Run | undefined>("shoal/functions/CurrentTransaction", {
  defaultValue: () => undefined
})

/** The operations that `KvNamespace` uses. */
export interface Operations extends Pick<Binding, "delete" | "increment" | "list" | "touch" | "update"> {
  readonly watch: (key: string, signal: AbortSignal) => AsyncIterable<string | null>
  readonly set: (key: string, text: string, options?: PutOptions) => Promise<string>
  readonly read: (key: string, consistent: boolean | undefined) => Promise<string | null>
  readonly readEntry: (key: string, consistent: boolean | undefined) => Promise<Entry<string, unknown>>
  readonly readAll: (
    keys: ReadonlyArray<string>,
    consistent: boolean | undefined
  ) => Promise<ReadonlyArray<string | null | undefined>>
}

const alone = (kv: Transactional): Operations => ({
  watch: (key, signal) => kv.watch(key, { signal }),
  delete: (...values) => kv.delete(...values),
  increment: (...values) => kv.increment(...values),
  list: (options) => kv.list(options),
  set: (...values) => kv.set(...values),
  touch: (...values) => kv.touch(...values),
  update: (...values) => kv.update(...values),
  read: async (key, consistent) => (await kv.getWithMetadata(key, { consistent })).value,
  readEntry: (key, consistent) => kv.getWithMetadata(key, { consistent }),
  readAll: async (keys, consistent) => {
    const found = await kv.get(keys, { type: "text", consistent })
    return keys.map((key) => found.get(key))
  }
})

/** Runs each key's operations one at a time, because concurrent fibers would overwrite each other's updates. */
const makeSerial = () => {
  const last = new Map<string, Promise<unknown>>()
  return <A>(key: string, operation: () => A | Promise<A>): Promise<A> => {
    // The previous operation's caller gets its error.
    const result = (last.get(key) ?? Promise.resolve()).then(operation, operation)
    last.set(key, result)
    return result
  }
}

const joined = (tx: Transaction, refuse: Run["refuse"]): Operations => {
  const serially = makeSerial()
  const read = (key: string) => serially(key, () => tx.get(key))
  return {
    read,
    readAll: (keys) => Promise.all(keys.map(read)),
    delete: (key, options) =>
      serially(key, () =>
        options?.ifVersion === undefined && options?.idempotencyKey === undefined
          ? tx.delete(key)
          : refuse("in a transaction, remove takes no options")),
    set: (key, text, options) =>
      serially(key, () => {
        tx.put(key, text, options)
        // The version is chosen by the commit.
        return ""
      }),
    increment: (key: string, by?: number, options?: IncrementOptions) =>
      serially(key, async () => {
        tx.increment(key, by, options)
        return Number(await tx.get(key))
      }),
    update: <A extends string | null>(key: string, change: (text: string | null) => A, options?: UpdateOptions) =>
      serially(key, async () => {
        const { metadata, value } = await tx.getWithMetadata(key)
        const text = change(value)
        const renews = (options?.expirationTtl ?? options?.expiration) !== undefined && options?.keepTtl !== true
        if (text === null) tx.delete(key)
        else if (text !== value || renews) tx.put(key, text, { ...options, metadata, keepTtl: !renews })
        return text
      }),
    watch: () => refuse("a transaction cannot watch a key"),
    readEntry: async () => refuse("a key has no version in a transaction: use get"),
    touch: async () => refuse("a transaction cannot renew a key: use update with a timeToLive"),
    list: async () => refuse("a transaction cannot list keys: keep the set in a key, or guard it with a counter")
  }
}

/** Another binding's write would happen on every attempt, and would not be rolled back. */
const readOnly = (kv: Transactional, { binding, refuse }: Run): Operations => {
  const write = async () => refuse(`a transaction on ${binding} cannot write to another binding`)
  return { ...alone(kv), delete: write, increment: write, set: write, touch: write, update: write }
}

/** Returns a binding's operations, as they apply in a fiber's transaction, if it has one. */
export const select = (kv: Transactional, binding: string, current: Run | undefined): Operations => {
  if (current === undefined) return alone(kv)
  return current.binding === binding ? current.operations : readOnly(kv, current)
}

/** Rolls a transaction back, and carries the effect's failure past it. */
class Rollback<A, E> {
  readonly exit: Exit.Exit<A, E>

  constructor(exit: Exit.Exit<A, E>) {
    this.exit = exit
  }
}

/** Resolves to the effect's confirmed exit. Rejects with `KvError`. */
export const run = async <A, E, R>(
  effect: Effect.Effect<A, E, R>,
  { binding, context, kv, rest, signal }: {
    readonly kv: Transactional
    readonly binding: string
    readonly context: Context.Context<R>
    readonly signal: AbortSignal
    readonly rest: ReadonlyArray<unknown>
  }
): Promise<Exit.Exit<A, E>> => {
  Context.get(context, CurrentTransaction)?.refuse("transactions cannot be nested")
  const transaction = Reflect.get(kv, "transaction")

  const attempt = async (tx: Transaction): Promise<Exit.Exit<A, E>> => {
    const refusals: Array<KvError> = []
    const refuse = (problem: string): never => {
      refusals[0] ??= new KvError("invalid", problem)
      throw refusals[0]
    }
    const current: Run = { binding, tx, operations: joined(tx, refuse), refuse }
    const runExit = Effect.runPromiseExitWith(Context.add(context, CurrentTransaction, current))
    const exit: Exit.Exit<A, E> = signal.aborted ? Exit.interrupt() : await runExit(effect, { signal })
    if (Exit.isFailure(exit)) throw new Rollback(exit)
    if (refusals[0] !== undefined) throw refusals[0]
    return exit
  }
  // The binding rejects any further arguments.
  const pending: Promise<Exit.Exit<A, E>> = Reflect.apply(transaction, kv, [attempt, ...rest])
  return pending.catch((error: unknown) => {
    if (error instanceof Rollback) return (error as Rollback<A, E>).exit
    throw error
  })
}
