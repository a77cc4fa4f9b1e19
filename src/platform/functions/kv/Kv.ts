/** The client of the key-value store, for code that has no `env` argument. It has the interface of Workers KV, plus
 * conditional writes, counters and transactions. */
import * as KvNames from "../protocol/KvNames.ts"
import * as RouterLink from "../protocol/RouterLink.ts"
import { findOwn, make, share, unbound } from "./Binding.ts"
import { Client, type Run } from "./Client.ts"
import type { Transactional } from "./Namespace.ts"

export { type Code, KvError } from "./KvError.ts"
export type {
  Binding,
  DeleteOptions,
  Entry,
  Format,
  IncrementOptions,
  Key,
  Lifetime,
  ListOptions,
  Namespace,
  Page,
  PutOptions,
  ReadOptions,
  TouchOptions,
  Transaction,
  Transactional,
  UpdateOptions,
  Value,
  Values,
  WriteOptions
} from "./Namespace.ts"

const clients = new WeakMap<object, Client>()
const bindings = new WeakMap<Run, (name: string) => Transactional>()

/** A module outlives a test, so each operation looks for the function that `TestFunctions` is running. */
const openOutside = (name: string): Transactional => {
  const missing = unbound(name)
  const forward = (method: string) => (...values: ReadonlyArray<unknown>): unknown =>
    Reflect.get(findOwn(name) ?? missing, method)(...values)
  return { ...missing, ...Object.fromEntries(Object.keys(missing).map((method) => [method, forward(method)])) }
}

/** Returns one of the bindings that `"kv"` declares in `function.json`. It connects on first use, and needs no closing.
 * If the function has no such binding, every operation rejects with the code `unbound`. Opening never throws, so a
 * framework can import the module during its build. Each call returns a new object, which the caller may extend.
 *
 * @example
 * const visits = await Kv.open("STATS").increment("visits") */
export const open = (
  binding: string,
  env: Readonly<Record<string, string | undefined>> = process.env
): Transactional => {
  const url = URL.parse(env[KvNames.urlVariable] ?? "")
  const token = env[KvNames.tokenVariable]
  if (url === null || token === undefined) return env === process.env ? openOutside(binding) : unbound(binding)

  const connect = (): Run => {
    const client = clients.get(env) ?? new Client({ url, token })
    clients.set(env, client)
    return client.run
  }
  const run: Run = Reflect.get(process, RouterLink.kvClient)?.(token) ?? connect()
  const find = bindings.get(run) ?? share((name) => make(name, run))
  bindings.set(run, find)
  return find(binding)
}
