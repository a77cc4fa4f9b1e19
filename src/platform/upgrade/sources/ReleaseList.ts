/** Parses `release.json`: `{ "releases": [{ "version", "url", "sha256", "signature" }] }`. PURE.
 *
 * URLs may be relative and signatures are optional. Unknown fields are rejected, because a typo could silently drop
 * a signature. */
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Policy from "./Policy.ts"

export interface Entry {
  readonly version: string
  /** An absolute URL. */
  readonly url: string
  /** `sha256:` followed by lowercase hex. */
  readonly digest: string
  readonly signature?: string | undefined
}

const maxReleases = 10_000
const names = ["version", "url", "sha256", "signature"]

const isRecord = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === "object" && value !== null && !Array.isArray(value)

const quote = (value: unknown): string => JSON.stringify(value)?.slice(0, 80) ?? "nothing"

/** Parses one entry, resolving its URL against `at`. */
const parseEntry = (value: unknown, place: string, at: string): Result.Result<Entry, string> => {
  const fail = (why: string) => Result.fail(`${place} ${why}`)
  if (!isRecord(value)) return fail(`is ${quote(value)} instead of { "version", "url", "sha256" }`)
  const unknown = Object.keys(value).find((name) => !names.includes(name))
  if (unknown !== undefined) {
    return fail(`has an unknown field (${quote(unknown)}): valid fields are ${names.join(", ")}`)
  }
  const { sha256, signature, url, version } = value
  const full = typeof version === "string" ? Policy.textOf(version) : Option.none()
  if (Option.isNone(full)) {
    return fail(`has an invalid "version" field (got ${quote(version)}): use a full version such as "1.2.3"`)
  }
  const absolute = typeof url === "string" ? URL.parse(url.trim(), at) : null
  if (absolute === null || !["http:", "https:", "oci:"].includes(absolute.protocol) || absolute.href.length > 900) {
    return fail(`has an invalid "url" field (got ${quote(url)}): use a relative or https:// URL of the .tgz file`)
  }
  if (absolute.username !== "" || absolute.password !== "") {
    return fail(
      "has a URL that contains a user name or password, which would appear in logs on every node: remove the credentials"
    )
  }
  const hex = typeof sha256 === "string" ? /^(?:sha256:)?([0-9a-f]{64})$/i.exec(sha256.trim())?.[1] : undefined
  if (hex === undefined) {
    return fail(
      `has an invalid "sha256" field (got ${quote(sha256)}): use the 64 hex digits that \`sha256sum FILE\` prints`
    )
  }
  if (signature !== undefined && typeof signature !== "string") {
    return fail("has an invalid \"signature\" field: expected a string")
  }
  const digest = `sha256:${hex.toLowerCase()}`
  return Result.succeed({
    version: full.value,
    url: absolute.href,
    digest,
    ...(signature === undefined ? {} : { signature })
  })
}

/** Returns the entries, or a description of the first error. The caller prefixes the description with the URL of the
 * list. */
export const read = (json: unknown, at: string): Result.Result<ReadonlyArray<Entry>, string> => {
  const releases = isRecord(json) ? json["releases"] : undefined
  if (!isRecord(json) || !Array.isArray(releases)) return Result.fail("has no \"releases\" array")
  const unknown = Object.keys(json).find((name) => name !== "releases" && name !== "$schema")
  if (unknown !== undefined) return Result.fail(`has an unknown field (${quote(unknown)}) at the top level`)
  if (releases.length > maxReleases) return Result.fail(`has more than ${maxReleases} releases: remove old ones`)
  return Result.all(releases.map((value, index) => parseEntry(value, `release ${index + 1}`, at)))
}
