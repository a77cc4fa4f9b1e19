/** Opens a member's keyring and secures its connections with TLS. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Queue from "effect/Queue"
import * as Redacted from "effect/Redacted"
import * as Tcp from "../../os/net/Tcp.ts"
import { LogThrottle } from "../actor/LogThrottle.ts"
import { monotonicMillis } from "../actor/MonotonicClock.ts"
import * as PeerTimeout from "../actor/PeerTimeout.ts"
import * as NodeKeyring from "../cluster/keys/NodeKeyring.ts"
import type { Store, StoreError } from "../cluster/Store.ts"
import type * as ClusterKey from "../membership/ClusterKey.ts"
import type * as Keyring from "../membership/Keyring.ts"
import * as PeerServer from "../peers/PeerServer.ts"
import type { Address } from "../swim/Member.ts"
import * as NodeCipher from "./NodeCipher.ts"

/** An outgoing connection that was refused because of its key. */
export interface Refusal {
  readonly address: Address
  /** The key's fingerprint. */
  readonly key: string
}

/** The transport's part in detecting a rejected key. */
export interface Handshakes {
  readonly refusals: Queue.Dequeue<Refusal>
  /** Whether the server that refused the key knows `proof`. */
  readonly confirm: (refusal: Refusal, proof: string) => Effect.Effect<boolean>
  /** Sets how this node finds the proof for a removed key. */
  readonly serve: (findProof: (key: string) => string | undefined) => void
}

export interface Security {
  readonly keyring: Keyring.Keyring["Service"] | undefined
  readonly tcp: Tcp.Tcp
  readonly handshakes?: Handshakes | undefined
  /** Counts a rejected connection, and logs a warning at most once a minute for each peer. */
  readonly onRefused: (refused: Tcp.Refused) => void
}

const unencrypted: Security = { keyring: undefined, tcp: Tcp.plain, onRefused: () => {} }

const proofPrefix = "removed-"

const proofKey = (id: string, proof: string): Tcp.Key => ({
  id: proofPrefix + id,
  psk: Redacted.make(Buffer.from(proof, "base64"))
})

/** Uses the proof as a pre-shared key, so the handshake succeeds only if the server knows it too. */
const confirmRemoval: Handshakes["confirm"] = ({ address, key }, proof) =>
  Effect.callback<boolean>((resume) => {
    const ring = { primary: () => proofKey(key, proof), get: () => undefined, onRemoved: () => {} }
    const socket = Tcp.secured({ ring, onRefused: () => {} }).connect(address, () => finish(true))
    const finish = (isConfirmed: boolean): void => {
      socket.destroy()
      resume(Effect.succeed(isConfirmed))
    }
    socket.on("error", () => finish(false))
    return Effect.sync(() => socket.destroy())
  }).pipe(Effect.raceFirst(Effect.as(PeerTimeout.sleep("3 seconds"), false)))

const makeHandshakes = Effect.map(Queue.sliding<Refusal>(16), (refusals) => {
  let findProof: ((key: string) => string | undefined) | undefined
  const handshakes: Handshakes = { refusals, confirm: confirmRemoval, serve: (find) => findProof = find }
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

/** Without keys in `given` or the store, traffic is not encrypted. */
export const make = Effect.fnUntraced(function*(given: ReadonlyArray<ClusterKey.Secret>): Effect.fn.Return<
  Security,
  NodeKeyring.KeyringDamaged | Keyring.KeyringError | StoreError,
  Store
> {
  const keyring = yield* Effect.provide(NodeKeyring.make(given), NodeCipher.layer)
  if (keyring === undefined) return unencrypted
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
