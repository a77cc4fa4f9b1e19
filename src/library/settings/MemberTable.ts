/** Declares the settings that library members share with nodes. `SettingTable` adds their help. PURE. */
import * as HandlerSettings from "./HandlerSettings.ts"
import * as MemberSettings from "./MemberSettings.ts"
import { dayMs, duration, each, oneOf, path, type Row } from "./Setting.ts"

export const logLevels = ["trace", "debug", "info", "warn", "error", "none"] as const

export const rows = {
  name: {
    usage: "--name NAME",
    parse: MemberSettings.name
  },
  bind: {
    usage: "--bind HOST:PORT",
    default: "127.0.0.1:7946",
    parse: MemberSettings.listener
  },
  advertise: {
    usage: "--advertise HOST:PORT",
    parse: MemberSettings.advertised
  },
  join: {
    usage: "--join HOST:PORT",
    separator: ",",
    parse: MemberSettings.seeds
  },
  datagramSize: {
    usage: "--datagram-size BYTES",
    field: "datagramBytes",
    parse: MemberSettings.datagramSize
  },
  minorityTimeout: {
    usage: "--minority-timeout DURATION",
    field: "minorityTimeoutMs",
    parse: duration(3_600_000, "1ms to one hour, such as 30s")
  },
  profile: {
    usage: "--profile lan|wan|local",
    default: "lan",
    parse: oneOf(["lan", "wan", "local"])
  },
  tag: {
    usage: "--tag KEY=VALUE",
    separator: ",",
    field: "tags",
    parse: MemberSettings.tags
  },
  release: {
    usage: "--release VERSION",
    parse: MemberSettings.identifier
  },
  label: {
    usage: "--label LABEL",
    default: "shoal",
    parse: MemberSettings.identifier
  },
  membersFile: {
    usage: "--members-file FILE",
    parse: path
  },
  on: {
    usage: "--on EVENT=COMMAND",
    separator: "\n",
    group: "handlers",
    parse: each(HandlerSettings.handler("shoal"))
  },
  eventHandler: {
    usage: "--event-handler [EVENT=]SCRIPT",
    separator: "\n",
    group: "handlers",
    parse: each(HandlerSettings.handler("serf"))
  },
  handlerTimeout: {
    usage: "--handler-timeout DURATION",
    default: "1m",
    group: "handlers",
    parse: duration(dayMs, "at most 24 hours, such as 30s or 10m")
  },
  logLevel: {
    usage: "--log-level LEVEL",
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
    "appPorts",
    "keepAlive",
    "fastHttp",
    "requestLog",
    "rpc",
    "data",
    "dataDir",
    "masterTimeout",
    "linger",
    "warmRestore",
    "queue",
    "kvSize",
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
