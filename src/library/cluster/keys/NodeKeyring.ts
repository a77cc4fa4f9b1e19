/** Persists a node's keyring in a file that only the owner can read. Changes are saved before they take effect.
 *
 * A corrupt file prevents startup. If the node started without its saved keys, it could silently drop out of the
 * cluster. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { Cipher } from "../../membership/Cipher.ts"
import * as ClusterKey from "../../membership/ClusterKey.ts"
import * as Keyring from "../../membership/Keyring.ts"
import * as Store from "../Store.ts"

export const path = "membership/keyring"

const Text = Schema.fromJsonString(Keyring.Saved)
const decode = Schema.decodeUnknownOption(Text)
const encode = Schema.encodeEffect(Text)

/** The keyring file is corrupt, so the node did not start. Restore the file, or remove it to use only the configured
 * keys. */
export class KeyringDamaged extends Schema.TaggedError<KeyringDamaged>()("KeyringDamaged", { file: Schema.String }) {
  override get message(): string {
    return `the keyring file ${this.file} is damaged: restore it, or remove it and start with --key`
  }
}

/** Warns about keys that appear to be incorrectly encoded. Such keys are still accepted, because a cluster may
 * already use them. */
export const check = Effect.fnUntraced(function*(given: ReadonlyArray<ClusterKey.Secret>): Effect.fn.Return<void> {
  for (const problem of given.map(ClusterKey.checkEncoding)) {
    if (problem === undefined) continue
    yield* Effect.annotateLogs(Effect.logWarning("the configured cluster key may be incorrectly encoded"), {
      problem
    })
  }
})

/** Loads the saved keyring and adds the configured keys. Returns undefined if there are no keys. */
export const make = Effect.fnUntraced(function*(given: ReadonlyArray<ClusterKey.Secret>): Effect.fn.Return<
  Keyring.Keyring["Service"] | undefined,
  KeyringDamaged | Store.StoreError | Keyring.KeyringError,
  Store.Store | Cipher
> {
  const store = yield* Store.Store
  const file = yield* store.read(path)
  const damaged = new KeyringDamaged({ file: store.location(path) })
  const saved = Option.isNone(file)
    ? undefined
    : yield* Effect.mapError(Effect.fromOption(read(file.value)), () => damaged)
  const made = yield* Keyring.make({ given, saved, save: (ring) => write(store, ring) }).pipe(
    Effect.catchIf(({ reason }) => reason === "bad-key", () => Effect.fail(damaged))
  )
  for (const { id, outcome } of made?.given ?? []) {
    if (outcome === "known") continue
    const line = outcome === "installed" ? Effect.logInfo(sentences[outcome]) : Effect.logWarning(sentences[outcome])
    yield* Effect.annotateLogs(line, { key: id })
  }
  return made?.keyring
})

const sentences = {
  installed: "installed a configured cluster key in the keyring",
  removed: "ignored a configured cluster key: it was previously removed from the keyring",
  full: "ignored a configured cluster key: the keyring is full"
} as const

const read = (bytes: Uint8Array): Option.Option<Keyring.Saved> =>
  Option.flatMap(Store.unseal(bytes), (text) => decode(new TextDecoder().decode(text)))

const write = (store: Store.Store["Service"], ring: Keyring.Saved): Effect.Effect<void, Keyring.KeyringError> =>
  Effect.orDie(encode(ring)).pipe(
    Effect.flatMap((text) => store.replace(path, Store.seal(new TextEncoder().encode(text)))),
    Effect.catchTag("StoreError", (error) =>
      Effect.logError("could not save the keyring").pipe(
        Effect.annotateLogs({ reason: error.reason, detail: error.detail }),
        Effect.andThen(Effect.fail(new Keyring.KeyringError({ reason: "not-saved", id: "" })))
      ))
  )
