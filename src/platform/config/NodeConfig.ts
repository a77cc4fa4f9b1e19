/** Types for a node's configuration, shared by the CLI and by programs that embed a node. PURE. */
import type * as Redacted from "effect/Redacted"
import type { Given } from "../../library/peers/TagOptions.ts"
import type { Key } from "../../library/settings/MemberSettings.ts"
import type { Address } from "../../library/swim/Member.ts"

export type { Key } from "../../library/settings/MemberSettings.ts"

/** Larger `lingerMs` values are clamped to this. */
export const maxLingerMs = 3_600_000

/** Long enough for a typical load balancer health check to notice a shutdown. */
export const defaultLingerMs = 5000

/** A node's complete configuration, for `Node.layer` and `Node.run`. */
export interface NodeConfig {
  /** The node's name, unique in the cluster. It must be 1 to 128 bytes long, or at most 63 bytes if the node is
   * eligible to become master. */
  readonly name: string
  /** The listen address for gossip over UDP and TCP. Port 0 picks a free port. */
  readonly bind: Address
  /** The IP address and port to advertise for gossip. Default: the bound address. Required if `bind` is 0.0.0.0 or
   * ::. */
  readonly advertise?: Address | undefined
  /** Seed members to join, as `host:port`. They are retried indefinitely. Leave empty for a cluster's first node. */
  readonly join: ReadonlyArray<string>
  /** The listen address for function calls and the admin API. Port 0 picks a free port. */
  readonly http: Address
  /** The listen address for public HTTP traffic to your domains. An empty host means all interfaces. Default: none. */
  readonly public?: Address | undefined
  /** Like `public`, but for HTTPS. It needs a cluster key. Default: none. */
  readonly publicTls?: Address | undefined
  /** The host name at which the public listeners serve the admin API and the dashboard. Default: none. */
  readonly adminDomain?: string | undefined
  /** The listen address for control connections from other nodes. Port 0 picks a free port. */
  readonly rpc: Address
  /** The listen address for calls forwarded by other nodes. Port 0 picks a free port. */
  readonly data: Address
  /** The data directory, created if missing. Only one process can use it at a time. */
  readonly dataDir: string
  /** The failure detection preset: `lan` for a data center, `wan` for the internet or `local` for a single machine. */
  readonly profile: "lan" | "wan" | "local"
  /** Key-value pairs visible to all members. The tags, `release` and the node's addresses share a limit of 512
   * bytes. */
  readonly tags: Readonly<Record<string, string>>
  /** The version that this node advertises to other members. */
  readonly release: string
  /** The cluster name. Nodes with a different label are rejected. */
  readonly label: string
  /** Cluster keys to add to those in the data directory. If none are stored yet, the first becomes the primary key.
   * Default: none. A node without a key can only use loopback addresses. */
  readonly keys?: ReadonlyArray<Redacted.Redacted<Uint8Array>> | undefined
  /** A JSON file to keep updated with the member list. Default: none. */
  readonly membersFile?: string | undefined
  /** Whether the node may become master. Default: true. */
  readonly eligible?: boolean | undefined
  /** Number of idle worker threads to keep ready. Default: 1 until the first function starts, then 2. */
  readonly spares?: number | undefined
  /** How long to keep serving after shutdown begins, in milliseconds, so that load balancers have time to stop sending
   * traffic. Default: 5,000. Maximum: one hour. */
  readonly lingerMs?: number | undefined
  /** How long to wait after a start before warming up the functions that ran here, in milliseconds. With `"off"`, they
   * start when they are called. Default: 0. */
  readonly warmRestore?: number | "off" | undefined
  /** The minimum time that the master may be silent before it is replaced, in milliseconds. A master whose process has
   * exited is still replaced at once. Default: 900, or less in clusters of ten nodes or more. */
  readonly masterTimeoutMs?: number | undefined
  /** How long nodes that cannot reach most of the cluster wait before they elect a master, in milliseconds. */
  readonly minorityTimeoutMs?: number | undefined
  /** Maximum gossip datagram size, from 1,200 to 65,507 bytes, excluding IP and UDP headers. Default: 1,400. */
  readonly datagramBytes?: number | undefined
  /** Idle timeout for client connections, in milliseconds. Default: 620,000. It must exceed the load balancer's idle
   * timeout, or the load balancer may send a request on a connection that the node is closing. */
  readonly keepAliveMs?: number | undefined
  /** Whether to serve simple function calls on a fast path that bypasses `node:http`. Default: true. */
  readonly fastHttp?: boolean | undefined
  /** Whether a firewall keeps other machines from the apps' ports. Otherwise, a node with a public listener refuses to
   * deploy a server that listens on every interface. Default: false. */
  readonly isFirewalled?: boolean | undefined
  /** Whether the request log has successful requests as well as errors. Default: false. */
  readonly logsAllRequests?: boolean | undefined
  /** Proxies whose `Forwarded` and `X-Forwarded-For`, `-Proto` and `-Host` headers are trusted. Each entry is an IP
   * address, a subnet such as `10.0.0.0/8`, `loopback` or `none`. By default, proxies on loopback are trusted, but the
   * host that they forward is ignored. */
  readonly trustProxy?: ReadonlyArray<string> | undefined
  /** Whether the admin API, jobs and calls to a version need a token. The node stores one in the `admin-token` file in
   * its data directory. With `off`, every function and program on the machine has full access, so it needs a loopback
   * `http` address, and neither a public listener nor isolation. Default: `required`. */
  readonly adminAuth?: "required" | "off" | undefined
  /** With `required`, each function runs in its own sandbox. This needs Linux, bubblewrap and a cluster key, and the node
   * does not start without them. Default: `required` with a public listener or any address but loopback, and otherwise
   * `off`. */
  readonly isolation?: "off" | "required" | undefined
  /** Host paths that isolated functions may use. Default: none. */
  readonly grants?: ReadonlyArray<PathGrant> | undefined
  /** With `delegated`, the node manages the cgroup that it runs in, so that the kernel limits each sandbox's memory and
   * processes. This needs cgroup v2, and a service manager that delegates the cgroup. Default: `off`. */
  readonly cgroup?: "off" | "delegated" | undefined
  /** Files and directories to hide from isolated functions, such as a key file under /etc. The data directory is always
   * hidden. Default: none. */
  readonly hiddenPaths?: ReadonlyArray<string> | undefined
  /** The `postgres://` URL of a database to store jobs in. Using a database requires the `pg` package. By default, jobs
   * are stored on the nodes' own disks. */
  readonly queue?: Redacted.Redacted | undefined
  /** The most data that all key-value namespaces may hold together, in bytes. Default: 1 GiB. */
  readonly kvMaxBytes?: number | undefined
  /** Automatically obtains and renews a certificate for each domain. Requires a cluster key. Default: disabled. */
  readonly acme?: Acme | undefined
  /** Enables cluster upgrades. Default: disabled. The node must run in its own process, as it does with `shoal up`. */
  readonly releases?: Releases | undefined
}

