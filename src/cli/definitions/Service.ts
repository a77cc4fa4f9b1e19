/** Flags and help for `shoal service` and its subcommands. */
import * as Struct from "effect/Struct"
import { settings } from "../../platform/config/SettingTable.ts"
import { Command, text, toggle } from "../parser/Cli.ts"
import { upFlags } from "./Nodes.ts"
import { client, loadAndRun } from "./Shared.ts"

const load = () => import("../commands/Service.ts")

export const nodeFlags = {
  ...Struct.omit(upFlags, ["dataDir", "dieWithParent", "json"]),
  rpc: text({ ...settings.rpc, default: "host of --bind, and its port + 1" }),
  data: text({ ...settings.data, default: "host of --bind, and its port + 2" })
}

const install = Command.make(
  "install",
  {
    ...nodeFlags,
    dryRun: toggle("dry-run", "Check the settings on this machine, and change nothing"),
    json: client.json
  },
  (flags) => loadAndRun(load, (_) => _.install(flags))
).pipe(
  Command.withDescription("Install or reconfigure a node that starts at boot; accepts the same flags as `shoal up`"),
  Command.withExamples([{
    command: "sudo shoal service install --bind 10.0.0.0/8:7946 --join 10.0.0.1:7946 < cluster.key",
    description: "Add this machine to a cluster"
  }])
)

const uninstall = Command.make(
  "uninstall",
  { json: client.json },
  (flags) => loadAndRun(load, (_) => _.uninstall(flags))
).pipe(Command.withDescription("Stop the node and remove its systemd units, keeping its settings and data"))

export const service = Command.make("service").pipe(
  Command.withDescription("Run a node as a systemd service"),
  Command.withSubcommands([install, uninstall])
)
