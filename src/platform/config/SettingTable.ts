/** Declares each node setting once. The flags, variables, configuration file keys, help, reference page and the
 * environment of a replacement node are all derived from this table. To add a setting, add a row here, its name to
 * `MemberTable` and an optional field to `NodeConfig`. PURE. */
import * as ByteSize from "effect/ByteSize"
import * as Option from "effect/Option"
import * as Record from "effect/Record"
import * as Result from "effect/Result"
import * as MemberSettings from "../../library/settings/MemberSettings.ts"
import { logLevels, rows as member, type SettingName } from "../../library/settings/MemberTable.ts"
import { choice, type Context, dayMs, duration, each, namesOf, path, type Row } from "../../library/settings/Setting.ts"
import * as AcmeSettings from "./AcmeSettings.ts"
import * as AdminAuth from "./AdminAuth.ts"
import * as IsolationSettings from "./IsolationSettings.ts"
import { maxLingerMs, type NodeConfig } from "./NodeConfig.ts"
import * as PublicSettings from "./PublicSettings.ts"
import * as QueueSetting from "./QueueSetting.ts"
import * as UpgradeSettings from "./UpgradeSettings.ts"

type NodeRow = Row<NodeConfig> & {
  readonly description: string
  /** Describes a default that is computed elsewhere. It is only shown in the help. */
  readonly defaultText?: string
}

