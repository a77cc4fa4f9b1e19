/** Runs a cluster member on Node.js sockets, adding encryption, tags and a graceful leave to `Membership.layer`.
 *
 * The member takes part in key rotation but stores nothing on disk, so update its `keys` before it restarts. Use `Node` for a member that also
 * runs functions. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import process from "node:process"
import * as Background from "../actor/Background.ts"
import * as NodeKeyring from "../cluster/keys/NodeKeyring.ts"
import * as Store from "../cluster/Store.ts"
import * as Handlers from "../hooks/Handlers.ts"
import * as MembersFile from "../hooks/MembersFile.ts"
import type * as ClusterKey from "../membership/ClusterKey.ts"
import { InvalidConfig, type Options as MembershipOptions } from "../membership/Config.ts"
import * as Discovery from "../membership/Discovery.ts"
import { Keyring } from "../membership/Keyring.ts"
import * as Membership from "../membership/Membership.ts"
import { datagramOnly, formatAddress, Transport, type TransportError } from "../membership/Transport.ts"
import * as PeerNetwork from "../peers/PeerNetwork.ts"
import type * as TagOptions from "../peers/TagOptions.ts"
import * as Endpoint from "../settings/Endpoint.ts"
import * as Environment from "../settings/Environment.ts"
import * as KeySettings from "../settings/KeySettings.ts"
import * as MemberConfig from "../settings/MemberConfig.ts"
import type { Key } from "../settings/MemberSettings.ts"
import * as MemberTable from "../settings/MemberTable.ts"
import * as Installation from "./Installation.ts"
import * as LoopbackOnly from "./LoopbackOnly.ts"
import * as MemberCore from "./MemberCore.ts"
import * as MemberSecurity from "./MemberSecurity.ts"
import * as SocketTransport from "./SocketTransport.ts"

/** The options for `layer`. Those marked "per node" may differ between members. */
export interface Options extends Omit<MembershipOptions, "bind" | "metadata"> {
  /** The `host:port` to listen on for UDP and TCP. Port 0 selects a free port. Default: "127.0.0.1:7946". */
  readonly bind?: string | undefined
  /** Up to 8 cluster keys. The first key is used for encryption, and any key can decrypt. Without a key, the member
   * listens only on loopback. */
  readonly keys?: ReadonlyArray<Key> | undefined
  /** Whether a member without a key may listen on other addresses. Anyone who can reach them can join the cluster and
   * read its state, so set it only on a private, encrypted network. Default: false. */
  readonly allowUnencrypted?: boolean | undefined
  /** Key-value pairs visible to all members; see `Tags.of` for typed tags. Tags and service names together are
   * limited to about 400 bytes. */
  readonly tags?: TagOptions.Given | undefined
  /** Your program's version, visible to all members. Default: none. */
  readonly release?: string | undefined
  /** Whether to use only UDP. If true, RPC is unavailable and seeds must be IP addresses. Must be the same on all
   * members. Default: false. */
  readonly datagramOnly?: boolean | undefined
}

/** The services that `layer` provides. */
export type Services = Membership.Membership | Transport

const defaultBind = "127.0.0.1:7946"
const keyRemedy = "set `keys` on every member, or `allowUnencrypted: true` on a network that is already encrypted"

const make = Effect.fnUntraced(function*(
  { allowUnencrypted = false, bind = defaultBind, keys = [], release, tags = {}, ...options }: Options
): Effect.fn.Return<Context.Context<Services>, InvalidConfig | TransportError, Scope.Scope> {
  const given = yield* Effect.fromResult(
    Result.mapError(KeySettings.parse(keys), (problem) => new InvalidConfig({ field: "keys", problem }))
  )
  yield* checkRuntime(given.length > 0)
  yield* Installation.warnOfFault
  const metadata = yield* Effect.fromResult(MemberCore.toMetadata(tags, release))
  const { keyring, tcp } = yield* security(given)
  const address = yield* Effect.mapError(
    Effect.fromResult(Discovery.parseAddress(bind, { anyPort: true })),
    ({ problem }) => new InvalidConfig({ field: "bind", problem })
  )
  const isRestricted = keyring === undefined && allowUnencrypted !== true
  if (isRestricted && !Endpoint.isLoopback(address.host)) {
    return yield* new InvalidConfig({ field: "bind", problem: LoopbackOnly.explain(address, keyRemedy) })
  }

  // `Roles` and `PeerRpc` open listeners of their own.
  const unrestricted = SocketTransport.make(tcp)
  const sockets = isRestricted ? LoopbackOnly.restrict(unrestricted, keyRemedy) : unrestricted
  const transport = Context.make(Transport, options.datagramOnly === true ? datagramOnly(sockets) : sockets)
  const around = keyring === undefined ? transport : Context.add(transport, Keyring, keyring)
  const member = yield* Effect.provideContext(Layer.build(MemberCore.layer({ ...options, bind, metadata })), around)
  return Context.add(Context.merge(transport, member), PeerNetwork.BindHost, address.host)
})

