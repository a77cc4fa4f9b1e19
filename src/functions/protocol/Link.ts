/** The messages between a node's gateway and its control plane (`LinkServer`). PURE.
 *
 * Messages cross threads, so they are plain, immutable data that `structuredClone` accepts. They never carry
 * secrets. Each request has a unique `id` and receives at most one response with that `id`.
 *
 * Invariants: M5 (a port buffers at most `maxHeld` messages until its receiver is set). */
import type * as Manifest from "../Manifest.ts"
import type { CallHistogram } from "./CallHistogram.ts"
import type * as Executor from "./Executor.ts"
import type { Grant } from "./Grant.ts"
import type * as JobLink from "./JobLink.ts"
import type * as TaskLink from "./TaskLink.ts"

export type Version = Manifest.Manifest

/** Identifies a node that has a warm instance of a version. */
export interface NodeRef {
  readonly id: string
  readonly bootId: number
}

/** A cluster member. `data` is the `host:port` of its data listener, if known, and `release` is its Shoal version. */
export interface Member {
  readonly id: string
  readonly bootId: number
  readonly status: "alive" | "suspect" | "dead" | "left"
  readonly data: string | undefined
  readonly release?: string | undefined
  /** The feature level that the member announces. */
  readonly level?: number | undefined
  /** When the member started, by its own clock. */
  readonly startedAt?: number | undefined
}

/** A rollout's traffic split. It applies only to calls that specify no version. */
export interface Split {
  /** The baseline version. The split is ignored unless this version is live. */
  readonly from: string
  readonly to: string
  /** The canary's share of calls, in basis points. */
  readonly share: number
  /** The key under which calls are counted during this rollout step. Changing the key resets the counts. */
  readonly stage: string
}

/** A deployed function. `aliases` maps aliases to versions, and `manifests` lists all retained versions. */
export interface Function {
  readonly name: string
  readonly aliases: Readonly<Record<string, string>>
  readonly manifests: ReadonlyArray<Version>
  readonly split?: Split | undefined
}

/** The nodes that run the new Shoal release during an upgrade, and the share of calls that they receive. */
export interface Canaries {
  /** Names of the canary nodes that are ready. */
  readonly nodes: ReadonlyArray<string>
  /** The canaries' share of calls, in basis points. At 10,000, no other node receives calls. */
  readonly share: number
  /** The canaries' Shoal version. It is hashed together with each affinity key. The hash is the same at every step, so
   * a key that is routed to the canaries stays with them as their share grows. */
  readonly release: string
  /** The key under which calls are counted during this upgrade step. If absent, the canaries are not compared with
   * the baseline. */
  readonly stage?: string | undefined
  /** True once the release is promoted. From then on, every node on that release counts as ready and can receive new
   * instances, and the remaining nodes leave the cluster. */
  readonly isPromoted: boolean
}

/** A catalog value in the form that the gateway needs (see `toGateway` in `catalog/Kind`). `value` is undefined if the
 * value was withdrawn. */
export interface Value {
  readonly kind: string
  readonly name: string
  readonly value: unknown
}

/** A catalog update: added or changed functions, and the names of removed ones. */
export interface Functions {
  readonly functions: ReadonlyArray<Function>
  readonly removed: ReadonlyArray<string>
  readonly values?: ReadonlyArray<Value> | undefined
  /** True if the gateway has the complete catalog after this update. */
  readonly whole: boolean
  /** Why a starting node is not ready, for `/readyz`. */
  readonly delayedBy?: string | undefined
  /** Why the cluster rejects this node. While it is set, the node is not ready and accepts only its local token. */
  readonly rejection?: string | undefined
  /** The current canary nodes, if any. */
  readonly canaries?: Canaries | undefined
  /** A sequence number that the gateway acknowledges with `Follows`. */
  readonly piece?: number | undefined
}

/** Whether the requesting node may start a version. `granted` means that it may: either it holds the start lease, or
 * the lookup got no response. `wait` means that another node is starting the version. `none` means that the version is
 * already running on `nodes`. */
export type Lease = "granted" | "wait" | "none"

