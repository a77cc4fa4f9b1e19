/** Parses cluster keys. Each cluster key is used to derive a packet key, a TLS pre-shared key, a sealing key, an
 * admin token and a fingerprint. Key material is wrapped in `Redacted` and never appears in errors. */
import * as Base64 from "effect/encoding/Base64"
import * as Base64Url from "effect/encoding/Base64Url"
import * as Hex from "effect/encoding/Hex"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import { nonceBytes, tagBytes } from "../wire/Envelope.ts"
import type { Aead, Cipher } from "./Cipher.ts"

/** 16, 24 or 32 random bytes. */
export type Secret = Redacted.Redacted<Uint8Array>

const lengths = new Set([16, 24, 32])

export interface ClusterKey {
  /** The fingerprint: 16 hex digits that identify the key in logs and handshakes without revealing it. */
  readonly id: string
  readonly bits: number
  /** The first two bytes of the fingerprint, sent with every encrypted packet. */
  readonly hint: number
  readonly secret: Secret
  /** Encrypts packets, using a derived key of the same length as the cluster key. */
  readonly aead: Aead
  /** The pre-shared key for TLS between nodes. */
  readonly psk: Secret
  /** Encrypts the secrets and private keys in the catalog. */
  readonly sealing: Secret
  /** The admin API bearer token, in base64url. */
  readonly token: Redacted.Redacted<string>
}

const problem = "a cluster key is 16, 24 or 32 random bytes in base64; create one with `shoal key generate`"

/** Parses a base64 or base64url key, with optional padding. Errors never include the input. */
export const parse = (text: string): Result.Result<Secret, string> => {
  const bytes = decode(text)
  const key = bytes === undefined ? Result.fail(problem) : make(bytes)
  if (Result.isSuccess(key)) return key
  const cause = bytes === undefined ? undefined : detectBadEncoding(bytes)
  return cause === undefined ? key : Result.fail(cause)
}

const decode = (text: string): Uint8Array | undefined => {
  const plain = text.trim().replaceAll("-", "+").replaceAll("_", "/").replace(/=+$/, "")
  if (plain.length > 128) return undefined
  return Result.getOrUndefined(Base64.decode(plain.padEnd(Math.ceil(plain.length / 4) * 4, "=")))
}

/** Detects two common mistakes: a key written in hex, and a key that was encoded twice. */
const detectBadEncoding = (bytes: Uint8Array): string | undefined => {
  if (/^(?:[0-9a-f]{32,}|[0-9A-F]{32,})$/.test(Base64.encode(bytes).replace(/=+$/, ""))) {
    return `this key is hexadecimal, but must be base64; ${remedy}`
  }
  const inner = String.fromCharCode(...bytes).trim()
  if (/^[0-9a-f]{32,}$/i.test(inner) || /^[\w+/-]{22,}={0,2}$/.test(inner) && lengths.has(decode(inner)?.length ?? 0)) {
    return `this key was encoded twice; ${remedy}`
  }
  return undefined
}

const remedy = "create a new key with `shoal key generate`"

/** Returns a warning if a key has a valid length but appears to be incorrectly encoded. */
export const checkEncoding = (secret: Secret): string | undefined => detectBadEncoding(Redacted.value(secret))

/** Creates a key from a copy of `bytes`. Rejects an all-zero key, which is almost certainly a mistake. */
export const make = (bytes: Uint8Array): Result.Result<Secret, string> =>
  lengths.has(bytes.length) && bytes.some((byte) => byte !== 0)
    ? Result.succeed(Redacted.make(bytes.slice(), { label: "cluster key" }))
    : Result.fail(problem)

/** Encodes a key as base64. The result is secret. */
export const format = (secret: Secret): string => Base64.encode(Redacted.value(secret))

/** HKDF info strings, which make the derived keys independent of each other. */
const purposes = {
  id: "shoal/1 key id",
  packets: "shoal/1 packets",
  streams: "shoal/1 streams",
  sealing: "shoal/1 sealing",
  wrapping: "shoal/1 wrapping",
  administration: "shoal/1 administration"
} as const

export const derive = (cipher: Cipher["Service"], secret: Secret): ClusterKey => {
  const key = Redacted.value(secret)
  const from = (info: string, bytes: number) => cipher.derive({ key, info, bytes })
  const id = from(purposes.id, 8)
  return {
    id: Hex.encode(id),
    bits: key.length * 8,
    hint: ((id[0] ?? 0) << 8) | (id[1] ?? 0),
    secret,
    aead: cipher.aead(from(purposes.packets, key.length)),
    psk: Redacted.make(from(purposes.streams, 32), { label: "stream key" }),
    sealing: Redacted.make(from(purposes.sealing, 32), { label: "sealing key" }),
    token: Redacted.make(token(cipher, secret), { label: "token" })
  }
}

/** Encrypts `secret` with `key`, so that it can be sent over an unencrypted channel. */
export const wrap = (cipher: Cipher["Service"], key: Secret, secret: Secret): string => {
  const nonce = cipher.random(nonceBytes)
  const { aead, id } = wrapper(cipher, key)
  const { ciphertext, tag } = aead.seal({ nonce, additional: utf8.encode(id), plaintext: Redacted.value(secret) })
  return Base64.encode(Uint8Array.of(...nonce, ...ciphertext, ...tag))
}

/** Reverses `wrap`. Returns undefined if the text was modified or wrapped with a different key. */
export const unwrap = (cipher: Cipher["Service"], key: Secret, text: string): Secret | undefined => {
  const decoded = Base64.decode(text.slice(0, 256))
  if (Result.isFailure(decoded) || decoded.success.length < nonceBytes + tagBytes) return undefined
  const bytes = decoded.success
  const { aead, id } = wrapper(cipher, key)
  const opened = aead.open({
    nonce: bytes.subarray(0, nonceBytes),
    additional: utf8.encode(id),
    ciphertext: bytes.subarray(nonceBytes, bytes.length - tagBytes),
    tag: bytes.subarray(bytes.length - tagBytes)
  })
  return opened === undefined ? undefined : Result.getOrElse(make(opened), () => undefined)
}

const utf8 = new TextEncoder()

const wrapper = (cipher: Cipher["Service"], secret: Secret) => {
  const key = Redacted.value(secret)
  return {
    id: fingerprint(cipher, secret),
    aead: cipher.aead(cipher.derive({ key, info: purposes.wrapping, bytes: 32 }))
  }
}

export const fingerprint = (cipher: Cipher["Service"], secret: Secret): string =>
  Hex.encode(cipher.derive({ key: Redacted.value(secret), info: purposes.id, bytes: 8 }))

/** Derives the admin API token for a key. */
export const token = (cipher: Cipher["Service"], secret: Secret): string =>
  Base64Url.encode(cipher.derive({ key: Redacted.value(secret), info: purposes.administration, bytes: 32 }))
