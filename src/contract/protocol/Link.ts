/** The data that a node's gateway and its control plane exchange. `LinkApi` declares the methods. PURE. */
import type * as Manifest from "../Manifest.ts"
import type * as Executor from "./Executor.ts"
import type { Grant } from "./Grant.ts"
import type * as Group from "./Group.ts"
import type * as SqlLink from "./SqlLink.ts"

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
  /** True during an upgrade from 0.11.0, until it is final. */
  readonly isMixed?: boolean | undefined
  /** The current canary nodes, if any. */
  readonly canaries?: Canaries | undefined
  /** A sequence number that is acknowledged once the gateway has applied the update. */
  readonly piece?: number | undefined
}

/** Whether the requesting node may start a version. `granted` means that it may: either it holds the start lease, or
 * the lookup got no response. `wait` means that another node is starting the version. `none` means that the version is
 * already running on `nodes`. */
export type Lease = "granted" | "wait" | "none"

export interface StartupRequest {
  readonly manifest: Version
  readonly instances?: number
  /** True if the version has already passed its check on another node. */
  readonly isPrewarm?: boolean
  /** See `StartupCheck.StartOptions`. */
  readonly domains?: ReadonlyArray<string>
}

/** The result of a startup check. `lines` holds the function's last log lines. */
export type StartupResult =
  | { readonly _tag: "Started"; readonly tookMs: number; readonly warnings?: ReadonlyArray<string> }
  | {
    readonly _tag: "NotStarted"
    readonly reason: Executor.StartReason
    readonly message: string
    /** Null if the instance did not exit by itself. */
    readonly exitCode?: number | null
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
  /** The instances that still serve calls with the previous value of a secret. Absent if there are none. */
  readonly outdated?: number
}

/** A node's spare capacity and the versions that it runs. */
export interface NodeLoad {
  /** Such as `linux-x64-glibc`. */
  readonly platform?: string
  readonly spareCores: number
  /** See `Executor.cpuShortage`. */
  readonly cpuShortage?: number
  readonly freeMb: number
  /** The part of `freeMb` that an instance can use without causing another to stop. */
  readonly spareMb: number
  readonly totalMb: number
  readonly instances: number
  readonly maxInstances: number
  /** True if the node cannot add an instance. */
  readonly isFull: boolean
  /** The node's share of each function's `minInstances`. */
  readonly reserved: ReadonlyArray<readonly [name: string, count: number]>
  readonly pools: ReadonlyArray<PoolLoad>
  /** The versions whose instances a secret rotation has stopped, and that have not started since. */
  readonly unstarted?: ReadonlyArray<{ readonly name: string; readonly version: string }>
  /** The stopped functions, and those of previews, that have an instance that is still shutting down. */
  readonly stopping?: ReadonlyArray<string>
  /** The functions that have recently started with the new value of a secret. */
  readonly rotated?: ReadonlyArray<string>
  /** The versions that run outside their group on this node. Absent if there are none. */
  readonly separations?: ReadonlyArray<Group.Separation>
  /** The measured size of each function's instances, in MiB. */
  readonly sizes?: ReadonlyArray<readonly [name: string, mb: number]>
}

/** A node keeps evicting functions that are then called again. The counts cover the last five minutes. */
export interface Thrashing {
  /** The cold starts that evictions caused. */
  readonly coldStarts: number
  /** The evicted functions that are not running on the node, and their total size. */
  readonly functions: number
  readonly missingMb: number
  /** Set if the node is at its instance limit. */
  readonly limit?: Executor.InstanceLimit | undefined
}

/** An authorized admin request. `query` excludes the leading `?`. */
export interface AdminRequest {
  readonly method: string
  readonly path: string
  readonly query: string
  readonly body: Uint8Array | undefined
  /** Included in error responses. */
  readonly callId: string
  readonly grant?: Grant | undefined
}

export interface AdminHead {
  readonly status: number
  readonly contentType: string
  readonly headers?: Readonly<Record<string, string>> | undefined
  /** The allowed methods, for a 405 response. */
  readonly allow?: ReadonlyArray<string> | undefined
}

export interface Failure {
  readonly error: string
}

export interface Troubles extends Pick<NodeLoad, "cpuShortage" | "separations"> {
  readonly databases?: ReadonlyArray<SqlLink.Trouble> | undefined
}
