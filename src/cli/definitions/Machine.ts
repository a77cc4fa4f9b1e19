/** Flags and help for `shoal machine` and its subcommands. */
import * as Struct from "effect/Struct"
import { settings } from "../../platform/config/SettingTable.ts"
import { Argument, Command, text, toggle } from "../parser/Cli.ts"
import { nodeFlags } from "./Service.ts"
import { accept, client, loadAndRun } from "./Shared.ts"

const loadRemove = () => import("../commands/MachineRemove.ts")

const { context, json } = client
const shared = { context, dryRun: toggle("dry-run", "Show what would be done, and change nothing"), json }

const force = toggle("force", "Restart a node even if another machine is down")

const nodeJs = {
  nodeVersion: text({
    flag: "node-version",
    metavar: "VERSION",
    description: "Node.js version to install",
    default: "the cluster's, or this computer's"
  }),
  nodeMirror: text({
    flag: "node-mirror",
    metavar: "URL",
    description: "Where to download Node.js",
    default: "https://nodejs.org/dist",
    env: "SHOAL_NODE_MIRROR"
  }),
  nodeArchive: text({
    flag: "node-archive",
    metavar: "FILE",
    description: "Official Node.js .tar.gz to install, with SHASUMS256.txt in the same directory"
  })
}

const add = Command.make("add", {
  destination: Argument.String("destination").pipe(
    Argument.withDescription("USER@HOST, an alias from your SSH configuration, or ssh://USER@HOST:PORT")
  ),
  ...shared,
  force,
  ...nodeJs,
  ...nodeFlags,
  name: text({ ...settings.name, default: "the machine's host name" }),
  bind: text({ ...settings.bind, default: "a private address, port 7946" }),
  public: text({ ...settings.public, default: ":80; none turns it off" }),
  publicTls: text({ ...settings.publicTls, default: ":443; none turns it off" }),
  isolation: text({ ...settings.isolation, default: "required" })
}, (flags) => loadAndRun(() => import("../commands/MachineAdd.ts"), (_) => _.add(flags))).pipe(
  Command.withDescription("Install or update a node over SSH; the first machine creates the cluster and saves a login"),
  Command.withExamples([
    { command: "shoal machine add root@203.0.113.1 --acme-email ops@example.com", description: "Create a cluster" },
    { command: "shoal machine add root@203.0.113.2", description: "Add a machine with the same settings" }
  ])
)

const loadSet = () => import("../commands/MachineSet.ts")

const set = Command.make("set", {
  ...Struct.omit(nodeFlags, [
    "name",
    "bind",
    "advertise",
    "join",
    "http",
    "rpc",
    "data",
    "tag",
    "membersFile",
    "key",
    "keyFile"
  ]),
  config: text({ flag: "config", metavar: "FILE", description: "JSON file with the settings to change" }),
  ...shared,
  force,
  accept
}, (flags) => loadAndRun(loadSet, (_) => _.set(flags))).pipe(
  Command.withDescription("Change settings on every machine, one at a time, and undo the change if it fails"),
  Command.withExamples([
    { command: "shoal machine set --admin-domain admin.example.com" },
    { command: "shoal machine set --grant shop=/srv/uploads:rw", description: "Add a grant and keep the others" }
  ])
)

const unset = Command.make("unset", {
  names: Argument.String("setting").pipe(
    Argument.variadic(),
    Argument.withDescription("Flag name without dashes, or NAME=VALUE for one value of a repeatable flag")
  ),
  ...shared,
  force,
  accept
}, (flags) => loadAndRun(loadSet, (_) => _.unset(flags))).pipe(
  Command.withDescription("Remove settings from every machine"),
  Command.withExamples([
    { command: "shoal machine unset admin-domain" },
    { command: "shoal machine unset grant=shop", description: "Remove the grants of one function" }
  ])
)

const upgrade = Command.make("upgrade", {
  finalize: toggle("finalize", "Give up the rollback, enable new features, and update each machine's service and CLI"),
  releaseHold: text({
    flag: "release-hold",
    metavar: "DURATION",
    description: "Change how long the canary is watched",
    default: "1m"
  }),
  ...nodeJs,
  nodeVersion: text({
    flag: "node-version",
    metavar: "VERSION",
    description: "Also move every machine to this Node.js"
  }),
  ...shared,
  accept
}, (flags) => loadAndRun(() => import("../commands/MachineUpgrade.ts"), (_) => _.upgrade(flags))).pipe(
  Command.withDescription("Upgrade every machine to this CLI's release, starting with a canary")
)

const remove = Command.make("remove", {
  name: Argument.String("name").pipe(Argument.withDescription("Name of the machine's node")),
  force: toggle("force", "If the node is down, forget the machine without connecting to it"),
  ...shared
}, (flags) => loadAndRun(loadRemove, (_) => _.remove(flags))).pipe(
  Command.withDescription("Hand over a machine's data, take it out of the cluster and uninstall Shoal")
)

const list = Command.make("list", { context, json }, (flags) => loadAndRun(loadRemove, (_) => _.list(flags))).pipe(
  Command.withDescription("List the machines of the saved login")
)

export const machine = Command.make("machine").pipe(
  Command.withDescription("Add, change, upgrade and remove servers over SSH"),
  Command.withSubcommands([add, set, unset, upgrade, remove, list])
)
