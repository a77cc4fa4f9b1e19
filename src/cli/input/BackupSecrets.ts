/** Handles passphrases and secrets for `shoal backup` and `shoal restore`. The passphrase is never sent to the node.
 * Instead, the CLI derives a separate key for each backup and sends that key. */
import * as Effect from "effect/Effect"
import { randomBytes, scryptSync } from "node:crypto"
import { createReadStream } from "node:fs"
import { type PassphraseKey, type Restore, Restored, type Saved } from "../../platform/secrets/SecretSchemas.ts"
import type * as AdminClient from "../client/AdminClient.ts"
import * as PlainHttp from "../client/PlainHttp.ts"
import { CommandError } from "../Failure.ts"
import * as SecretInput from "./SecretInput.ts"

const minLength = 12
/** The scrypt parameters. They are part of the backup format, so changing them would break existing backups. */
const cost = { N: 2 ** 17, r: 8, p: 1, maxmem: 256 * 1024 * 1024 }

/** Derives a key from the passphrase in `file`. Omit `salt` for a new backup. */
export const deriveKey = Effect.fnUntraced(
  function*(server: URL, file: string, salt: string = randomBytes(16).toString("hex")) {
    yield* PlainHttp.warn(server, "the encryption key for the backup's secrets")
    const text = yield* SecretInput.fromStream(() => createReadStream(file), `the passphrase file ${file}`)
    const passphrase = text.trim().normalize("NFKC")
    if (passphrase.length < minLength) {
      return yield* new CommandError({
        reason: "bad-value",
        message: `the passphrase in ${file} must be at least ${minLength} characters long`
      })
    }
    return {
      salt,
      key: scryptSync(passphrase, Buffer.from(salt, "hex"), 32, cost).toString("hex")
    } satisfies PassphraseKey
  }
)

/** Tells the user what a restore of these secrets will require. */
export const describe = (secrets: ReadonlyArray<Saved>): string => {
  const keys = [...new Set(secrets.map(({ key }) => key))].join(" and ")
  const hasPassphrase = secrets.every(({ passphrase }) => passphrase !== undefined)
  return `restoring the secrets in this backup requires the cluster key ${keys}${
    hasPassphrase ? " or the passphrase" : ""
  }`
}

const suggestSkipping = (error: CommandError): CommandError =>
  error.answer?.["reason"] === "backup-locked" || error.answer?.["reason"] === "no-ring"
    ? new CommandError({
      message: error.message,
      answer: error.answer,
      remedy: "To restore everything else, pass --skip-secrets."
    })
    : error

/** Restores secrets, after checking that all of them can be decrypted. */
export const restore = Effect.fnUntraced(
  function*(secrets: ReadonlyArray<Saved>, { dryRun, passphraseFile, send, server }: {
    readonly server: URL
    readonly dryRun: boolean
    readonly passphraseFile?: string | undefined
    readonly send: (request: Restore) => AdminClient.Result<"POST /system/restore/secrets">
  }) {
    const salt = secrets.find(({ passphrase }) => passphrase !== undefined)?.passphrase?.salt
    const key = passphraseFile === undefined || salt === undefined
      ? {}
      : { passphrase: yield* deriveKey(server, passphraseFile, salt) }
    const post = (request: Restore) =>
      Effect.flatMap(Effect.mapError(send(request), suggestSkipping), ({ read }) => read(Restored, "the restore"))
    const preview = yield* Effect.forEach(secrets, (saved) => post({ saved, ...key, dryRun: true }))
    return dryRun ? preview : yield* Effect.forEach(secrets, (saved) => post({ saved, ...key }))
  }
)
