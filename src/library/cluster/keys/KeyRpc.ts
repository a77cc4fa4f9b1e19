/** RPCs for managing a peer's keyring. The schemas must stay compatible across releases.
 *
 * These calls succeed only on a node that has a keyring. Such a node encrypts its connections, so any caller must
 * already hold a cluster key. */
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import * as ClusterKey from "../../membership/ClusterKey.ts"
import { KeyInfo, Keyring, KeyringError } from "../../membership/Keyring.ts"

export class KeyRpc extends RpcGroup.make(
  Rpc.make("KeyList", { success: Schema.Array(KeyInfo), error: KeyringError }),
  /** `key` is base64-encoded. */
  Rpc.make("KeyInstall", { payload: { key: Schema.String }, success: KeyInfo, error: KeyringError }),
  Rpc.make("KeyUse", { payload: { id: Schema.String }, error: KeyringError }),
  Rpc.make("KeyRemove", { payload: { id: Schema.String }, error: KeyringError })
) {}

export const noRing = new KeyringError({ reason: "no-ring", id: "" })

/** Returns this node's keyring, or fails with `no-ring`. */
const ownRing: Effect.Effect<Keyring["Service"], KeyringError> = Effect.flatMap(
  Effect.serviceOption(Keyring),
  (ring) => Effect.mapError(Effect.fromOption(ring), () => noRing)
)

/** Parses and installs a key. */
export const installText = (ring: Keyring["Service"], text: string): Effect.Effect<KeyInfo, KeyringError> => {
  const secret = ClusterKey.parse(text)
  return Result.isFailure(secret)
    ? Effect.fail(new KeyringError({ reason: "bad-key", id: "" }))
    : ring.install(secret.success)
}

/** The RPC handlers, backed by the `Keyring` in the context if there is one. */
export const layer: Layer.Layer<Rpc.ToHandler<RpcGroup.Rpcs<typeof KeyRpc>>> = KeyRpc.toLayer(
  Effect.gen(function*() {
    const context = yield* Effect.context<never>()
    const withRing = <A>(use: (ring: Keyring["Service"]) => Effect.Effect<A, KeyringError>) =>
      Effect.provideContext(Effect.flatMap(ownRing, use), context)
    return KeyRpc.of({
      KeyList: () => withRing(({ list }) => list),
      KeyInstall: ({ key }) => withRing((ring) => installText(ring, key)),
      KeyUse: ({ id }) => withRing(({ use }) => use(id)),
      KeyRemove: ({ id }) => withRing(({ remove }) => remove(id))
    })
  })
)
