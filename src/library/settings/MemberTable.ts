/** Declares the settings that library members share with nodes. PURE. */
import * as HandlerSettings from "./HandlerSettings.ts"
import * as MemberSettings from "./MemberSettings.ts"
import { dayMs, duration, each, oneOf, path, type Row } from "./Setting.ts"

export const logLevels = ["trace", "debug", "info", "warn", "error", "none"] as const

export const rows = {
  name: {
    usage: "--name NAME",
    description: "Node name, unique within the cluster",
    defaultText: "host name and gossip port",
    parse: MemberSettings.name
  },
  bind: {
    usage: "--bind HOST:PORT",
    description: "UDP and TCP address for gossip; HOST may be an interface (eth0) or a subnet (10.0.0.0/8)",
    default: "127.0.0.1:7946",
    parse: MemberSettings.listener
  },
  advertise: {
    usage: "--advertise HOST:PORT",
    description: "Gossip address to advertise to other members",
    defaultText: "the bound address",
    parse: MemberSettings.advertised
  },
  join: {
    usage: "--join HOST:PORT",
    description: "Join the cluster through this gossip address, retrying until it responds; repeatable",
    separator: ",",
    parse: MemberSettings.seeds
  },
  datagramSize: {
    usage: "--datagram-size BYTES",
    description: "Maximum gossip datagram size; adjust it for networks with an unusual MTU",
    defaultText: "1400",
    field: "datagramBytes",
    parse: MemberSettings.datagramSize
  },
  profile: {
    usage: "--profile lan|wan|local",
    description: "Failure detection preset",
    default: "lan",
    parse: oneOf(["lan", "wan", "local"])
  },
  tag: {
    usage: "--tag KEY=VALUE",
    description: "Tag to advertise to other members; repeatable",
    separator: ",",
    field: "tags",
    parse: MemberSettings.tags
  },
  release: {
    usage: "--release VERSION",
    description: "Version to advertise to other members",
    defaultText: "the Shoal version",
    parse: MemberSettings.identifier
  },
  label: {
    usage: "--label LABEL",
    description: "Label that identifies the cluster; nodes with a different label cannot join",
    default: "shoal",
    parse: MemberSettings.identifier
  },
  membersFile: {
    usage: "--members-file FILE",
    description: "Write the member list to this JSON file whenever the list changes",
    parse: path
  },
  on: {
    usage: "--on EVENT=COMMAND",
    description:
      "Command to run on an event or query, such as member-failed=./alert.sh or query:load=uptime; repeatable",
    separator: "\n",
    group: "handlers",
    parse: each(HandlerSettings.handler("shoal"))
  },
  eventHandler: {
    usage: "--event-handler [EVENT=]SCRIPT",
    description: "Serf-compatible event handler script; repeatable",
    separator: "\n",
    group: "handlers",
    parse: each(HandlerSettings.handler("serf"))
  },
  handlerTimeout: {
    usage: "--handler-timeout DURATION",
    description: "Timeout for event handlers",
    default: "1m",
    group: "handlers",
    parse: duration(dayMs, "at most 24 hours, such as 30s or 10m")
  },
  logLevel: {
    usage: "--log-level LEVEL",
    description: `Minimum log level: ${logLevels.join(", ")}`,
    default: "info",
    parse: oneOf(logLevels)
  }
} as const satisfies Record<string, Row>

/** The settings that only a node reads. A member ignores them, so that it can share a configuration file with a node. */
export const nodeSettings = {
  single: [
    "http",
    "public",
    "publicTls",
    "adminDomain",
    "acmeEmail",
    "acmeDirectory",
    "acmeCa",
    "adminAuth",
    "isolation",
    "cgroup",
    "keepAlive",
    "fastHttp",
    "requestLog",
    "rpc",
    "data",
    "dataDir",
    "masterTimeout",
    "linger",
    "queue",
    "releases",
    "releasePolicy",
    "releaseKey",
    "releaseShares",
    "releaseHold",
    "releaseCalls",
    "releaseDeadline",
    "infrastructure"
  ],
  repeatable: ["grant", "trustProxy"]
} as const

/** The name of every setting. */
export type SettingName = keyof typeof rows | typeof nodeSettings[keyof typeof nodeSettings][number]
