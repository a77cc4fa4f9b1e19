/** Synchronous AES-GCM. This module does not import Effect, so the gateway thread can use it. */
import * as Crypto from "node:crypto"

const tagBytes = 16

type Input<Field extends string> = Readonly<Record<"nonce" | "additional" | Field, Uint8Array>>

interface Aead {
  readonly seal: (input: Input<"plaintext">) => { readonly ciphertext: Uint8Array; readonly tag: Uint8Array }
  readonly open: (input: Input<"ciphertext" | "tag">) => Uint8Array | undefined
}

const algorithms = { 16: "aes-128-gcm", 24: "aes-192-gcm", 32: "aes-256-gcm" } as const

const algorithmOf = (bytes: number): (typeof algorithms)[keyof typeof algorithms] => {
  if (bytes === 16 || bytes === 24 || bytes === 32) return algorithms[bytes]
  throw new RangeError("a key must be 16, 24 or 32 bytes long")
}

const options = { authTagLength: tagBytes }

export const aead = (bytes: Uint8Array): Aead => {
  const algorithm = algorithmOf(bytes.length)
  const key = Crypto.createSecretKey(bytes)
  return {
    seal: ({ additional, nonce, plaintext }) => {
      const cipher = Crypto.createCipheriv(algorithm, key, nonce, options)
      cipher.setAAD(additional)
      const ciphertext = cipher.update(plaintext)
      cipher.final() // GCM produces no final block
      return { ciphertext, tag: cipher.getAuthTag() }
    },
    open: ({ additional, ciphertext, nonce, tag }) => {
      if (tag.length !== tagBytes) return undefined
      const decipher = Crypto.createDecipheriv(algorithm, key, nonce, options)
      decipher.setAAD(additional)
      decipher.setAuthTag(tag)
      const plaintext = decipher.update(ciphertext)
      try {
        decipher.final()
        return plaintext
      } catch {
        return undefined // authentication failed
      }
    }
  }
}

export const random = (bytes: number): Uint8Array => new Uint8Array(Crypto.randomBytes(bytes))
