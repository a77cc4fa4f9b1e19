/** The measurements that `Doctor` collects. PURE. */
import type { Problem } from "../../../library/actor/Problem.ts"
import type { Status } from "../../../library/swim/Member.ts"
import type { Replication } from "../../api/Schemas.ts"

/** Whether a node isolates its functions, and whether it has a public listener. */
export interface Exposure {
  readonly isIsolated: boolean
  readonly isPublic: boolean
}

export interface Peer {
  readonly id: string
  /** The reason the control connection failed, if it did. */
  readonly silent: string | undefined
  /** How far the peer's clock is ahead of ours, and the margin of error, in milliseconds. */
  readonly clock: { readonly ahead: number; readonly within: number } | undefined
  /** Whether the peer acknowledged a small datagram (`short`) and a full-size datagram (`long`). */
  readonly datagrams: { readonly short: boolean; readonly long: boolean }
  /** Whether the peer failed to echo a message large enough to fill several TCP packets. */
  readonly dropsFullPackets?: boolean
  /** The peer's unreachable listeners, such as `data 10.0.0.2:7948`. */
  readonly closed: ReadonlyArray<string>
}

/** A node's own account of its health. */
export interface Report {
  readonly id: string
  readonly problems?: ReadonlyArray<Problem> | undefined
  readonly nodeVersion?: string | undefined
  readonly exposure?: Exposure | undefined
  /** See `SharedSettings.describe`. */
  readonly settings?: Readonly<Record<string, string>> | undefined
}

/** The resources of this machine. Values that the operating system does not report are undefined. */
export interface Machine {
  /** Free space in the data directory, in bytes. `largest` is present if it is getting low, and lists the directory's
   * largest entries. */
  readonly disk:
    | { readonly folder: string; readonly free: number; readonly largest?: ReadonlyArray<readonly [string, number]> }
    | undefined
  /** Why a file could not be written to the data directory. */
  readonly writeError?: string | undefined
  /** Why no sandbox could be started. */
  readonly sandboxError?: string | undefined
  readonly descriptors: { readonly limit: number; readonly open: number | undefined }
  readonly nodeVersion?: string
  /** Memory available to this process, in bytes. */
  readonly memory: number
  readonly hasInstances?: boolean
}

export interface Keys {
  readonly node: string
  readonly keys: ReadonlyArray<{ readonly id: string; readonly primary: boolean }>
  readonly problem: string | undefined
}

/** The measurements that every node takes of itself and its links. */
export interface Local {
  readonly peers: ReadonlyArray<Peer>
  /** The size of the full-size probe datagram, in bytes. */
  readonly long: number
  readonly machine: Machine
}

export interface Facts extends Local {
  readonly self: string
  readonly master: string | undefined
  /** True if the node has reached another member, or if it was started without seed addresses. */
  readonly hasJoined: boolean
  readonly members: ReadonlyArray<
    { readonly id: string; readonly status: Status; readonly release: string | undefined }
  >
  /** The nodes that were set up with `shoal machine add`. */
  readonly machines?: ReadonlyArray<string>
  readonly reports?: ReadonlyArray<Report>
  readonly replication: Replication
  /** False if the node runs with `--admin-auth off`. */
  readonly requiresToken?: boolean | undefined
  /** The keys installed on each node, or undefined if the cluster has no key. */
  readonly keys: ReadonlyArray<Keys> | undefined
}