/** Rejects cluster keys on Bun and Deno, which do not support them. Without this check, the member would never join,
 * and its peers would misleadingly report that it has the wrong key. */
const checkRuntime = (hasKeys: boolean): Effect.Effect<void, InvalidConfig> => {
  const runtime = ["Bun", "Deno"].find((name) => name.toLowerCase() in process.versions)
  if (runtime !== undefined && hasKeys) {
    const problem =
      `cluster keys need TLS 1.3 with pre-shared keys, which ${runtime} does not support; run this program on Node.js`
    return Effect.fail(new InvalidConfig({ field: "keys", problem }))
  }
  return runtime === "Deno"
    ? Effect.logWarning("a member on Deno cannot act as a seed or serve calls; run this program on Node.js")
    : Effect.void
}

const security = Effect.fnUntraced(function*(keys: ReadonlyArray<ClusterKey.Secret>) {
  const store = yield* Layer.build(Store.layerMemory)
  const made = Effect.andThen(NodeKeyring.check(keys), MemberSecurity.make(keys))
  return yield* Effect.mapError(
    Effect.provideContext(made, store),
    ({ message }) => new InvalidConfig({ field: "keys", problem: message })
  )
})

/** Runs a member. Building the layer opens its sockets and joins the cluster, and closing it leaves gracefully.
 * Fails with `InvalidConfig` for an invalid option, or `TransportError` if the address cannot be bound. To run
 * several members in one process, use `Layer.fresh` or a separate scope for each.
 *
 * @example NodeMember.layer({ name: "b", bind: "127.0.0.1:0", join: ["127.0.0.1:7946"] }) */
export const layer = (options: Options): Layer.Layer<Services, InvalidConfig | TransportError> =>
  Layer.effectContext(make(options))

const settings = { rows: MemberTable.rows, otherVariables: ["SHOAL_RPC"], resolve: MemberConfig.resolve }

/** Like `layer`, but reads the same environment variables as `shoal agent`, such as SHOAL_NAME, SHOAL_BIND,
 * SHOAL_JOIN, SHOAL_KEY and SHOAL_TAG. SHOAL_RPC sets the default address of the listener that `Roles` and `PeerRpc` open.
 * Variables that only a node uses, such as SHOAL_DATA_DIR, are ignored. Values from the program's `ConfigProvider` take
 * precedence. */
export const layerFromEnv: Layer.Layer<Services, InvalidConfig | TransportError> = Layer.effectContext(
  Environment.use(
    settings,
    Effect.fnUntraced(function*({ advertise, bind, datagramBytes, handlers, membersFile, ...config }) {
      const { join, keys, label, name, profile, release, tags } = config
      const context = yield* make({
        name,
        bind: formatAddress(bind),
        advertise: advertise === undefined ? undefined : formatAddress(advertise),
        join,
        keys,
        label,
        profile,
        release,
        tags,
        datagramBudget: datagramBytes,
        minorityTimeout: config.minorityTimeoutMs
      })
      const member = Context.get(context, Membership.Membership)
      if (handlers !== undefined) yield* Handlers.start(member, handlers)
      if (membersFile !== undefined) {
        yield* MembersFile.write(member, membersFile)
        yield* Background.fork("members file", MembersFile.keep(member, membersFile))
      }
      if (Result.isFailure(config.rpc)) yield* PeerNetwork.warnOfIgnoredBind(config.rpc.failure)
      return Context.add(context, PeerNetwork.PreferredBind, Result.getOrUndefined(config.rpc))
    })
  ).pipe(
    Effect.catchTag(
      ["SettingsError", "MembersFileError"],
      ({ message }) => Effect.fail(new InvalidConfig({ field: "environment", problem: message }))
    )
  )
)
