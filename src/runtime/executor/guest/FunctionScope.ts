/** Tracks which function the running code belongs to, in a thread that several functions share.
 *
 * Outside a group, there is never a scope, and every piece of state has one value. */
import { AsyncLocalStorage } from "node:async_hooks"

/** A function's use of connections that belong to the process. */
export interface Client {
  readonly isBusy: boolean
  close(): void
}

export interface Scope {
  readonly resources: { addClient(client: Client): void }
  readonly id: number
  /** The values of `local` state. */
  readonly locals: Map<object, { value: unknown }>
}

const storage = new AsyncLocalStorage<Scope | undefined>()

export const current = (): Scope | undefined => storage.getStore()

/** Runs `job`, and everything that it starts, in a scope or outside all of them. */
export const run = <A>(scope: Scope | undefined, job: () => A): A => storage.run(scope, job)

/** Makes the functions above independent of later changes to `AsyncLocalStorage.prototype`. */
export const protect = (): void =>
  void Object.defineProperties(storage, Object.getOwnPropertyDescriptors(AsyncLocalStorage.prototype))

/** Returns a getter for state that each scope has its own copy of. The state is created on first use. */
export const local = <A>(make: () => A): () => A => {
  let unscoped: { value: A } | undefined
  const get = (): A => {
    const scope = current()
    if (scope === undefined) return (unscoped ??= { value: make() }).value
    const cell = scope.locals.get(get) ?? { value: make() }
    scope.locals.set(get, cell)
    return cell.value as A
  }
  return get
}