/** All `shoal up` settings, in the order that the help shows them. */
export const rows = {
  name: {
    ...member.name,
    description: "Node name, unique within the cluster",
    defaultText: "host name and gossip port"
  },
  bind: {
    ...member.bind,
    description: "UDP and TCP address for gossip; HOST may be an interface (eth0) or a subnet (10.0.0.0/8)"
  },
  advertise: {
    ...member.advertise,
    description: "Gossip address to advertise to other members",
    defaultText: "the bound address"
  },
  join: {
    ...member.join,
    description: "Join the cluster through this gossip address, retrying until it responds; repeatable"
  },
  http: {
    usage: "--http HOST:PORT",
    description: "HTTP address for function calls and the admin API",
    default: "127.0.0.1:8080",
    parse: MemberSettings.listener
  },
  public: {
    usage: "--public [HOST]:PORT",
    description: "Serve domains to the internet over HTTP, usually on :80",
    parse: PublicSettings.address
  },
  publicTls: {
    usage: "--public-tls [HOST]:PORT",
    description: "Serve domains to the internet over HTTPS, usually on :443",
    parse: PublicSettings.tlsAddress
  },
  adminDomain: {
    usage: "--admin-domain HOST",
    description: "Serve the admin API and the dashboard over HTTPS at this host name",
    parse: PublicSettings.parseAdminDomain
  },
  acmeEmail: {
    usage: "--acme-email EMAIL",
    description: "Enable automatic TLS certificates with this contact email and accept the CA's terms",
    group: "acme",
    parse: AcmeSettings.email,
    inherit: ({ acme }) => acme?.email
  },
  acmeDirectory: {
    usage: "--acme-directory URL",
    description: "ACME directory of the certificate authority",
    defaultText: "Let's Encrypt",
    group: "acme",
    parse: AcmeSettings.directory,
    inherit: ({ acme }) => acme?.directory
  },
  acmeCa: {
    usage: "--acme-ca FILE",
    description: "Root certificate to trust when connecting to a private ACME directory, as a PEM file or PEM text",
    group: "acme",
    parse: AcmeSettings.ca,
    inherit: ({ acme }) => acme?.ca
  },
  adminAuth: {
    usage: "--admin-auth MODE",
    description: "Whether the admin API, jobs and calls to a version need a token: required, or off on loopback",
    default: "required",
    parse: AdminAuth.parse,
    inherit: ({ adminAuth = "required" }) => adminAuth
  },
  isolation: {
    usage: "--isolation MODE",
    description:
      "Whether each function runs in its own sandbox: required (needs Linux, bubblewrap and a cluster key) or off",
    defaultText: "required if other machines can call the node",
    parse: choice({ off: "off", required: "required" }),
    inherit: ({ isolation }) => isolation
  },
  grant: {
    usage: "--grant FUNCTION=PATH[:rw]",
    description: "Let an isolated function read a host path, or also write to it with :rw; repeatable",
    separator: ",",
    field: "grants",
    parse: each(IsolationSettings.grant),
    inherit: ({ grants }) => grants?.map(IsolationSettings.formatGrant)
  },
  cgroup: {
    usage: "--cgroup off|delegated",
    description: "Whether the node may use its own cgroup to limit the memory and processes of isolated functions",
    default: "off",
    parse: choice({ off: undefined, delegated: "delegated" })
  },
  appPorts: {
    usage: "--app-ports open|firewalled",
    description: "Whether other machines can reach an app's port; if so, a public node refuses servers on 0.0.0.0",
    default: "open",
    field: "isFirewalled",
    parse: choice({ open: undefined, firewalled: true })
  },
  keepAlive: {
    usage: "--keep-alive DURATION",
    description: "Idle timeout for HTTP connections; must exceed your load balancer's idle timeout",
    defaultText: "620s",
    field: "keepAliveMs",
    parse: duration(dayMs, "at most 24 hours, such as 75s or 10m")
  },
  fastHttp: {
    usage: "--fast-http on|off",
    description: "Serve simple function calls on a fast path that bypasses node:http",
    default: "on",
    parse: choice({ on: undefined, off: false })
  },
  requestLog: {
    usage: "--request-log errors|all",
    description: "Which requests to record for `shoal logs --requests`",
    default: "errors",
    field: "logsAllRequests",
    parse: choice({ errors: undefined, all: true })
  },
  trustProxy: {
    usage: "--trust-proxy ADDRESS",
    description:
      "Trust forwarding headers from this proxy: an IP address, a subnet, `loopback` or `none`; repeatable. Also " +
      "list `x-forwarded-host` or `x-forwarded-prefix` to trust that header on the public listeners",
    defaultText: "loopback, except for X-Forwarded-Host",
    separator: ",",
    parse: each(PublicSettings.proxy)
  },
  rpc: {
    usage: "--rpc HOST:PORT",
    description: "Address for control connections between nodes; use port 0 to pick a free port",
    defaultText: "host of --bind, port 0",
    parse: MemberSettings.listener
  },
  data: {
    usage: "--data HOST:PORT",
    description: "Address for calls forwarded between nodes; use port 0 to pick a free port",
    defaultText: "host of --bind, port 0",
    parse: MemberSettings.listener
  },
  datagramSize: {
    ...member.datagramSize,
    description: "Maximum gossip datagram size; adjust it for networks with an unusual MTU",
    defaultText: "1400"
  },
  dataDir: {
    usage: "--data-dir DIR",
    description: "Directory for functions and cluster state; each node needs its own",
    defaultText: "~/.shoal/NAME",
    parse: path
  },
  profile: {
    ...member.profile,
    description: "Failure detection preset"
  },
  masterTimeout: {
    usage: "--master-timeout DURATION",
    description: "Minimum time before a silent master is replaced; raise it on machines that often stall",
    defaultText: "900ms, or less with ten nodes or more",
    field: "masterTimeoutMs",
    parse: duration(60_000, "at most one minute, such as 5s")
  },
  minorityTimeout: {
    ...member.minorityTimeout,
    description: "How long nodes that are cut off from most of the cluster wait before they elect their own master",
    defaultText: "no extra wait"
  },
  tag: {
    ...member.tag,
    description: "Tag to advertise to other members; repeatable"
  },
  release: {
    ...member.release,
    description: "Version to advertise to other members",
    defaultText: "the Shoal version"
  },
  label: {
    ...member.label,
    description: "Label that identifies the cluster; nodes with a different label cannot join",
    inherit: ({ label }) => label
  },
  membersFile: {
    ...member.membersFile,
    description: "Write the member list to this JSON file whenever the list changes"
  },
  linger: {
    usage: "--linger DURATION",
    description: "How long to keep serving during shutdown, so load balancers can redirect traffic",
    defaultText: "5s",
    field: "lingerMs",
    parse: duration(maxLingerMs, "at most one hour, such as 0s, 500ms or 30s", { allowZero: true })
  },
  warmRestore: {
    usage: "--warm-restore DURATION|off",
    description: "How long to wait after a start before warming up the functions that ran here",
    defaultText: "0s",
    field: "warmRestore",
    parse: (text: string, context: Context): Result.Result<number | "off", string> =>
      text === "off"
        ? Result.succeed(text)
        : duration(3_600_000, "at most one hour, such as 30s or 2m, or off", { allowZero: true })(text, context)
  },
  queue: {
    usage: "--queue embedded|URL",
    description: "Job storage: embedded (on the nodes' local disks) or a postgres:// database URL",
    default: "embedded",
    parse: QueueSetting.store
  },
  kvSize: {
    usage: "--kv-size SIZE",
    description: "Maximum size of all key-value namespaces together",
    defaultText: "1GiB",
    field: "kvMaxBytes",
    parse: (text: string): Result.Result<number, string> =>
      ByteSize.fromString(text).pipe(
        Option.flatMap(ByteSize.toNumber),
        Option.filter((bytes) => bytes > 0),
        Result.fromOption(() => "expected a size with a unit, such as 500MiB or 4GiB")
      ),
    inherit: ({ kvMaxBytes }) => kvMaxBytes === undefined ? undefined : `${kvMaxBytes}B`
  },
  on: {
    ...member.on,
    description:
      "Command to run on an event or query, such as member-failed=./alert.sh or query:load=uptime; repeatable"
  },
  eventHandler: {
    ...member.eventHandler,
    description: "Serf-compatible event handler script; repeatable"
  },
  handlerTimeout: {
    ...member.handlerTimeout,
    description: "Timeout for event handlers"
  },
  releases: {
    usage: "--releases SOURCE",
    description:
      "Where to check for new Shoal releases: a directory, a .tgz file, a release.json URL, npm:NAME or oci://HOST/REPOSITORY",
    default: "none",
    group: "releases",
    parse: UpgradeSettings.source,
    inherit: ({ releases }) => releases?.source
  },
  releasePolicy: {
    usage: "--release-policy POLICY",
    description:
      "Upgrades to accept: patch, minor or any; add `prerelease` to allow prereleases, or `announce` to wait for `shoal upgrade apply`",
    default: "minor",
    group: "releases",
    parse: UpgradeSettings.policy,
    inherit: ({ releases }) => releases && UpgradeSettings.formatPolicy(releases.policy)
  },
  releaseKey: {
    usage: "--release-key KEY",
    description: "Ed25519 public key, or the path to a key file, for verifying release signatures",
    default: "none",
    group: "releases",
    parse: UpgradeSettings.key,
    inherit: ({ releases }) => releases?.key
  },
  releaseShares: {
    usage: "--release-shares SHARES",
    description: "Canary traffic percentage at each upgrade step, such as 10%,50%",
    default: "10%",
    group: "releases",
    parse: UpgradeSettings.shares,
    inherit: ({ releases }) => releases?.plan.shares.map((share) => `${share / 100}%`).join(",")
  },
  releaseHold: {
    usage: "--release-hold DURATION",
    description: "Minimum duration of each canary step",
    default: "1m",
    group: "releases",
    parse: UpgradeSettings.period,
    inherit: ({ releases }) => releases && `${releases.plan.holdMs}ms`
  },
  releaseCalls: {
    usage: "--release-calls N",
    description: "Minimum number of canary calls per step; use 0 to upgrade a cluster that has no traffic",
    default: "100",
    group: "releases",
    parse: UpgradeSettings.calls,
    inherit: ({ releases }) => releases && String(releases.plan.calls)
  },
  releaseDeadline: {
    usage: "--release-deadline DURATION",
    description: "Roll back if the canary is not promoted within this time (pause instead if traffic was too low)",
    defaultText: "1h",
    group: "releases",
    parse: UpgradeSettings.period,
    inherit: ({ releases }) => releases && `${releases.plan.deadlineMs}ms`
  },
  infrastructure: {
    usage: "--infrastructure KIND",
    description: "How to start upgraded nodes: processes, in-place, docker, kubernetes or command:COMMAND",
    defaultText: "in-place",
    group: "releases",
    parse: UpgradeSettings.infrastructure,
    inherit: ({ releases }) => releases?.infrastructure
  },
  logLevel: {
    ...member.logLevel,
    description: `Minimum log level: ${logLevels.join(", ")}`
  }
} as const satisfies Record<SettingName, NodeRow>

export type Key = keyof typeof rows

/** A setting's names and help. */
export interface Setting extends Pick<NodeRow, "description" | "separator" | "inherit"> {
  readonly flag: string
  readonly env: string
  readonly metavar: string
  /** The default value, as shown in the help. */
  readonly default?: string
}

export const settings: Readonly<Record<Key, Setting>> = Record.map(
  rows,
  ({ default: text, ...row }: NodeRow) => {
    const shown = text ?? row.defaultText
    return { ...row, ...namesOf(row), ...(shown === undefined ? {} : { default: shown }) }
  }
)

/** Returns the environment variables that pass a node's inherited settings on to its replacement. */
export const toVariables = (config: NodeConfig): Readonly<Record<string, string>> =>
  Object.fromEntries(
    Object.values(settings).flatMap(({ env, inherit, separator }) => {
      const value = inherit?.(config)
      return value === undefined ? [] : [[env, [value].flat().join(separator)]]
    })
  )
