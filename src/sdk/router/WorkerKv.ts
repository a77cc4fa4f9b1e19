/** Converts the arguments of a Worker's KV calls as workerd does. Shoal's own bindings reject them instead. Any other
 * argument is passed on, so that the binding can reject it. */
import * as RouterLink from "../../contract/protocol/RouterLink.ts"
import * as Adapter from "./Adapter.ts"

type Values = ReadonlyArray<unknown>

const withKeys = ([key, ...rest]: Values): Values => [Array.isArray(key) ? key.map(String) : String(key), ...rest]

const conversions: Readonly<Record<string, (values: Values) => Values>> = {
  get: withKeys,
  getWithMetadata: withKeys,
  delete: ([key, ...rest]) => [String(key), ...rest],
  put: ([key, value, ...rest]) => [
    String(key),
    value === null || typeof value === "bigint" ? String(value) : value,
    ...rest
  ],
  list: ([options, ...rest]) => {
    if (Object.prototype.toString.call(options) !== "[object Object]") return [options, ...rest]

    const [cursor, limit, prefix] = ["cursor", "limit", "prefix"].map((name): unknown =>
      Adapter.fieldOf(options, name) ?? ""
    )
    return [
      { ...Object(options), cursor, prefix: String(prefix), limit: Math.max(0, Math.trunc(Number(limit)) || 0) },
      ...rest
    ]
  }
}

/** Changes the function's own bindings, which `env`, the globals and `cloudflare:workers` all share. */
export const install = (): void => {
  for (const binding of Object.values<object>(Reflect.get(process, RouterLink.bindings)?.() ?? {})) {
    for (const [name, convert] of Object.entries(conversions)) {
      const method = Adapter.methodOf(binding, name)
      // A database has none of these methods.
      if (method !== undefined) Reflect.set(binding, name, async (...values: Values) => method(...convert(values)))
    }
  }
}
