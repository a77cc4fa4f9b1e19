/** Flags and help for the commands that run real or simulated nodes. */
import * as Struct from "effect/Struct"
import { type Key, settings } from "../../platform/config/SettingTable.ts"
import * as KeyOption from "../input/KeyOption.ts"
import { Argument, Command, Flag, text, texts, toggle } from "../parser/Cli.ts"
import { loadAndRun, migrationFlags } from "./Shared.ts"

const config = text({
  flag: "config",
  metavar: "FILE",
  description: "JSON configuration file; flags and environment variables take precedence",
  env: "SHOAL_CONFIG"
})

const keyFlags = { key: text(KeyOption.key), keyFile: text(KeyOption.keyFile) }

/** One flag per setting. The help lists the cluster key flags after --label. */
const settingFlags = Object.fromEntries(
  Object.entries(settings).flatMap(([key, setting]) => [
    [key, setting.separator === undefined ? text(setting) : texts(setting)],
    ...key === "label" ? Object.entries(keyFlags) : []
  ])
) as Record<Key, Flag.Flag<string | ReadonlyArray<string> | undefined>> & typeof keyFlags

/** The fast parser in `UpArguments` must also know each flag that is added here instead of in `SettingTable`. */
export const upFlags = {
  ...settingFlags,
  config,
  json: toggle("json", "Print JSON, one object per line"),
  dieWithParent: Flag.withHidden(toggle("die-with-parent", "Leave the cluster when stdin closes"))
}

export const up = Command.make(
  "up",
  upFlags,
  (flags) => loadAndRun(() => import("../commands/Up.ts"), ({ up }) => up(flags))
).pipe(
  Command.withDescription("Start a node"),
  Command.withExamples([
    { command: "shoal up", description: "Start the first node of a cluster" },
    {
      command: "shoal up --bind 127.0.0.1:7947 --http 127.0.0.1:8081 --join 127.0.0.1:7946",
      description: "Add a second node on the same machine"
    }
  ])
)

export const agent = Command.make("agent", {
  ...Struct.pick(upFlags, ["name", "bind", "advertise", "join"]),
  http: text({
    ...settings.http,
    env: "SHOAL_AGENT_HTTP",
    description: "HTTP address for the admin API; other commands connect to 127.0.0.1:8080 by default",
    default: "none"
  }),
  ...Struct.pick(upFlags, ["adminAuth", "datagramSize", "profile", "tag", "release", "label", "key", "keyFile"]),
  dataDir: text({
    ...settings.dataDir,
    description: "Directory for persisting the member list and keys across restarts",
    default: "none"
  }),
  ...Struct.pick(upFlags, ["membersFile", "on", "eventHandler", "handlerTimeout", "logLevel", "config", "json"])
}, (flags) => loadAndRun(() => import("../commands/Agent.ts"), (_) => _.agent(flags))).pipe(
  Command.withDescription("Run a membership-only node, which tracks the cluster's members but runs no functions"),
  Command.withExamples([
    { command: "shoal agent --bind 127.0.0.1:0 --name watcher --join 127.0.0.1:7946 --members-file members.json" },
    { command: "shoal agent --http 127.0.0.1:8080 --on query:load=uptime" }
  ])
)

export const dev = Command.make("dev", {
  files: Argument.String("files").pipe(
    Argument.variadic(),
    Argument.withDescription("Functions or projects to deploy and watch; by default, the one in this directory")
  ),
  nodes: text({
    flag: "nodes",
    metavar: "N",
    description: "Number of nodes, 1 to 32",
    default: "1, or 3 with --upgrade"
  }),
  port: text({
    flag: "port",
    metavar: "PORT",
    description: "HTTP port of the first node; the rest use consecutive ports; 0 picks free ports",
    default: "8080"
  }),
  dataDir: text({
    flag: "data-dir",
    metavar: "DIR",
    description: "Directory for node data, preserved on exit",
    default: "a temporary directory"
  }),
  logLevel: text({ ...settings.logLevel, default: "warn" }),
  inspect: toggle("inspect", "Run one node, and let a debugger attach to each Node.js function"),
  inspectPort: text({
    flag: "inspect-port",
    metavar: "PORT",
    description: "Debugger port of the first function; the rest use consecutive ports",
    default: "9229"
  }),
  type: text({ flag: "type", metavar: "TYPE", description: "Handler type, as for deploy", default: "detected" }),
  environment: text({
    flag: "environment",
    metavar: "NAME",
    description: "Use one of the environments in function.json"
  }),
  group: text({ flag: "group", metavar: "NAME", description: "Run the functions in this group, as for deploy" }),
  ...migrationFlags,
  upgrade: toggle("upgrade", "Demonstrate a cluster upgrade under load and count failed calls"),
  ...keyFlags,
  json: toggle("json", "Print JSON, one object per line")
}, (flags) => loadAndRun(() => import("../dev/Dev.ts"), ({ dev }) => dev(flags))).pipe(
  Command.withDescription("Run functions locally, and redeploy them when their files change"),
  Command.withExamples([{ command: "shoal dev --nodes 5 hello.ts" }, { command: "shoal dev --upgrade" }])
)

export const simulate = Command.make("simulate", {
  scenario: text({ flag: "scenario", metavar: "NAME", description: "Scenario to run, from --list", default: "crash" }),
  nodes: text({
    flag: "nodes",
    metavar: "N",
    description: "Number of members, 2 to 20000",
    default: "set by the scenario"
  }),
  seed: text({
    flag: "seed",
    metavar: "S",
    description: "Random seed for the first run, incremented for each later run",
    default: "1"
  }),
  runs: text({ flag: "runs", metavar: "R", description: "Number of runs", default: "1" }),
  profile: text({
    flag: "profile",
    metavar: "NAME",
    description: "Failure detection preset: lan, wan or local",
    default: "lan"
  }),
  settings: text({
    flag: "settings",
    metavar: "NAME",
    description: "Protocol variant: shoal, lifeguard or swim",
    default: "shoal"
  }),
  loss: text({ flag: "loss", metavar: "SHARE", description: "Packet loss rate, such as 0.2 or 20%" }),
  duration: text({ flag: "duration", metavar: "DURATION", description: "Scenario-specific duration; see --list" }),
  count: text({ flag: "count", metavar: "N", description: "Scenario-specific count; see --list" }),
  set: texts({ flag: "set", metavar: "NAME=VALUE", description: "Protocol setting; repeatable" }),
  plan: text({
    flag: "plan",
    metavar: "FILE",
    description: "Run a simulation plan from a JSON file, such as one written by --save"
  }),
  plot: text({ flag: "plot", metavar: "FILE", description: "Write a plot to this .svg or .html file" }),
  save: text({
    flag: "save",
    metavar: "DIR",
    description: "Save a minimal reproduction of a failed run to this directory"
  }),
  bytes: toggle("bytes", "Encode and decode every simulated datagram, as real nodes do"),
  fast: toggle("fast", "Skip invariant checks and stop once the cluster converges"),
  list: toggle("list", "List the scenarios"),
  json: toggle("json", "Print JSON")
}, (flags) => loadAndRun(() => import("../commands/Simulate.ts"), ({ simulate }) => simulate(flags))).pipe(
  Command.withDescription("Simulate a cluster in virtual time and report how quickly changes spread"),
  Command.withExamples([
    { command: "shoal simulate --nodes 100 --runs 100" },
    { command: "shoal simulate --scenario steady --nodes 100 --loss 20% --duration 10m" }
  ])
)
