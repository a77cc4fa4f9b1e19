/** Adds a node's rules and admin token to `MemberSecurity`. Without a key, a node may only listen on loopback. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as NodeKeyring from "../library/cluster/keys/NodeKeyring.ts"
import type { Store, StoreError } from "../library/cluster/Store.ts"
import * as MemberSecurity from "../library/member/MemberSecurity.ts"
import * as NodeCipher from "../library/member/NodeCipher.ts"
import * as Keyring from "../library/membership/Keyring.ts"
import { isLoopback } from "../library/membership/Loopback.ts"
import { formatAddress } from "../library/membership/Transport.ts"
import type { Address } from "../library/swim/Member.ts"
import * as SystemError from "../os/SystemError.ts"
import * as DevelopmentKey from "../platform/config/DevelopmentKey.ts"
import * as LocalToken from "../platform/config/LocalToken.ts"
import type { NodeConfig } from "../platform/config/NodeConfig.ts"

/** A non-loopback address was configured without a cluster key. The node did not start. Set a key or use a loopback
 * address, then retry. */
export class KeyNeeded extends Schema.TaggedError<KeyNeeded>()("KeyNeeded", { address: Schema.String }) {
  override get message(): string {
    return `${this.address} is reachable from other machines, so a cluster key is required: set one, or listen on a loopback address`
  }
}

/** The admin token file cannot be read or created. The node did not start. Retry after fixing or deleting the file. */
export class TokenFileError extends Schema.TaggedError<TokenFileError>()("TokenFileError", {
  file: Schema.String,
  detail: Schema.String
}) {
  override get message(): string {
    return `cannot use the admin token file ${this.file}: ${this.detail}; fix the file, or delete it so that the node creates a new token`
  }
}

export interface Security extends MemberSecurity.Security {
  /** The keyring that encrypts secrets under `shoal dev`, which runs without a cluster key. */
  readonly developmentKeyring?: Keyring.Keyring["Service"] | undefined
}

export const requireLoopback = (addresses: ReadonlyArray<Address>): Effect.Effect<void, KeyNeeded> => {
  const exposed = addresses.find(({ host }) => !isLoopback(host))
  return exposed === undefined ? Effect.void : Effect.fail(new KeyNeeded({ address: formatAddress(exposed) }))
}

/** Reads or creates the local admin token in `directory`, unless authentication is off. */
export const localToken = Effect.fnUntraced(function*(
  { adminAuth }: Pick<NodeConfig, "adminAuth">,
  directory: string
): Effect.fn.Return<LocalToken.LocalToken | undefined, TokenFileError> {
  if (adminAuth === "off") return undefined

  const file = LocalToken.fileIn(directory)
  yield* Effect.annotateLogs(Effect.logInfo("the admin API requires a token"), { file })
  return yield* Effect.tryPromise({
    try: () => LocalToken.open(directory),
    catch: (cause) => new TokenFileError({ file, detail: SystemError.explainFile(cause, file) })
  })
})

export const make = Effect.fnUntraced(function*(config: NodeConfig, homeDir: string = config.dataDir): Effect.fn.Return<
  Security,
  KeyNeeded | NodeKeyring.KeyringDamaged | Keyring.KeyringError | StoreError,
  Store
> {
  const security = yield* MemberSecurity.make(config.keys ?? [])
  if (security.keyring !== undefined) return security
  yield* requireLoopback([config.bind, config.http, config.rpc, config.data])
  const key = DevelopmentKey.read(homeDir)
  if (key === undefined) return security
  const inMemory = Keyring.make({ given: [key], saved: undefined, save: () => Effect.void })
  return { ...security, developmentKeyring: (yield* Effect.provide(inMemory, NodeCipher.layer))?.keyring }
})