/** Makes a host file or directory visible to one isolated function, at the same path. */
export interface PathGrant {
  /** The function's name. */
  readonly function: string
  /** An absolute path, which must exist when the node starts. */
  readonly path: string
  /** Default: false. */
  readonly writable?: boolean | undefined
}

/** Settings for automatic certificates. By enabling them, you accept the certificate authority's terms of service. */
export interface Acme {
  /** The contact address of the ACME account. */
  readonly email: string
  /** The URL of the ACME directory. Default: Let's Encrypt. */
  readonly directory?: string | undefined
  /** PEM certificates to trust when connecting to the directory, in addition to the root certificates built into
   * Node.js. Default: none. */
  readonly ca?: string | undefined
}

/** Upgrade settings: where to find Shoal releases, which to accept and how to shift traffic to them. */
export interface Releases {
  /** A directory, a tarball, `http(s)://.../release.json`, `npm:NAME` or `oci://HOST/REPOSITORY`. */
  readonly source: string
  readonly policy: {
    /** The largest kind of version bump to accept. */
    readonly upTo: "patch" | "minor" | "any"
    readonly prerelease: boolean
    /** If true, new releases are only announced, and an operator must apply them. */
    readonly announce: boolean
  }
  /** The Ed25519 public key that verifies releases, as base64-encoded DER (SPKI). By default, signatures are not
   * required. */
  readonly key?: string | undefined
  /** How traffic shifts to the upgraded nodes. */
  readonly plan: {
    /** The canary's share of traffic at each step, in basis points (10,000 is 100%). */
    readonly shares: ReadonlyArray<number>
    /** Minimum duration of each step, in milliseconds. */
    readonly holdMs: number
    /** Minimum number of canary calls per step. Use 0 to upgrade a cluster that has no traffic. */
    readonly calls: number
    /** Whether each step waits for manual promotion. */
    readonly byHand: boolean
    /** Time limit for promotion, in milliseconds. When it expires, the upgrade is rolled back, or paused if there
     * was too little traffic to evaluate the canary. */
    readonly deadlineMs: number
  }
  /** How to start upgraded nodes. Default: `in-place`. */
  readonly infrastructure?: "processes" | "in-place" | "docker" | "kubernetes" | `command:${string}` | undefined
}