/** The result of a startup check. `lines` holds the function's last log lines. */
export type StartupResult =
  | { readonly _tag: "Started"; readonly tookMs: number; readonly warnings?: ReadonlyArray<string> }
  | {
    readonly _tag: "NotStarted"
    readonly reason: Executor.StartReason
    readonly message: string
    readonly lines: ReadonlyArray<string>
    readonly tookMs: number
  }

/** The load on the instances that one node runs for one version. */
export interface PoolLoad {
  readonly name: string
  readonly version: string
  readonly instances: number
  readonly inflight: number
  readonly queued: number
  /** Recent utilization, from 0 to 1. */
  readonly utilization: number
  /** How long recent calls waited for an instance. */
  readonly queueMs: number
  /** Whether the instances are reserved or were called recently. */
  readonly isActive: boolean
}

/** A node's spare capacity and the versions that it runs. */
export interface NodeLoad {
  readonly spareCores: number
  readonly freeMb: number
  readonly totalMb: number
  readonly instances: number
  readonly maxInstances: number
  /** True if the node cannot add an instance. */
  readonly isFull: boolean
  /** The node's share of each function's `minInstances`. */
  readonly reserved: ReadonlyArray<readonly [name: string, count: number]>
  readonly pools: ReadonlyArray<PoolLoad>
}

export type ToControl =
  /** Looks up where a version is warm and, if `lease` is set, requests a start lease. The response is `Located`. */
  | { readonly _tag: "Locate"; readonly id: number; readonly version: string; readonly lease: boolean }
  /** Resolves a function reference. `ref` is an alias, `@` plus a version prefix, or undefined for the live version. */
  | { readonly _tag: "Resolve"; readonly id: number; readonly name: string; readonly ref: string | undefined }
  /** Requests a bundle's local path, fetching it from a peer if necessary. The response is `Bundled`. */
  | { readonly _tag: "Bundle"; readonly id: number; readonly digest: string; readonly directory?: string | undefined }
  /** Verifies a bundle after a failed start and refetches it if it is corrupt. The response is `Repaired`. */
  | { readonly _tag: "Repair"; readonly id: number; readonly digest: string }
  /** Records that this node has a running instance of the version, and releases the start lease. */
  | { readonly _tag: "Started"; readonly version: string }
  /** Removes this node's route after the version's last instance stops. */
  | { readonly _tag: "Stopped"; readonly version: string }
  /** The version's last instance on this node was stopped to make room for another function. */
  | { readonly _tag: "Evicted"; readonly name: string; readonly version: string }
  /** An instance of a deployed version crashed or failed to start. */
  | { readonly _tag: "Crashed"; readonly name: string; readonly reason: Executor.StartReason }
  /** Extends the start lease. Sent every 100 ms while an instance is starting. */
  | { readonly _tag: "LeaseRenew"; readonly version: string }
  /** Releases the lease after a failed or canceled start. */
  | { readonly _tag: "LeaseEnd"; readonly version: string }
  /** An authorized admin request. `query` excludes the leading `?`. The response is `AdminReply`. */
  | {
    readonly _tag: "Admin"
    readonly id: number
    readonly method: string
    readonly path: string
    readonly query: string
    readonly body: Uint8Array | undefined
    /** Included in error responses. */
    readonly callId: string
    readonly grant?: Grant | undefined
  }
  /** Reports how many bytes of a streaming admin response the gateway has consumed. */
  | { readonly _tag: "Taken"; readonly question: number; readonly bytes: number }
  /** The client of an admin request has disconnected. The request may be canceled if it has not changed anything
   * yet. */
  | { readonly _tag: "Gone"; readonly question: number }
  /** Acknowledges all catalog updates up to and including `piece`. */
  | { readonly _tag: "Follows"; readonly piece: number }
  /** The response to `Try`. */
  | { readonly _tag: "Tried"; readonly trial: number; readonly outcome: StartupResult }
  /** The response to `Measure`. */
  | { readonly _tag: "Measured"; readonly load: NodeLoad }
  /** Statistics for client calls completed since the previous report. */
  | { readonly _tag: "Counted"; readonly tallies: ReadonlyArray<CallHistogram> }
  /** The gateway has stopped accepting calls and finished those in flight. */
  | { readonly _tag: "Drained" }
  | JobLink.Batch<JobLink.ToControl>
  | TaskLink.Message<TaskLink.Event>

