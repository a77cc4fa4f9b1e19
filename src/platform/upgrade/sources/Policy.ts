/** Decides which releases a cluster upgrades to automatically, using semantic version order. PURE. */
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as SemVer from "effect/SemVer"

export interface Policy {
  /** The largest version bump allowed. */
  readonly upTo: "patch" | "minor" | "any"
  /** Whether to allow prereleases such as 1.3.0-rc.1. */
  readonly prerelease: boolean
}

/** Parses a semantic version, ignoring surrounding whitespace and a leading `v`. */
export const versionOf = (text: string): Option.Option<SemVer.SemVer> =>
  text.length > 64 ? Option.none() : Result.getSuccess(SemVer.parse(text.trim().replace(/^v(?=\d)/i, "")))

/** Normalizes a version string. */
export const textOf = (text: string): Option.Option<string> => Option.map(versionOf(text), SemVer.format)

const allows = (policy: Policy, running: SemVer.SemVer, version: SemVer.SemVer): boolean =>
  SemVer.isGreaterThan(version, running) &&
  (policy.prerelease || !SemVer.isPrerelease(version)) &&
  (policy.upTo === "any" || version.major === running.major) &&
  (policy.upTo !== "patch" || version.minor === running.minor)

/** Returns the releases that are newer than `running` and allowed by the policy, newest first. The sort is stable. */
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

/** Returns the releases that match `version` after normalization. */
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
