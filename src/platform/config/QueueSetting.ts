/** The `--queue` setting, which selects the job store. PURE. */
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"

/** PostgreSQL allows a user name without a host, as in `postgres://app@/jobs?host=/run/postgresql`. `URL` does not. */
const toUrl = (text: string): URL | null => URL.parse(text) ?? URL.parse(text.replace("@/", "@localhost/"))

/** Names a database by its host and path only, because the rest of its URL may contain a password. */
export const labelOf = (url: Redacted.Redacted): string => {
  const parsed = toUrl(Redacted.value(url))
  return `${parsed?.searchParams.get("host") ?? parsed?.host}${parsed?.pathname}`
}

/** Validates a database URL. The error never quotes the value, which may contain a password. */
export const parse = (text: string): Result.Result<Redacted.Redacted, string> => {
  const url = toUrl(text)
  if (url === null && /^postgres(ql)?:\/\/([^/?#]*@)?[^/?#@]*,[^@]*$/.test(text)) {
    return Result.fail(
      "a URL with several hosts is not supported; use one name that always points to the primary server"
    )
  }
  // If a password contains an unencoded `/`, `?` or `#`, the text before that character is parsed as the port.
  const isMisparsed = url !== null && url.username === "" && text.includes("@") && url.port !== ""
  return url !== null && /^postgres(ql)?:\/\//.test(text) && !isMisparsed && !url.pathname.includes("@")
    ? Result.succeed(Redacted.make(text))
    : Result.fail(
      "expected a URL such as postgres://USER:PASSWORD@HOST:PORT/DATABASE, with special characters percent-encoded"
    )
}

/** Returns the database URL, or undefined for the embedded store. */
export const store = (text: string): Result.Result<Redacted.Redacted | undefined, string> =>
  text === "embedded" ? Result.succeed(undefined) : parse(text)
