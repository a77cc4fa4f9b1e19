/** Parses domains such as `shop.example.com`, `*.example.com` and `example.com/api`. PURE.
 *
 * IP addresses and single-label names cannot be used as domains. This guarantees that a node's built-in routes are
 * always reachable at those addresses. */
import * as Result from "effect/Result"

const maxHostLength = 253
const maxPrefixLength = 200
export const maxSegments = 8

/** The path that health checks request. Public listeners serve it directly, so a check never wakes a function. */
export const checkPath = "/.well-known/shoal-check"
/** The body of that answer, which tells the listener from another server on its port. */
export const checkAnswer = "shoal"

const label = /^[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$/
const segment = /^(?!\.{1,2}$)[\w.~@-]+$/

/** Splits a domain into its host and its path prefix, which is empty or starts with a slash. */
export const split = (domain: string): { readonly host: string; readonly prefix: string } => {
  const slash = domain.indexOf("/")
  return slash === -1 ? { host: domain, prefix: "" } : { host: domain.slice(0, slash), prefix: domain.slice(slash) }
}

const parseHost = (text: string): Result.Result<string, string> => {
  const wildcard = text.startsWith("*.") ? "*." : ""
  const name = text.slice(wildcard.length)
  if (name.includes("*")) return Result.fail("a wildcard must be the entire leftmost label, as in *.example.com")
  if (/^[^:]*:\d*$/.test(name)) return Result.fail("omit the port, because a domain matches every port")
  const ascii = /[\s@?#%\\]/.test(name) ? "" : URL.parse(`http://${name}`)?.hostname.replace(/\.$/, "") ?? ""
  if (/^\[|^[\d.]+$/.test(ascii)) return Result.fail("IP addresses are reserved for the admin API; use a host name")
  const host = wildcard + ascii
  if (host.length > maxHostLength || !ascii.split(".").every((each) => label.test(each))) {
    return Result.fail("expected a host name such as shop.example.com")
  }
  return host.includes(".")
    ? Result.succeed(host)
    : Result.fail("names without a dot are reserved for the admin API; for local testing, use NAME.localhost")
}

const parsePrefix = (text: string): Result.Result<string, string> => {
  const prefix = text.replace(/\/\*?$/, "")
  const segments = prefix.split("/").slice(1)
  if (prefix.length > maxPrefixLength || segments.length > maxSegments) {
    return Result.fail(`a path prefix is limited to ${maxSegments} segments and ${maxPrefixLength} characters`)
  }
  return segments.every((each) => segment.test(each))
    ? Result.succeed(prefix)
    : Result.fail("expected a path prefix such as /api/v1, using only letters, digits and . _ ~ @ -")
}

/** Returns the canonical form of a domain: a lowercase ASCII host, and a prefix without a trailing slash. */
export const parse = (text: string): Result.Result<string, string> => {
  const explain = (problem: string) => `${JSON.stringify(text.slice(0, 100))} is not a valid domain: ${problem}`
  if (text.length > 1000) return Result.fail(explain("it is too long"))
  const { host, prefix } = split(text.trim().replace(/^https?:\/\//i, ""))
  return Result.mapBoth(Result.all([parseHost(host), parsePrefix(prefix)]), {
    onSuccess: (parts) => parts.join(""),
    onFailure: explain
  })
}
