/** The client of the key-value store, for code that has no `env` argument. It has the interface of Workers KV, plus
 * conditional writes and counters. */
import * as KvNames from "../protocol/KvNames.ts"
import * as RouterLink from "../protocol/RouterLink.ts"
import * as Binding from "./Binding.ts"
import { Client, type Run } from "./Client.ts"
import { KvError } from "./KvError.ts"
import type { Namespace } from "./Namespace.ts"

export { type Code, KvError } from "./KvError.ts"
export type {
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
  Value,
  Values,
  WriteOptions
} from "./Namespace.ts"

const clients = new WeakMap<object, Client>()

/** Returns one of the bindings that `"kv"` declares in `function.json`. It connects on first use, and needs no closing.
 * If the function has no such binding, every operation rejects with the code `unbound`. Opening never throws, so a
 * framework can import the module during its build.
 *
 * @example
 * const visits = await Kv.open("STATS").increment("visits") */
export const open = (binding: string, env: Readonly<Record<string, string | undefined>> = process.env): Namespace => {
  const url = URL.parse(env[KvNames.urlVariable] ?? "")
  const token = env[KvNames.tokenVariable]
  if (url === null || token === undefined) {
    const message = `there is no binding ${binding}: add it to "kv" in function.json, and run the code on Shoal`
    return Binding.make(binding, () => Promise.reject(new KvError("unbound", message)))
  }

  const provided: Run | undefined = Reflect.get(process, RouterLink.kvClient)?.(token)
  if (provided !== undefined) return Binding.make(binding, provided)

  const client = clients.get(env) ?? new Client({ url, token })
  clients.set(env, client)
  return Binding.make(binding, client.run)
}