/** A shorthand form of `NodeConfig`. Only `name` is required, other fields have the same defaults as `shoal up`, and
 * addresses may be "host:port" strings. */
export interface Settings extends Optional {
  /** The node's name, unique in the cluster. It must be 1 to 128 bytes long, or at most 63 bytes if the node is
   * eligible to become master. */
  readonly name: string
  /** The listen address for gossip over UDP and TCP. Default: 127.0.0.1:7946. */
  readonly bind?: Address | string | undefined
  /** The IP address and port to advertise for gossip. Default: the bound address. Required if `bind` is 0.0.0.0 or
   * ::. */
  readonly advertise?: Address | string | undefined
  /** The listen address for function calls and the admin API. Default: 127.0.0.1:8080. */
  readonly http?: Address | string | undefined
  /** The listen address for public HTTP traffic to your domains, such as ":80". Default: none. */
  readonly public?: Address | string | undefined
  /** Like `public`, but for HTTPS. Default: none. */
  readonly publicTls?: Address | string | undefined
  /** The listen address for control connections from other nodes. Default: a free port on the `bind` host. */
  readonly rpc?: Address | string | undefined
  /** The listen address for calls forwarded by other nodes. Default: a free port on the `bind` host. */
  readonly data?: Address | string | undefined
  /** Key-value pairs or typed tags (`Tags.of`). The tags, `release` and the node's addresses share a limit of 512
   * bytes. Default: none. */
  readonly tags?: Given | undefined
  /** Cluster keys to add to those in the data directory. If none are stored yet, the first becomes the primary key.
   * Default: none. A node without a key can only use loopback addresses. */
  readonly keys?: ReadonlyArray<Key> | undefined
}

/** The `NodeConfig` fields that `Settings` makes optional. By default, `join` is empty, `dataDir` is ~/.shoal/NAME,
 * `profile` is "lan", `label` is "shoal" and `release` is "0". */
export type Optional = {
  readonly [
    K in Exclude<keyof NodeConfig, "name" | "advertise" | "bind" | Exclude<keyof Addresses, "gossip"> | "tags" | "keys">
  ]?:
    | NodeConfig[K]
    | undefined
}

/** A node's bound addresses: `gossip` for membership, `http` for calls and the admin API, and `rpc` and `data` for
 * traffic between nodes. */
export interface Addresses {
  readonly gossip: Address
  readonly http: Address
  readonly rpc: Address
  readonly data: Address
  readonly public?: Address
  readonly publicTls?: Address
}
