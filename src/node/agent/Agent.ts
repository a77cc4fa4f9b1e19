/** Runs `shoal agent`: a cluster member with no control plane and no functions. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import process from "node:process"
import * as Background from "../../library/actor/Background.ts"
import * as KeyQuery from "../../library/cluster/keys/KeyQuery.ts"
import * as NodeKeyring from "../../library/cluster/keys/NodeKeyring.ts"
import * as Store from "../../library/cluster/Store.ts"
import { alwaysCurrent, Trust } from "../../library/cluster/Trust.ts"
import * as QueryChannel from "../../library/events/QueryChannel.ts"
import type * as Handler from "../../library/hooks/Handler.ts"
import * as Handlers from "../../library/hooks/Handlers.ts"
import * as MembersFile from "../../library/hooks/MembersFile.ts"
import * as Starter from "../../library/hooks/Starter.ts"
import * as SocketTransport from "../../library/member/SocketTransport.ts"
import type { Change } from "../../library/membership/Changes.ts"
import { Keyring } from "../../library/membership/Keyring.ts"
import * as Membership from "../../library/membership/Membership.ts"
import { formatAddress, Transport } from "../../library/membership/Transport.ts"
import * as ServiceManager from "../../os/process/ServiceManager.ts"
import * as IdleHeap from "../../os/v8/IdleHeap.ts"
import type { NodeConfig } from "../../platform/config/NodeConfig.ts"
import * as NodeSecurity from "../NodeSecurity.ts"
import * as NodeStore from "../storage/NodeStore.ts"
import * as SavedMembers from "../storage/SavedMembers.ts"

/** The agent could not start or had to stop. Its resources have been released, so retry once the cause is fixed. */
export class AgentError extends Schema.TaggedError<AgentError>()("AgentError", {
  reason: Schema.Literals(["configuration", "stopped"]),
  message: Schema.String
}) {}

export type AgentConfig = Omit<NodeConfig, "http" | "rpc" | "data" | "dataDir"> & {
  /** The directory that stores the keyring and member list across restarts. */
  readonly dataDir?: string | undefined
  /** The address of the admin API. By default, the API is disabled. */
  readonly http?: NodeConfig["http"] | undefined
  readonly handlers?: Handler.Settings
}

export interface Hooks {
  readonly onReady: (
    self: { readonly name: string; readonly gossip: string; readonly http?: string }
  ) => Effect.Effect<void>
  readonly onChange: (change: Change) => Effect.Effect<void>
}

const configuration: ReadonlySet<string> = new Set(["InvalidConfig", "KeyNeeded"])

const toAgentError = ({ _tag, message }: { readonly _tag: string; readonly message: string }): AgentError =>
  new AgentError({ reason: configuration.has(_tag) ? "configuration" : "stopped", message })

const loopback = { host: "127.0.0.1", port: 0 }

const startMember = Effect.fnUntraced(function*(config: AgentConfig) {
  const store = yield* Layer.build(
    config.dataDir === undefined ? Store.layerMemory : NodeStore.layer({ dir: config.dataDir })
  )
  // An agent has no RPC or data listener, so those addresses are placeholders.
  const nodeConfig: NodeConfig = {
    ...config,
    http: config.http ?? loopback,
    rpc: loopback,
    data: loopback,
    dataDir: ""
  }
  yield* NodeKeyring.check(config.keys ?? [])
  const { keyring, tcp } = yield* Effect.provideContext(NodeSecurity.make(nodeConfig), store)
  const saved = yield* Effect.provideContext(SavedMembers.load, store)
  const layer = Membership.layer({
    name: config.name,
    bind: formatAddress(config.bind),
    advertise: config.advertise === undefined ? undefined : formatAddress(config.advertise),
    join: config.join,
    restore: saved?.bytes,
    profile: config.profile,
    datagramBudget: config.datagramBytes,
    label: config.label,
    metadata: yield* MembersFile.metadata({ release: config.release, tags: config.tags })
  })
  const transport = Context.make(Transport, SocketTransport.make(tcp))
  const built = Effect.map(Layer.build(layer), Context.get(Membership.Membership))
  const membership = yield* (keyring === undefined
    ? Effect.provideContext(built, transport)
    : Effect.provideContext(built, Context.add(transport, Keyring, keyring)))
  const queries = yield* QueryChannel.of(membership)
  if (keyring !== undefined) yield* KeyQuery.serve(queries, keyring)
  return { keyring, membership, store }
})

const loadServer = Effect.promise(() => import("./AgentServer.ts"))

/** Runs the agent until it is interrupted or asked to leave, then leaves the cluster. */
export const run = (config: AgentConfig, hooks: Hooks): Effect.Effect<void, AgentError> =>
  Effect.scoped(Effect.gen(function*(): Effect.fn.Return<void, AgentError, Scope.Scope> {
    const manager = yield* ServiceManager.make(process.env, process.pid)
    // Loading the server blocks the thread, which could make us miss a probe. Load it before joining the cluster.
    const server = config.http && { http: config.http, start: (yield* loadServer).start }
    const { keyring, membership, store } = yield* Effect.mapError(startMember(config), toAgentError)
    const leaveRequested = yield* Latch.make()
    const leave = Effect.asVoid(leaveRequested.open)
    const http = server && (yield* server.start({ ...config, http: server.http, keyring, membership, leave }).pipe(
      Effect.mapBoth({ onSuccess: formatAddress, onFailure: toAgentError }),
      Effect.tapError(() => membership.leave)
    ))
    const starter = Starter.make(http === undefined ? {} : { SHOAL_SERVER: `http://${http}` })
    if (config.handlers !== undefined) yield* Handlers.start(membership, config.handlers, starter)
    const saved = Context.add(store, Trust, alwaysCurrent)
    yield* Effect.addFinalizer(() => {
      manager?.say("STOPPING=1")
      return Effect.andThen(Effect.provideContext(SavedMembers.save(membership), saved), membership.leave)
    })
    yield* Background.fork(
      "member list saving",
      Effect.provideContext(SavedMembers.savePeriodically(membership), saved)
    )
    const { membersFile } = config
    if (membersFile !== undefined) {
      yield* Effect.mapError(MembersFile.write(membership, membersFile), toAgentError)
      yield* Background.fork("members file", MembersFile.keep(membership, membersFile))
    }
    const { address, id } = yield* membership.self
    const gossip = formatAddress(address)
    yield* hooks.onReady({ name: id, gossip, ...(http === undefined ? {} : { http }) })
    IdleHeap.shrink()
    if (manager !== undefined) {
      const status = `${id} is listening for gossip on ${gossip}`
      yield* Background.fork(
        "service manager reports",
        ServiceManager.report(manager, { isAlive: Effect.succeed(true), status })
      )
    }
    yield* Background.fork("member events", Stream.runForEach(membership.changes, hooks.onChange))
    return yield* Effect.raceFirst(leaveRequested.await, Effect.mapError(membership.conflict, toAgentError))
  }))
