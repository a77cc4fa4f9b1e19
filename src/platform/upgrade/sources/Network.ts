/** Proxy and certificate settings for requests to release servers. PURE. */
import type { Config, Environment } from "./NpmConfig.ts"

export interface Network {
  /** The proxy settings, in the form that Node's HTTP agents accept. */
  readonly proxyEnv: {
    readonly HTTP_PROXY: string | undefined
    readonly HTTPS_PROXY: string | undefined
    readonly NO_PROXY: string
  }
  /** PEM certificates to trust in addition to Node's. */
  readonly ca: string | undefined
}

const first = (...values: ReadonlyArray<string | undefined>): string | undefined =>
  values.map((value) => value?.trim()).find((value) => value !== undefined && !["", "false", "null"].includes(value))

/** Adds `http://` to a proxy address that has no scheme, as curl does. */
const withScheme = (proxy: string | undefined): string | undefined =>
  proxy === undefined || proxy.includes("://") ? proxy : `http://${proxy}`

/** Expands each `NO_PROXY` domain into `DOMAIN` and `.DOMAIN`. In curl and npm, one entry matches both a domain and
 * its subdomains, but Node needs two entries. */
const withSubdomains = (list: string): string =>
  list.split(/[\s,]+/).flatMap((entry) => {
    const domain = /^\.?([a-z][\w.-]*)$/i.exec(entry)?.[1]
    return domain === undefined ? [entry] : [domain, `.${domain}`]
  }).join(",")

/** Reads the standard proxy variables. npm's settings, when given, take precedence. */
export const read = (environment: Environment, npm: Config = {}): Network => {
  const variable = (name: string) => first(environment[name], environment[name.toUpperCase()])
  const proxy = first(npm["https-proxy"], npm["proxy"])
  return {
    proxyEnv: {
      HTTP_PROXY: withScheme(proxy ?? variable("http_proxy")),
      HTTPS_PROXY: withScheme(proxy ?? variable("https_proxy")),
      NO_PROXY: withSubdomains(first(npm["noproxy"], variable("no_proxy")) ?? "localhost,127.0.0.1,::1,[::1]")
    },
    ca: first(npm["ca"])
  }
}
