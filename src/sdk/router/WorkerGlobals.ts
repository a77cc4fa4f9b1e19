/** Replaces the globals in which Node.js and workerd differ, and by which libraries tell them apart. */
import * as Adapter from "./Adapter.ts"

/** Returns a view of a built-in object, which other functions in a group share. */
const viewOf = (original: object, convert: (name: PropertyKey, value: unknown) => unknown): object =>
  new Proxy(original, {
    get: (target, name) => {
      const value: unknown = Reflect.get(target, name)
      return convert(name, Adapter.isFunction(value) && name !== "constructor" ? value.bind(target) : value)
    }
  })

/** workerd still accepts this early name of Ed25519, which Discord's libraries use. */
const toStandardAlgorithm = (value: unknown): unknown =>
  (Adapter.fieldOf(value, "name") ?? value) === "NODE-ED25519" ? "Ed25519" : value

/** Libraries take their path for Workers when they see this user agent. That of `pg` needs `cloudflare:sockets`, so its
 * check gets Node's, however late and through whichever package it loads. */
const userAgentFor = (original: unknown): unknown => {
  const callers = process.getBuiltinModule("node:util").getCallSites(5)
  return callers.some(({ functionName }) => functionName.startsWith("isCloudflareRuntime"))
    ? original
    : "Cloudflare-Workers"
}

export const install = (): void => {
  const subtle = viewOf(crypto.subtle, (name, method) => {
    if (!Adapter.isFunction(method) || name === "constructor") return method
    return (...values: ReadonlyArray<unknown>) => method(...values.map(toStandardAlgorithm))
  })
  const globals = {
    crypto: viewOf(crypto, (name, value) => name === "subtle" ? subtle : value),
    navigator: viewOf(navigator, (name, value) => name === "userAgent" ? userAgentFor(value) : value)
  }
  for (const [name, value] of Object.entries(globals)) {
    Object.defineProperty(globalThis, name, { value, configurable: true, writable: true })
  }
}