export type ToGateway =
  /** The full member list, sent at startup and after every change. `epoch` is the current master's epoch, or 0 if
   * there is no master. */
  | {
    readonly _tag: "View"
    readonly self: string
    readonly bootId: number
    readonly role: "master" | "replica" | "worker"
    readonly epoch: number
    readonly members: ReadonlyArray<Member>
  }
  /** The whole catalog is sent in batches at startup, followed by incremental updates. */
  | { readonly _tag: "Catalog" } & Functions
  | { readonly _tag: "Located"; readonly id: number; readonly nodes: ReadonlyArray<NodeRef>; readonly lease: Lease }
  /** `manifest` is undefined if nothing matched. If `unavailable` is set, the lookup could not reach any node, so the
   * function may exist even though it was not found. */
  | {
    readonly _tag: "Resolved"
    readonly id: number
    readonly manifest: Version | undefined
    readonly unavailable: boolean
  }
  /** On failure, `path` is undefined and `message` gives the cause. */
  | { readonly _tag: "Bundled"; readonly id: number; readonly path: string | undefined; readonly message: string }
  /** `repaired` is true only if the file was corrupt or missing and has been restored. */
  | { readonly _tag: "Repaired"; readonly id: number; readonly repaired: boolean }
  | {
    readonly _tag: "AdminReply"
    readonly id: number
    readonly status: number
    readonly contentType: string
    readonly body: Uint8Array
    readonly headers?: Readonly<Record<string, string>> | undefined
    /** The allowed methods, for a 405 response. */
    readonly allow?: ReadonlyArray<string> | undefined
    /** Marks a streaming response, whose body follows in `AdminPart` messages until `AdminEnd`. */
    readonly continues?: true
  }
  | { readonly _tag: "AdminPart"; readonly id: number; readonly body: Uint8Array }
  /** `whole` is false if the response was truncated. */
  | { readonly _tag: "AdminEnd"; readonly id: number; readonly whole: boolean }
  /** Starts a version for a startup check and keeps the instance until `TryEnd`. The response is `Tried`. */
  | {
    readonly _tag: "Try"
    readonly trial: number
    readonly manifest: Version
    readonly instances?: number
    readonly isPrewarm?: boolean
  }
  /** Ends a startup check. The instance stays warm if the version went live. */
  | { readonly _tag: "TryEnd"; readonly trial: number; readonly live: boolean }
  /** Requests the node's load. The response is `Measured`. */
  | { readonly _tag: "Measure" }
  /** Sets how many instances of each function this node must keep running. */
  | { readonly _tag: "Reserve"; readonly reserved: NodeLoad["reserved"] }
  /** The node is leaving: fail `/readyz`, close connections after their responses, and finish in-flight calls. */
  | { readonly _tag: "Draining" }
  | JobLink.Batch<JobLink.ToGateway>
  | TaskLink.Message<TaskLink.Request>

/** One end of a link. `post` never blocks or throws, and messages arrive in order. */
export interface Port<Out, In> {
  readonly post: (message: Out) => void
  readonly onMessage: (receiver: (message: In) => void) => void
}

export type GatewayPort = Port<ToControl, ToGateway>
export type ControlPort = Port<ToGateway, ToControl>

/** Maximum number of messages buffered before a receiver is set. The oldest are dropped first. */
export const maxHeld = 4096

/** Creates a one-way channel that buffers messages until a receiver is set. */
export const makeInbox = <A>(): Port<A, A> => {
  let receiver: ((message: A) => void) | undefined
  let held: Array<A> = []
  return {
    post: (message) => {
      if (receiver !== undefined) return receiver(message)
      if (held.length === maxHeld) held.shift()
      held.push(message)
    },
    onMessage: (next) => {
      receiver = next
      const before = held
      held = []
      for (const message of before) next(message)
    }
  }
}

/** Creates both ends of an in-memory link with synchronous delivery. */
export const pair = (): { readonly gateway: GatewayPort; readonly control: ControlPort } => {
  const up = makeInbox<ToControl>()
  const down = makeInbox<ToGateway>()
  return {
    gateway: { post: up.post, onMessage: down.onMessage },
    control: { post: down.post, onMessage: up.onMessage }
  }
}
