/** Cryptographic operations on cluster keys for client commands. Loaded only when a command uses a key. */
import * as Effect from "effect/Effect"
import * as NodeCipher from "../../library/member/NodeCipher.ts"
import { Cipher } from "../../library/membership/Cipher.ts"
import * as ClusterKey from "../../library/membership/ClusterKey.ts"
import * as KeyOption from "../input/KeyOption.ts"

type Env = Readonly<Record<string, string | undefined>>

/** Derives the admin token from the primary key, if one was given. */
export const tokenOf = Effect.fn("KeyToken.tokenOf")(function*(flags: KeyOption.Flags, env: Env) {
  const [first] = yield* KeyOption.read(flags, env)
  if (first === undefined) return undefined
  return ClusterKey.token(yield* Cipher, first)
}, Effect.provide(NodeCipher.layer))

export const fingerprint = (secret: ClusterKey.Secret): Effect.Effect<string> =>
  Effect.map(Cipher, (cipher) => ClusterKey.fingerprint(cipher, secret)).pipe(Effect.provide(NodeCipher.layer))

export const generate = (bytes: number): Effect.Effect<string> =>
  Effect.map(Cipher, (cipher) => Buffer.from(cipher.random(bytes)).toString("base64")).pipe(
    Effect.provide(NodeCipher.layer)
  )

/** Builds the request body that installs a key. The new key is encrypted with the current cluster key, if the user
 * supplied one. */
export const installBody = Effect.fn("KeyToken.installBody")(function*(
  secret: ClusterKey.Secret,
  flags: KeyOption.Flags,
  env: Env
) {
  const cipher = yield* Cipher
  const [holder] = yield* KeyOption.read(flags, env)
  return holder === undefined
    ? { key: ClusterKey.format(secret) }
    : { key: ClusterKey.wrap(cipher, holder, secret), wrappedWith: ClusterKey.fingerprint(cipher, holder) }
}, Effect.provide(NodeCipher.layer))
