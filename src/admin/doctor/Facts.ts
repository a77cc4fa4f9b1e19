/** What was measured of a node and its surroundings, as data. PURE. */
import type { Status } from "../../swim/Member.ts"
import type { Replication } from "../Schemas.ts"

/** Another living node, as this one reaches it. */
export interface Peer {
  readonly id: string
  /** Why a control connection did not bring an answer; undefined when it did. */
  readonly silent: string | undefined
  /** Its clock minus that of this node, milliseconds, and how far that may be off; undefined when it could not be asked. */
  readonly clock: { readonly ahead: number; readonly within: number } | undefined
  /** Whether a short datagram came back, and one as long as members may send. */
  readonly datagrams: { readonly short: boolean; readonly long: boolean }
  /** Whether a message of several full-size TCP packets failed to get there and back. */
  readonly dropsFullPackets?: boolean
  /** Free bytes in its data directory, if it reported them. */
  readonly freeDisk?: number | undefined
  /** Listeners of it that accept no connection from here, as `data 10.0.0.2:7948`. */
  readonly closed: ReadonlyArray<string>
}

/** What the operating system tells; undefined where it does not. */
export interface Machine {
  /** Bytes for more files in the data folder. */
  readonly disk: { readonly folder: string; readonly free: number } | undefined
  readonly descriptors: { readonly limit: number; readonly open: number | undefined }
  /** Bytes that this process may still get. */
  readonly memory: number
}

export interface Keys {
  readonly node: string
  readonly keys: ReadonlyArray<{ readonly id: string; readonly primary: boolean }>
  readonly problem: string | undefined
}

export interface Facts {
  readonly self: string
  readonly master: string | undefined
  /** Whether it has reached another member since its start, or was to look for none. */
  readonly hasJoined: boolean
  readonly members: ReadonlyArray<
    { readonly id: string; readonly status: Status; readonly release: string | undefined }
  >
  readonly peers: ReadonlyArray<Peer>
  /** Bytes of the long datagrams. */
  readonly long: number
  readonly machine: Machine
  readonly replication: Replication
  /** Whether the node runs with `--admin-auth required`. */
  readonly requiresToken?: boolean | undefined
  /** undefined in a cluster without a key */
  readonly keys: ReadonlyArray<Keys> | undefined
}
