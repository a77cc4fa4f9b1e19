/** This node's cluster keys. The primary key encrypts, and any key can decrypt.
 *
 * Changes are saved before they take effect. To rotate without downtime, install the new key on every node, make it
 * primary on every node, then remove the old one. Invariants: M5 (at most `maxKeys` keys). */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Semaphore from "effect/Semaphore"
import { Cipher } from "./Cipher.ts"
import * as ClusterKey from "./ClusterKey.ts"

export const maxKeys = 8
/** How many removed keys to remember by fingerprint, so that a stale configuration cannot reinstall them. */
const maxRemoved = 64

const messages = {
  "bad-key": "not a cluster key: it must be 16, 24 or 32 random bytes in base64",
  "unknown-key": "the keyring does not contain this key",
  "in-use": "this key is still in use for encryption; switch to another key first",
  full: `the keyring is full (${maxKeys} keys); remove a key first`,
  "no-ring": "this node has no cluster key",
  "not-saved": "could not save the keyring to the data directory; check the disk"
} as const

/** A keyring operation failed and changed nothing. Only `not-saved` is worth retrying, once the disk problem is
 * fixed. */
export class KeyringError extends Schema.TaggedError<KeyringError>()("KeyringError", {
  reason: Schema.Literals(["bad-key", "unknown-key", "in-use", "full", "no-ring", "not-saved"]),
  /** The key's fingerprint, or "" if there is none. */
  id: Schema.String
}) {
  override get message(): string {
    return this.id === "" ? messages[this.reason] : `${messages[this.reason]} (${this.id})`
  }
}

/** Key details that are safe to display. */
export const KeyInfo = Schema.Struct({ id: Schema.String, bits: Schema.Int, primary: Schema.Boolean })
export type KeyInfo = typeof KeyInfo.Type

/** The on-disk format. It contains the secret keys in base64. */
export const Saved = Schema.Struct({
  version: Schema.Literal(1),
  primary: Schema.String,
  keys: Schema.Array(Schema.String),
  removed: Schema.Array(Schema.String)
})
export type Saved = typeof Saved.Type

/** A live view of the keyring, read for every packet and handshake. */
export interface Ring {
  readonly primary: () => ClusterKey.ClusterKey
  readonly keys: () => ReadonlyArray<ClusterKey.ClusterKey>
  readonly get: (id: string) => ClusterKey.ClusterKey | undefined
  /** Calls `listener` with the fingerprint of each removed key. Returns an unsubscribe function. */
  readonly onRemoved: (listener: (id: string) => void) => () => void
  /** Calls `listener` after each change. Returns an unsubscribe function. */
  readonly onChanged: (listener: () => void) => () => void
}

export class Keyring extends Context.Service<Keyring, {
  readonly ring: Ring
  readonly cipher: Cipher["Service"]
  readonly list: Effect.Effect<ReadonlyArray<KeyInfo>>
  /** Adds a key for decryption. Does nothing if the key is already installed. */
  readonly install: (secret: ClusterKey.Secret) => Effect.Effect<KeyInfo, KeyringError>
  /** Makes an installed key the primary key. */
  readonly use: (id: string) => Effect.Effect<void, KeyringError>
  /** Removes a key and closes the connections that use it. */
  readonly remove: (id: string) => Effect.Effect<void, KeyringError>
}>()("shoal/membership/Keyring") {}

interface State {
  readonly keys: ReadonlyArray<ClusterKey.ClusterKey>
  readonly primary: ClusterKey.ClusterKey
  readonly removed: ReadonlyArray<string>
}

const toSaved = (state: State): Saved => ({
  version: 1,
  primary: state.primary.id,
  keys: state.keys.map(({ secret }) => ClusterKey.format(secret)),
  removed: state.removed
})

/** The result of loading a configured key at startup. */
export interface ConfiguredKey {
  readonly id: string
  /** `removed` means that the key was removed earlier, and `full` that the keyring has no room for it. In both cases,
   * the key is ignored. */
  readonly outcome: "known" | "installed" | "removed" | "full"
}

export interface Options {
  /** The configured keys. The first key becomes the primary key unless there is a saved keyring. */
  readonly given: ReadonlyArray<ClusterKey.Secret>
  readonly saved: Saved | undefined
  /** Persists the keyring. If the write fails, this function must log the cause and fail with `not-saved`. */
  readonly save: (saved: Saved) => Effect.Effect<void, KeyringError>
}

