/** The client of the key-value store, for code that has no `env` argument. It has the interface of Workers KV, plus
 * conditional writes, counters, transactions and watches. */
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as RouterLink from "../../contract/protocol/RouterLink.ts"
import { type Extensions, findOwn, make, refuse, share, unbound } from "./Binding.ts"
import { Client, type Run } from "./Client.ts"
import type { Credentials } from "./Connection.ts"
import { KvError } from "./KvError.ts"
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
  WatchOptions,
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

/** Loads the node's client into a process or thread that has no bindings of its own. */
const load = (name: string, credentials: Credentials, path: string | undefined): Extensions | undefined =>
  // The function may have a variable of its own with that name.
  path?.includes("KvClientMain") !== true
    ? undefined
    : process.getBuiltinModule("node:module").createRequire(path)(path).open(name, credentials)

/** Passes transactions and watches to the node's binding, which is found on first use. */
const delegate = (find: () => Partial<Extensions> | undefined): Extensions => {
  const problem = `transactions and watches need the node's variable ${KvNames.clientVariable}`
  let found: Extensions | undefined
  const forward = (method: keyof Extensions) => (...values: ReadonlyArray<unknown>): never => {
    found ??= { ...refuse(() => new KvError("invalid", problem)), ...find() }
    return Reflect.apply(found[method], undefined, values) as never
  }
  return { transaction: forward("transaction"), watch: forward("watch") }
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
  const own: Run | undefined = Reflect.get(process, RouterLink.kvClient)?.(token)
  const run = own ?? connect()
  const extend = (name: string): Extensions =>
    delegate(() => own ? findOwn(name) ?? unbound(name) : load(name, { url, token }, env[KvNames.clientVariable]))
  const find = bindings.get(run) ?? share((name) => make(name, { run, extend: () => extend(name) }))
  bindings.set(run, find)
  return find(binding)
}
