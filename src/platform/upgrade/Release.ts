/** Identifies a published version of Shoal and where to download it. PURE. */
import * as Schema from "effect/Schema"

export const Release = Schema.Struct({
  /** A semantic version. */
  version: Schema.String.check(Schema.isMaxLength(64)),
  /** The digest of the package or image. */
  digest: Schema.String.check(Schema.isPattern(/^sha256:[0-9a-f]{64}$/)),
  /** The path or URL that every node downloads from. Must not contain credentials. */
  location: Schema.String.check(Schema.isMaxLength(1000)),
  /** A base64 Ed25519 signature of the version and digest, if the source provides one. */
  signature: Schema.optionalKey(Schema.String.check(Schema.isMaxLength(88)))
})
export type Release = typeof Release.Type

const none = `sha256:${"0".repeat(64)}`

/** Returns a placeholder for the release that the operator installed on each machine (see `LocalNode.installed`). */
export const installed = (version: string): Release => ({
  version,
  digest: none,
  location: "installed"
})

export const isInstalled = ({ digest, location }: Release): boolean => digest === none && location === "installed"
