/** Handles passphrases and secrets for `shoal backup` and `shoal restore`. The passphrase is never sent to the node.
 * Instead, the CLI derives a separate key for each backup and sends that key. */
import * as Effect from "effect/Effect"
import { randomBytes, scryptSync } from "node:crypto"
import { createReadStream } from "node:fs"
import { type PassphraseKey, type Restore, Restored, type Saved } from "../../platform/secrets/SecretSchemas.ts"
import type * as AdminClient from "../client/AdminClient.ts"
import * as PlainHttp from "../client/PlainHttp.ts"
import { CommandError } from "../Failure.ts"
import { Session } from "../Session.ts"
import * as SecretInput from "./SecretInput.ts"

const minLength = 12
/** The scrypt parameters. They are part of the backup format, so changing them would break existing backups. */
const cost = { N: 2 ** 17, r: 8, p: 1, maxmem: 256 * 1024 * 1024 }

/** Derives the passphrase's key. Omit `salt` for a new backup. */
export type Passphrase = (salt?: string) => Effect.Effect<PassphraseKey, CommandError>

const read = Effect.fnUntraced(function*(file: string) {
  const text = yield* SecretInput.fromStream(() => createReadStream(file), `the passphrase file ${file}`)
  const passphrase = text.trim().normalize("NFKC")
  if (passphrase.length >= minLength) return passphrase
  return yield* new CommandError({
    reason: "bad-value",
    message: `the passphrase in ${file} must be at least ${minLength} characters long`
  })
})

/** Reads `file` on first use and only once, because it may be a pipe. `server` is the node that will receive a key. */
export const open = Effect.fnUntraced(function*(file: string | undefined, server?: URL) {
  if (file === undefined) return undefined
  const warn = server === undefined
    ? Effect.void
    : PlainHttp.warn(server, "the encryption key for the backup's secrets")
  const text = yield* Effect.cached(Effect.provideService(Effect.andThen(warn, read(file)), Session, yield* Session))
  const keys = new Map<string, string>()
  const passphrase: Passphrase = (salt = randomBytes(16).toString("hex")) =>
    Effect.map(text, (text) => {
      const key = keys.get(salt) ?? scryptSync(text, Buffer.from(salt, "hex"), 32, cost).toString("hex")
      keys.set(salt, key)
      return { salt, key }
    })
  return passphrase
})

/** Tells the user what a restore of these secrets will require. */
export const describe = (secrets: ReadonlyArray<Saved>): string => {
  const keys = [...new Set(secrets.map(({ key }) => key))].join(" and ")
  const hasPassphrase = secrets.every(({ passphrase }) => passphrase !== undefined)
  const alternative = hasPassphrase ? " or the passphrase" : ""
  return `restoring the secrets in this backup requires the cluster key ${keys}${alternative}`
}

const suggestSkipping = (error: CommandError): CommandError =>
  error.answer?.["reason"] === "backup-locked" || error.answer?.["reason"] === "no-ring"
    ? new CommandError({
      message: error.message,
      answer: error.answer,
      remedy: "To restore everything else, pass --skip-secrets."
    })
    : error

export const restore = Effect.fnUntraced(function*(saved: Saved, { dryRun, passphrase, send }: {
  readonly dryRun: boolean
  readonly passphrase: Passphrase | undefined
  readonly send: (request: Restore) => AdminClient.Result<"POST /system/restore/secrets">
}) {
  const key = passphrase && saved.passphrase && { passphrase: yield* passphrase(saved.passphrase.salt) }
  const { read } = yield* Effect.mapError(send({ saved, ...key, ...dryRun && { dryRun } }), suggestSkipping)
  return yield* read(Restored, "the restore")
})
