/** Parses package metadata from an npm registry. PURE. */
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as SemVer from "effect/SemVer"
import * as NpmConfig from "./NpmConfig.ts"
import * as Policy from "./Policy.ts"

export interface Published {
  readonly version: string
  readonly tarball: string
  /** A Subresource Integrity string, which may contain any number of hashes. */
  readonly integrity: string
  /** Whether the publisher has yet to promote this version: it is not a prerelease, but it is newer than the version
   * tagged `latest`. */
  readonly isStaged: boolean
}

const Document = Schema.Struct({ versions: Schema.Record(Schema.String, Schema.Unknown) })

const Version = Schema.Struct({
  dist: Schema.Struct({ tarball: Schema.String, integrity: Schema.optionalKey(Schema.NullOr(Schema.String)) }),
  deprecated: Schema.optionalKey(Schema.Unknown)
})

const isVersion = Schema.is(Version)
const hasLatest = Schema.is(Schema.Struct({ "dist-tags": Schema.Struct({ latest: Schema.String }) }))

/** Lists the versions that have a tarball and are not deprecated. */
export const read = (json: unknown): Result.Result<ReadonlyArray<Published>, string> => {
  const document = Schema.decodeUnknownResult(Document)(json)
  if (document._tag === "Failure") return Result.fail("did not return npm package metadata")
  const latest = hasLatest(json) ? Policy.versionOf(json["dist-tags"].latest) : Option.none()
  return Result.succeed(
    Object.entries(document.success.versions).flatMap(([version, found]) => {
      const parsed = Option.getOrUndefined(Policy.versionOf(version))
      if (parsed === undefined || !isVersion(found)) return []
      const isDeprecated = found.deprecated !== undefined && found.deprecated !== false && found.deprecated !== ""
      return isDeprecated ? [] : [{
        version,
        tarball: NpmConfig.withoutLogin(found.dist.tarball),
        integrity: found.dist.integrity ?? "",
        isStaged: !SemVer.isPrerelease(parsed) && Option.exists(latest, (tag) => SemVer.isGreaterThan(parsed, tag))
      }]
    })
  )
}

const strengths = ["sha512", "sha384", "sha256"] as const

/** Picks the strongest hash in an integrity string. Returns undefined if no hash is at least as strong as SHA-256. */
export const hashOf = (
  integrity: string
): { readonly algorithm: "SHA-512" | "SHA-384" | "SHA-256"; readonly base64: string } | undefined => {
  const hashes = integrity.split(/\s+/).map((hash) => hash.split("?", 1)[0] ?? "")
  for (const strength of strengths) {
    const found = hashes.find((hash) => hash.startsWith(`${strength}-`))
    if (found !== undefined) {
      return {
        algorithm: strength === "sha512" ? "SHA-512" : strength === "sha384" ? "SHA-384" : "SHA-256",
        base64: found.slice(strength.length + 1)
      }
    }
  }
  return undefined
}
