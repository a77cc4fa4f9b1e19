/** Cryptographic primitives for membership. They are synchronous because packets are decrypted during an actor turn. */
import * as Context from "effect/Context"

/** An imported AES-GCM key. */
export interface Aead {
  /** Encrypts the plaintext, returning the authentication tag separately. */
  readonly seal: (input: {
    readonly nonce: Uint8Array
    readonly additional: Uint8Array
    readonly plaintext: Uint8Array
  }) => { readonly ciphertext: Uint8Array; readonly tag: Uint8Array }
  /** Decrypts the ciphertext, or returns undefined if authentication fails. */
  readonly open: (input: {
    readonly nonce: Uint8Array
    readonly additional: Uint8Array
    readonly ciphertext: Uint8Array
    readonly tag: Uint8Array
  }) => Uint8Array | undefined
}

export class Cipher extends Context.Service<Cipher, {
  /** Imports a 16-, 24- or 32-byte key for AES-128-GCM, AES-192-GCM or AES-256-GCM. */
  readonly aead: (key: Uint8Array) => Aead
  /** HKDF with SHA-256 and an empty salt. */
  readonly derive: (options: { readonly key: Uint8Array; readonly info: string; readonly bytes: number }) => Uint8Array
  /** Generates cryptographically secure random bytes. */
  readonly random: (bytes: number) => Uint8Array
  /** Compares two secrets in constant time. */
  readonly equal: (a: Uint8Array, b: Uint8Array) => boolean
}>()("shoal/membership/Cipher") {}
