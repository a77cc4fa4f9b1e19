/** The formats that the admin API and backups use for secrets. PURE. */
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import * as Kind from "../catalog/Kind.ts"

/** A version that has not started on a node since one of its secrets changed. */
const Outdated = Schema.Struct({
  function: Schema.String,
  version: Schema.String,
  node: Schema.String,
  /** The instances that still serve calls with the previous value. Zero if they have already stopped. */
  instances: Schema.Finite,
  /** How long a successor may take to start. */
  startupMs: Schema.Finite
})
export type Outdated = typeof Outdated.Type

export const Rotation = Schema.Struct({
  /** Whether every function that was warm has started with the current value. It also covers functions that the token cannot see. */
  isFinished: Schema.Boolean,
  outdated: Schema.Array(Outdated),
  /** The nodes that did not respond, or have not received the current value. */
  unconfirmed: Schema.Array(Schema.String),
  /** The functions that run with the current value, or just did. Absent from listings, as is `updatedAt`. */
  started: Schema.optionalKey(Schema.Array(Schema.String)),
  /** Identifies the current value. */
  updatedAt: Schema.optionalKey(Schema.Finite)
})
export type Rotation = typeof Rotation.Type

export const Listed = Schema.Struct({
  name: Schema.String,
  /** `missing`: a function uses the secret, but it is not set. `unreadable`: this node lacks the key to decrypt it. */
  status: Schema.Literals(["set", "missing", "unreadable"]),
  updatedAt: Schema.NullOr(Schema.Finite),
  usedBy: Schema.Array(Schema.String),
  /** Present only while a gradual rotation is unfinished. */
  rotation: Schema.optionalKey(Rotation)
})
export type Listed = typeof Listed.Type

export const SetSecret = Schema.Struct({
  value: Schema.String,
  /** Keeps each instance serving with the old value until its successor is ready. */
  gradual: Schema.optionalKey(Schema.Boolean)
})

export const Changed = Schema.Struct({
  name: Schema.String,
  usedBy: Schema.Array(Schema.String),
  /** The nodes that did not confirm the change in time. They apply it once they are reachable. */
  pending: Schema.Array(Schema.String),
  /** Identifies the value in a `Rotation`. Present only after a gradual write. */
  updatedAt: Schema.optionalKey(Schema.Finite)
})
export type Changed = typeof Changed.Type

const Salt = Schema.String.check(Schema.isPattern(/^[0-9a-f]{32}$/))
const Text = Schema.String.check(Schema.isMaxLength(Kind.maxLength))

/** A key that the client derived from a passphrase, and the salt that it used, both in hex. */
export const PassphraseKey = Schema.Struct({ salt: Salt, key: Schema.String.check(Schema.isPattern(/^[0-9a-f]{64}$/)) })
export type PassphraseKey = typeof PassphraseKey.Type

/** A secret or private key in a backup. */
export const Saved = Schema.Struct({
  kind: Kind.Name,
  id: Manifest.FunctionName,
  /** The name to show to users. */
  name: Schema.String.check(Schema.isMaxLength(512)),
  /** The fingerprint of the cluster key that encrypts the value in `record`. */
  key: Schema.String.check(Schema.isMaxLength(16)),
  /** The encoded catalog record. */
  record: Text,
  /** A second copy of the value, encrypted with a passphrase. */
  passphrase: Schema.optionalKey(Schema.Struct({ salt: Salt, sealed: Text }))
})
export type Saved = typeof Saved.Type

export const Restore = Schema.Struct({
  saved: Saved,
  passphrase: Schema.optionalKey(PassphraseKey),
  dryRun: Schema.optionalKey(Schema.Boolean)
})
export type Restore = typeof Restore.Type

/** `kept` means that the cluster already has a value, so the restore left it unchanged. */
export const Restored = Schema.Struct({
  kind: Schema.String,
  name: Schema.String,
  outcome: Schema.Literals(["restored", "kept"])
})
export type Restored = typeof Restored.Type
