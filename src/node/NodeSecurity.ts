/** Opens a node's keyring and secures its connections. Without a key, a node may only listen on loopback. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Queue from "effect/Queue"
import * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"
import * as NodeKeyring from "../library/cluster/keys/NodeKeyring.ts"
import type { Store, StoreError } from "../library/cluster/Store.ts"
import * as NodeCipher from "../library/member/NodeCipher.ts"
import { monotonicMillis } from "../library/membership/Alarm.ts"
import * as Keyring from "../library/membership/Keyring.ts"
import { LogThrottle } from "../library/membership/LogThrottle.ts"
import { isLoopback } from "../library/membership/Loopback.ts"
import { formatAddress } from "../library/membership/Transport.ts"
import * as PeerServer from "../library/peers/PeerServer.ts"
import type { Address } from "../library/swim/Member.ts"
import * as SystemError from "../os/SystemError.ts"
import * as Tcp from "../os/Tcp.ts"
import * as DevelopmentKey from "../platform/config/DevelopmentKey.ts"
import * as LocalToken from "../platform/config/LocalToken.ts"
import type { NodeConfig } from "../platform/config/NodeConfig.ts"
import type * as NodeTrust from "./NodeTrust.ts"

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

export interface Security {
  readonly keyring: Keyring.Keyring["Service"] | undefined
  /** The keyring that encrypts secrets under `shoal dev`, which runs without a cluster key. */
  readonly developmentKeyring?: Keyring.Keyring["Service"] | undefined
  readonly tcp: Tcp.Tcp
  readonly handshakes?: NodeTrust.Handshakes | undefined
  /** Counts a rejected connection, and logs a warning at most once a minute for each peer. */
  readonly onRefused: (refused: Tcp.Refused) => void
}

const unencrypted: Security = { keyring: undefined, tcp: Tcp.plain, onRefused: () => {} }

export const requireLoopback = (addresses: ReadonlyArray<Address>): Effect.Effect<void, KeyNeeded> => {
  const exposed = addresses.find(({ host }) => !isLoopback(host))
  return exposed === undefined ? Effect.void : Effect.fail(new KeyNeeded({ address: formatAddress(exposed) }))
}

/** Reads or creates the local admin token in `directory` if the node requires authentication. Logs a warning if the
 * node has a cluster key but authentication is optional. */
export const localToken = Effect.fnUntraced(function*(
  { adminAuth = "optional" }: Pick<NodeConfig, "adminAuth">,
  { directory, hasKey }: { readonly directory: string; readonly hasKey: boolean }
): Effect.fn.Return<LocalToken.LocalToken | undefined, TokenFileError> {
  if (adminAuth === "optional") {
    if (hasKey) {
      yield* Effect.logWarning(
        "the admin API does not require a token on loopback addresses, so a local proxy could expose it to other machines; set --admin-auth required"
      )
    }
    return undefined
  }
  const file = LocalToken.fileIn(directory)
  yield* Effect.annotateLogs(Effect.logInfo("the admin API requires a token"), { file })
  return yield* Effect.tryPromise({
    try: () => LocalToken.open(directory),
    catch: (cause) => new TokenFileError({ file, detail: SystemError.explainFile(cause, file) })
  })
})

const proofPrefix = "removed-"

const proofKey = (id: string, proof: string): Tcp.Key => ({
  id: proofPrefix + id,
  psk: Redacted.make(Buffer.from(proof, "base64"))
})

/** Uses the proof as a pre-shared key, so the handshake succeeds only if the server knows it too. */
const confirmRemoval: NodeTrust.Handshakes["confirm"] = ({ address, key }, proof) =>
  Effect.callback<boolean>((resume) => {
    const ring = { primary: () => proofKey(key, proof), get: () => undefined, onRemoved: () => {} }
    const socket = Tcp.secured({ ring, onRefused: () => {} }).connect(address, () => finish(true))
    const finish = (isConfirmed: boolean): void => {
      socket.destroy()
      resume(Effect.succeed(isConfirmed))
    }
    socket.on("error", () => finish(false))
    return Effect.sync(() => socket.destroy())
  }).pipe(Effect.timeoutOrElse({ duration: "3 seconds", orElse: () => Effect.succeed(false) }))

const makeHandshakes = Effect.map(Queue.sliding<NodeTrust.Refusal>(16), (refusals) => {
  let findProof: ((key: string) => string | undefined) | undefined
  const handshakes: NodeTrust.Handshakes = { refusals, confirm: confirmRemoval, serve: (find) => findProof = find }
  return {
    handshakes,
    onKeyRefused: (address: Address, key: string) => void Queue.offerUnsafe(refusals, { address, key }),
    handshakeOnly: (identity: string) => {
      const id = identity.slice(proofPrefix.length)
      const proof = identity.startsWith(proofPrefix) ? findProof?.(id) : undefined
      return proof === undefined ? undefined : proofKey(id, proof)
    }
  }
})

export const make = Effect.fnUntraced(function*(config: NodeConfig, homeDir: string = config.dataDir): Effect.fn.Return<
  Security,
  KeyNeeded | NodeKeyring.KeyringDamaged | Keyring.KeyringError | StoreError,
  Store
> {
  const keyring = yield* Effect.provide(NodeKeyring.make(config.keys ?? []), NodeCipher.layer)
  if (keyring === undefined) {
    yield* requireLoopback([config.bind, config.http, config.rpc, config.data])
    const key = DevelopmentKey.read(homeDir)
    if (key === undefined) return unencrypted
    const inMemory = Keyring.make({ given: [key], saved: undefined, save: () => Effect.void })
    return { ...unencrypted, developmentKeyring: (yield* Effect.provide(inMemory, NodeCipher.layer))?.keyring }
  }
  yield* Effect.annotateLogs(Effect.logInfo("encrypting traffic between nodes with a cluster key"), {
    key: keyring.ring.primary().id,
    keys: keyring.ring.keys().length
  })
  const runFork = Effect.runForkWith(yield* Effect.context<never>())
  const clock = yield* Clock.Clock
  const throttle = new LogThrottle()
  const onRefused = ({ reason, remote }: Tcp.Refused) => {
    runFork(Metric.update(Metric.withAttributes(PeerServer.rejected, { reason: `tls ${reason}` }), 1))
    if (!throttle.due(remote, monotonicMillis(clock))) return
    const warning = reason === "handshake-timeout"
      ? Effect.logWarning("closed a connection whose TLS handshake timed out")
      : Effect.logWarning("rejected a connection that did not use a valid cluster key")
    runFork(Effect.annotateLogs(warning, { reason, from: remote }))
  }
  const onAccepted = (key: string) =>
    runFork(
      keyring.use(key).pipe(
        Effect.andThen(Effect.logInfo("switched to the cluster's active key")),
        Effect.catch(({ message }) => Effect.logWarning("cannot switch to the cluster's key", message)),
        Effect.annotateLogs({ key })
      )
    )
  const others = { keys: () => keyring.ring.keys(), onAccepted }
  const { handshakes, ...hooks } = yield* makeHandshakes
  return { keyring, tcp: Tcp.secured({ ring: keyring.ring, onRefused, others, ...hooks }), handshakes, onRefused }
})