/** Builds a keyring from the saved keys, then adds the configured ones. Returns undefined if there are no keys. */
export const make = Effect.fnUntraced(function*(options: Options): Effect.fn.Return<
  { readonly keyring: Keyring["Service"]; readonly given: ReadonlyArray<ConfiguredKey> } | undefined,
  KeyringError,
  Cipher
> {
  const cipher = yield* Cipher
  const { given, state } = yield* restore(cipher, options)
  if (state === undefined) return undefined
  const ring = new MutableRing(state)
  const lock = yield* Semaphore.make(1)
  const write = (next: State): Effect.Effect<void, KeyringError> =>
    Effect.andThen(options.save(toSaved(next)), Effect.sync(() => ring.setState(next)))
  if (options.saved === undefined || given.some(({ outcome }) => outcome === "installed")) yield* write(state)
  const info = (key: ClusterKey.ClusterKey): KeyInfo => ({
    id: key.id,
    bits: key.bits,
    primary: ring.primary().id === key.id
  })
  const change = <A>(step: Effect.Effect<A, KeyringError>) => Semaphore.withPermit(lock, Effect.uninterruptible(step))
  const keyring = Keyring.of({
    ring,
    cipher,
    list: Effect.sync(() => ring.keys().map(info)),
    install: (secret) =>
      change(Effect.gen(function*() {
        const key = ClusterKey.derive(cipher, secret)
        if (ring.get(key.id) !== undefined) return info(key)
        const { keys, removed } = ring.state
        if (keys.length >= maxKeys) return yield* new KeyringError({ reason: "full", id: key.id })
        yield* write({ ...ring.state, keys: [...keys, key], removed: removed.filter((id) => id !== key.id) })
        return info(key)
      })),
    use: (id) =>
      change(Effect.gen(function*() {
        const primary = ring.get(id)
        if (primary === undefined) return yield* new KeyringError({ reason: "unknown-key", id: safeFingerprint(id) })
        if (primary !== ring.primary()) yield* write({ ...ring.state, primary })
      })),
    remove: (id) =>
      change(Effect.gen(function*() {
        if (ring.get(id) === undefined) {
          return yield* new KeyringError({ reason: "unknown-key", id: safeFingerprint(id) })
        }
        if (ring.primary().id === id) return yield* new KeyringError({ reason: "in-use", id })
        const { keys, primary, removed } = ring.state
        yield* write({
          primary,
          keys: keys.filter((key) => key.id !== id),
          removed: [...removed.filter((other) => other !== id), id].slice(-maxRemoved)
        })
      }))
  })
  return { keyring, given }
})

/** Hides input that is not a fingerprint, in case the user pasted a secret key by mistake. */
const safeFingerprint = (id: string): string => /^[0-9a-f]{1,16}$/.test(id) ? id : ""

const restore = Effect.fnUntraced(function*(cipher: Cipher["Service"], { given, saved }: Options) {
  const keys: Array<ClusterKey.ClusterKey> = []
  for (const text of saved?.keys ?? []) {
    const secret = ClusterKey.parse(text)
    if (Result.isFailure(secret)) return yield* new KeyringError({ reason: "bad-key", id: "" })
    keys.push(ClusterKey.derive(cipher, secret.success))
  }
  const removed = saved?.removed ?? []
  const outcomes: Array<ConfiguredKey> = []
  for (const secret of given) {
    const key = ClusterKey.derive(cipher, secret)
    const outcome = keys.some(({ id }) => id === key.id)
      ? "known"
      : removed.includes(key.id)
      ? "removed"
      : keys.length >= maxKeys
      ? "full"
      : "installed"
    if (outcome === "installed") keys.push(key)
    outcomes.push({ id: key.id, outcome })
  }
  const primary = keys.find(({ id }) => id === saved?.primary) ?? keys[0]
  const state: State | undefined = primary === undefined ? undefined : { keys, primary, removed }
  return { state, given: outcomes }
})

class MutableRing implements Ring {
  state: State
  private readonly listeners = new Set<(id: string) => void>()
  private readonly changeListeners = new Set<() => void>()

  constructor(state: State) {
    this.state = state
  }

  primary(): ClusterKey.ClusterKey {
    return this.state.primary
  }

  keys(): ReadonlyArray<ClusterKey.ClusterKey> {
    return this.state.keys
  }

  get(id: string): ClusterKey.ClusterKey | undefined {
    return this.state.keys.find((key) => key.id === id)
  }

  onRemoved(listener: (id: string) => void): () => void {
    this.listeners.add(listener)
    return () => this.listeners.delete(listener)
  }

  onChanged(listener: () => void): () => void {
    this.changeListeners.add(listener)
    return () => this.changeListeners.delete(listener)
  }

  setState(next: State): void {
    const gone = this.state.keys.filter((key) => !next.keys.includes(key))
    this.state = next
    for (const { id } of gone) for (const listener of this.listeners) listener(id)
    for (const follower of this.changeListeners) follower()
  }
}
