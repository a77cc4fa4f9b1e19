/** Which releases a cluster takes by itself. PURE.
 *
 * Versions are compared as semantic versions, in whatever order and spelling a source lists them. */
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as SemVer from "effect/SemVer"

export interface Policy {
  /** The part of the version that may grow. */
  readonly upTo: "patch" | "minor" | "any"
  /** Whether pre-releases such as 1.3.0-rc.1 count. */
  readonly prerelease: boolean
}

/** `v1.2.3` and ` 1.2.3 ` are 1.2.3; nothing for other text, such as `latest`. */
export const versionOf = (text: string): Option.Option<SemVer.SemVer> =>
  text.length > 64 ? Option.none() : Result.getSuccess(SemVer.parse(text.trim().replace(/^v(?=\d)/i, "")))

/** The version that a text stands for, as it is compared and shown. */
export const textOf = (text: string): Option.Option<string> => Option.map(versionOf(text), SemVer.format)

const allows = (policy: Policy, running: SemVer.SemVer, version: SemVer.SemVer): boolean =>
  SemVer.isGreaterThan(version, running) &&
  (policy.prerelease || !SemVer.isPrerelease(version)) &&
  (policy.upTo === "any" || version.major === running.major) &&
  (policy.upTo !== "patch" || version.minor === running.minor)

/** The releases that the policy allows beside the running one, the highest first; equal versions as they were listed. */
export const allowed = <A extends { readonly version: string }>(
  releases: ReadonlyArray<A>,
  { policy, running }: { readonly policy: Policy; readonly running: string }
): ReadonlyArray<A> => {
  const own = Option.getOrUndefined(versionOf(running))
  if (own === undefined) return []
  return releases.flatMap((release) => {
    const version = Option.getOrUndefined(versionOf(release.version))
    return version !== undefined && allows(policy, own, version) ? [{ release, version }] : []
  }).toSorted((a, b) => SemVer.Order(b.version, a.version)).map(({ release }) => release)
}

/** The releases of one version, however it is spelled. */
export const named = <A extends { readonly version: string }>(
  releases: ReadonlyArray<A>,
  version: string
): ReadonlyArray<A> => {
  const asked = Option.getOrUndefined(versionOf(version))
  return releases.filter((release) => {
    const own = Option.getOrUndefined(versionOf(release.version))
    return asked !== undefined && own !== undefined && SemVer.Equivalence(own, asked)
  })
}
