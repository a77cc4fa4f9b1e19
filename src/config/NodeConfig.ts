/** The settings of one node of a cluster. PURE.
 *
 * Boundary: values only. The command line reads flags and variables into it; programs that embed a node write it. */
import type * as Redacted from "effect/Redacted"
import type { Given } from "../peers/TagOptions.ts"
import type { Address } from "../swim/Member.ts"

/** More counts as this. */
export const maxLingerMs = 3_600_000

/** Load balancers ask every few seconds whether a node is ready. */
export const defaultLingerMs = 5000

/** The settings of a node, for `Node.layer` and `Node.run`. */
export interface NodeConfig {
  /** Unique in the cluster, 1 to 128 bytes; a node that may become master has at most 63. */
  readonly name: string
  /** Where the node listens for gossip, UDP and TCP; port 0 selects a free port. */
  readonly bind: Address
  /** The gossip address that other nodes use, an IP address. Default: the bound one; required when `bind` is 0.0.0.0 or ::. */
  readonly advertise?: Address | undefined
  /** Members to contact first, `host:port`; retried indefinitely. Empty for the first node of a cluster. */
  readonly join: ReadonlyArray<string>
  /** Where the node listens for function calls and administration; port 0 selects a free port. */
  readonly http: Address
  /** Where the node listens for control connections of other nodes; port 0 selects a free port. */
  readonly rpc: Address
  /** Where the node listens for calls forwarded by other nodes; port 0 selects a free port. */
  readonly data: Address
  /** The data folder of this node, created if missing. Only one process at a time can use it. */
  readonly dataDir: string
  /** The preset of the membership: one data centre, the internet, or one machine. */
  readonly profile: "lan" | "wan" | "local"
  /** Free text by name, visible to all members; tags, release and addresses together fit in 512 bytes. */
  readonly tags: Readonly<Record<string, string>>
  /** The release that this node runs, visible to all members. */
  readonly release: string
  /** Name of the cluster; nodes with another label are refused. */
  readonly label: string
  /** Cluster keys in addition to those in the data folder; if that has none, the first one encrypts. Default: none. Without any key
   * all addresses must be loopback addresses. */
  readonly keys?: ReadonlyArray<Redacted.Redacted<Uint8Array>> | undefined
  /** A file that the node keeps current with all members, as JSON. Default: none. */
  readonly membersFile?: string | undefined
  /** Whether the node may become master. Default: true. */
  readonly eligible?: boolean | undefined
  /** Idle function workers kept ready. Default: 2, and 1 until a function has been started. */
  readonly spares?: number | undefined
  /** How long a leaving node still serves after it has announced its leave, so that load balancers can notice, in milliseconds.
   * Default: 5000; at most an hour. */
  readonly lingerMs?: number | undefined
  /** Largest gossip datagram that the node sends, 1,200 to 65,507 bytes without IP and UDP headers. Default: 1,400. */
  readonly datagramBytes?: number | undefined
  /** How long an idle connection of a client is kept, milliseconds; default 620,000. A load balancer must close its idle
   * connections earlier, or it sends a request on one that is being closed here. */
  readonly keepAliveMs?: number | undefined
  /** Whether plain calls of functions are answered without the HTTP server of Node. Default: true. */
  readonly fastHttp?: boolean | undefined
  /** Proxies that are believed about a caller (`X-Forwarded-For`, `-Proto` and `-Host`, or `Forwarded`): addresses,
   * networks such as `10.0.0.0/8`, `loopback`, or `none`. Default: those on this machine, without the host they name. */
  readonly trustProxy?: ReadonlyArray<string> | undefined
  /** With `required`, the admin API demands a token on loopback too, and the node keeps one in the owner-only file `admin-token` in
   * its data directory. Use it in production. Default: `optional`, where local programs that connect directly need no token. */
  readonly adminAuth?: "optional" | "required" | undefined
  /** How the cluster releases Shoal itself. Default: it does not. Only a node with a process to itself uses it, as `shoal up` runs it. */
  readonly releases?: Releases | undefined
}

/** Where a cluster finds newer releases of Shoal, which it takes, and how. */
export interface Releases {
  /** A folder or packed release, `http(s)://.../release.json`, `npm:NAME` or `oci://HOST/REPOSITORY`. */
  readonly source: string
  readonly policy: {
    /** The part of the version that may grow. */
    readonly upTo: "patch" | "minor" | "any"
    readonly prerelease: boolean
    /** Only tells of them; a person applies them. */
    readonly announce: boolean
  }
  /** The Ed25519 public key with which releases must be signed: base64 of its DER encoding (SPKI). Default: they need no signature. */
  readonly key?: string | undefined
  /** How a release gets the calls. */
  readonly plan: {
    /** One after another before it has all, in ten-thousandths. */
    readonly shares: ReadonlyArray<number>
    /** The least time on each share. */
    readonly holdMs: number
    /** The least number of calls to judge a share by; 0 needs none. */
    readonly calls: number
    /** Each share waits for a person. */
    readonly byHand: boolean
    /** When a release that is not promoted is given up. */
    readonly deadlineMs: number
  }
  /** What starts its nodes. Default: what fits the place where the node runs. */
  readonly infrastructure?: "processes" | "in-place" | "docker" | "kubernetes" | `command:${string}` | undefined
}

/** A key of the cluster: the text that `shoal key generate` prints, also redacted, or its bytes. */
export type Key = string | Redacted.Redacted<string> | Redacted.Redacted<Uint8Array>

/** The settings of a node as a program gives them: those of `NodeConfig`, of which only the name is needed. The others have the defaults of
 * `shoal up`. Addresses may be given as text, "host:port". */
export interface Settings extends Optional {
  /** Unique in the cluster, 1 to 128 bytes; a node that may become master has at most 63. */
  readonly name: string
  /** Gossip, UDP and TCP. Default: 127.0.0.1:7946. */
  readonly bind?: Address | string | undefined
  /** The gossip address that other nodes use, an IP address. Default: the bound one; required when `bind` is 0.0.0.0 or ::. */
  readonly advertise?: Address | string | undefined
  /** Function calls and administration. Default: 127.0.0.1:8080. */
  readonly http?: Address | string | undefined
  /** Control connections of other nodes. Default: a free port on the host of `bind`. */
  readonly rpc?: Address | string | undefined
  /** Calls forwarded by other nodes. Default: a free port on the host of `bind`. */
  readonly data?: Address | string | undefined
  /** Free text by name, or typed tags (`Tags.of`); tags, release and addresses together fit in 512 bytes. Default: none. */
  readonly tags?: Given | undefined
  /** Cluster keys in addition to those in the data folder; if that has none, the first one encrypts. Default: none. Without any key
   * all addresses must be loopback addresses. */
  readonly keys?: ReadonlyArray<Key> | undefined
}

/** The settings that are the same in both forms, with their defaults: no member to join, the data folder ~/.shoal/NAME, the profile lan,
 * the label shoal, the release 0. */
export type Optional = {
  readonly [K in Exclude<keyof NodeConfig, "name" | "bind" | "advertise" | "http" | "rpc" | "data" | "tags" | "keys">]?:
    | NodeConfig[K]
    | undefined
}

/** Where a node listens, with the ports that were bound: `gossip` for UDP and TCP, `http` for calls and administration, `rpc` and
 * `data` for other nodes. */
export interface Addresses {
  readonly gossip: Address
  readonly http: Address
  readonly rpc: Address
  readonly data: Address
}
