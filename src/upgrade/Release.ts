/** A release of Shoal as a thing that can be fetched and started. PURE. */
import * as Schema from "effect/Schema"

export const Release = Schema.Struct({
  /** semantic version */
  version: Schema.String.check(Schema.isMaxLength(64)),
  /** `sha256:` and lower-case hex of what is fetched; the same everywhere */
  digest: Schema.String.check(Schema.isPattern(/^sha256:[0-9a-f]{64}$/)),
  /** where every machine fetches it: in the words of its source, without secrets */
  location: Schema.String.check(Schema.isMaxLength(1000)),
  /** Ed25519 over version and digest, in base64; absent where its source has none */
  signature: Schema.optionalKey(Schema.String.check(Schema.isMaxLength(88)))
})
export type Release = typeof Release.Type

const none = `sha256:${"0".repeat(64)}`

/** The release that somebody installed on each machine (`OwnNode.installed`): no source has it. */
export const installed = (version: string): Release => ({
  version,
  digest: none,
  location: "installed"
})

export const isInstalled = ({ digest, location }: Release): boolean => digest === none && location === "installed"
