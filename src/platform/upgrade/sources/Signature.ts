/** Verifies the Ed25519 signature of a release's version and digest. Accepts keys and signatures in OpenSSL's
 * formats. */
import * as Result from "effect/Result"
import { createPublicKey, type KeyObject, verify } from "node:crypto"
import type { Release } from "../Release.ts"
import { SourceError } from "../ReleaseSource.ts"

/** The DER prefix that turns a raw 32-byte key into an SPKI structure. */
const head = Buffer.from("302a300506032b6570032100", "hex")

/** Parses an Ed25519 public key from PEM, base64 DER or 32 base64-encoded bytes. Returns undefined if it is invalid. */
export const keyOf = (text: string): KeyObject | undefined => {
  try {
    if (text.includes("-----BEGIN PRIVATE")) return undefined
    const bytes = Buffer.from(text.trim(), "base64")
    const key = text.includes("-----BEGIN")
      ? createPublicKey(text)
      : createPublicKey({
        key: bytes.length === 32 ? Buffer.concat([head, bytes]) : bytes,
        format: "der",
        type: "spki"
      })
    return key.asymmetricKeyType === "ed25519" ? key : undefined
  } catch {
    return undefined
  }
}

/** The text that the signature covers. */
const message = ({ digest, version }: Release): string => `shoal ${version} ${digest}`

/** Normalizes a signature file to one line of base64. The file may hold 64 raw bytes or wrapped base64. */
export const textOf = (bytes: Uint8Array): string =>
  bytes.length === 64 ? Buffer.from(bytes).toString("base64") : Buffer.from(bytes).toString("latin1").replace(/\s/g, "")

const refuse = (text: string) => Result.fail(new SourceError({ reason: "signature", message: text }))

export const check = (release: Release, key: KeyObject | undefined): Result.Result<Release, SourceError> => {
  if (key === undefined) return Result.succeed(release)
  const { signature, version } = release
  if (signature === undefined) {
    return refuse(
      `release ${version} is not signed, but --release-key requires a signature: sign the release (npm and OCI releases need a release.json to hold the signature), ` +
        "or remove --release-key"
    )
  }
  const bytes = Buffer.from(signature, "base64")
  const isSigned = ["\n", ""].some((end) => verify(null, Buffer.from(message(release) + end), key, bytes))
  return isSigned ? Result.succeed(release) : refuse(
    `the signature of release ${version} does not match its version and digest, or was made with another key: sign the release again, ` +
      "or correct --release-key"
  )
}
