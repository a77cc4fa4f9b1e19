/** Encrypts a backup as a whole, as a stream of AES-256-GCM segments.
 *
 *     "SHOALENC", 1     the format
 *     16 bytes          the salt with which scrypt derives a key from the passphrase
 *     16 bytes          the salt with which HKDF-SHA256 derives the file's key and its check value from that key
 *     16 bytes          the check value, which tells a wrong passphrase from a damaged file
 *     segments          256 KiB and a 16-byte tag each, except for the last, which is always shorter
 *
 * A segment's nonce is its position, and its length is authenticated, so segments cannot be moved or left out. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from "node:crypto"
import type { PassphraseKey } from "../../secrets/SecretSchemas.ts"
import { ArchiveError } from "../Archive.ts"
import { OffsiteError, regroup } from "./Destination.ts"

const magic = Buffer.from("SHOALENC")
const format = 1
const saltAt = 9
const fileSaltAt = 25
const checkAt = 41
export const headerBytes = 57
const segmentBytes = 256 * 1024
const tagBytes = 16

export const isEncrypted = (start: Uint8Array): boolean => magic.equals(start.subarray(0, magic.length))

const derive = (key: string, fileSalt: Uint8Array) => {
  const bytes = Buffer.from(hkdfSync("sha256", Buffer.from(key, "hex"), fileSalt, "shoal backup", 48))
  return { fileKey: bytes.subarray(0, 32), check: bytes.subarray(32) }
}

const nonceOf = (position: number): Buffer => {
  const nonce = Buffer.alloc(12)
  nonce.writeUIntBE(position, 6, 6)
  return nonce
}

export const encrypt = <E>(plain: Stream.Stream<Uint8Array, E>, { key, salt }: PassphraseKey) =>
  Stream.suspend((): Stream.Stream<Uint8Array, E> => {
    const fileSalt = randomBytes(16)
    const { check, fileKey } = derive(key, fileSalt)
    const segments = Stream.map(regroup(plain, () => segmentBytes), (segment, position) => {
      const cipher = createCipheriv("aes-256-gcm", fileKey, nonceOf(position))
      return Buffer.concat([cipher.update(segment), cipher.final(), cipher.getAuthTag()])
    })
    const header = Buffer.concat([magic, Buffer.of(format), Buffer.from(salt, "hex"), fileSalt, check])
    return Stream.concat(Stream.succeed(header), segments)
  })

const truncated = (): ArchiveError => new ArchiveError({ reason: "truncated", message: "is truncated" })

/** Returns the file's key. Fails if the passphrase is not the file's. */
export const readHeader = Effect.fnUntraced(
  function*<E, R>(header: Buffer, keyFor: (salt: string) => Effect.Effect<string, E, R>) {
    if (!isEncrypted(header)) {
      return yield* new ArchiveError({ reason: "not-a-backup", message: "is not a Shoal backup" })
    }
    if (header.length < headerBytes) return yield* truncated()
    if (header[magic.length] !== format) {
      return yield* new ArchiveError({ reason: "newer-format", message: "uses a newer format of encryption" })
    }
    const key = yield* keyFor(header.toString("hex", saltAt, fileSaltAt))
    const { check, fileKey } = derive(key, header.subarray(fileSaltAt, checkAt))
    if (check.equals(header.subarray(checkAt))) return fileKey
    return yield* new OffsiteError({ message: "incorrect passphrase for this backup" })
  }
)

/** `keyFor` derives the passphrase's key from its salt. Both are in hex. No unauthenticated byte is ever emitted. */
export const decrypt = <E, E2, R>(
  encrypted: Stream.Stream<Uint8Array, E>,
  keyFor: (salt: string) => Effect.Effect<string, E2, R>
): Stream.Stream<Uint8Array, E | E2 | ArchiveError | OffsiteError, R> =>
  Stream.suspend(() => {
    let fileKey = Buffer.alloc(0)
    const pieces = regroup(encrypted, (position) => position === 0 ? headerBytes : segmentBytes + tagBytes)
    return Stream.mapEffect(
      pieces,
      Effect.fnUntraced(function*(piece, position) {
        if (position === 0) return yield* Effect.map(readHeader(piece, keyFor), (key) => (fileKey = key).subarray(0, 0))
        if (piece.length < tagBytes) return yield* truncated()
        const decipher = createDecipheriv("aes-256-gcm", fileKey, nonceOf(position - 1), { authTagLength: tagBytes })
        const plain = decipher.setAuthTag(piece.subarray(-tagBytes)).update(piece.subarray(0, -tagBytes))
        const isLast = piece.length < segmentBytes + tagBytes
        const message = isLast ? "is truncated, or is corrupt at its end" : "is corrupt: a part fails authentication"
        yield* Effect.try({
          try: () => decipher.final(),
          catch: () => new ArchiveError({ reason: isLast ? "truncated" : "corrupt", message })
        })
        return plain
      })
    )
  })
