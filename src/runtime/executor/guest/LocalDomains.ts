/** Resolves an unknown name under `.localhost` to this computer, as browsers do, so that functions reach the local domains
 * of `shoal dev`. Many systems' resolvers know only `localhost` itself. A name that the system knows keeps its address. */
import process from "node:process"

const isLocal = (host: unknown): boolean => typeof host === "string" && /\.localhost\.?$/i.test(host)

export const install = (): void => {
  // Sockets read this property for each connection, including those of `fetch`.
  const dns = process.getBuiltinModule("node:dns")
  dns.lookup = new Proxy(dns.lookup, {
    apply: (lookup, self, values) => {
      const [host, ...rest] = values
      const callback = rest.at(-1)
      if (!isLocal(host) || typeof callback !== "function") return Reflect.apply(lookup, self, values)

      const onResult = (error: unknown, ...found: ReadonlyArray<unknown>): unknown =>
        error === null ? callback(error, ...found) : Reflect.apply(lookup, self, ["localhost", ...rest])
      return Reflect.apply(lookup, self, values.with(-1, onResult))
    }
  })
}
