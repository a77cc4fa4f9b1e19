/** Resolves every name under `.localhost` to this computer, as browsers do, so that functions reach the local domains of
 * `shoal dev`. Many systems' resolvers know only `localhost` itself. */
import process from "node:process"

const localDomain = /\.localhost\.?$/i

export const install = (): void => {
  // Sockets read this property for each connection, including those of `fetch`.
  const dns = process.getBuiltinModule("node:dns")
  dns.lookup = new Proxy(dns.lookup, {
    apply: (lookup, self, [host, ...rest]) =>
      Reflect.apply(lookup, self, [localDomain.test(String(host)) ? "localhost" : host, ...rest])
  })
}
