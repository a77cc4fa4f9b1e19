/** Flags and help for `shoal machine` and its subcommands. */
import { settings } from "../../config/SettingTable.ts"
import { Argument, Command, text, toggle } from "../Cli.ts"
import { nodeFlags } from "./Service.ts"
import { client, loadAndRun } from "./Shared.ts"

const loadRemove = () => import("../commands/MachineRemove.ts")

const { context, json } = client
const shared = { context, dryRun: toggle("dry-run", "Show what would be done, and change nothing"), json }

const add = Command.make("add", {
  destination: Argument.String("destination").pipe(
    Argument.withDescription("USER@HOST, an alias from your SSH configuration, or ssh://USER@HOST:PORT")
  ),
  ...shared,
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
  }),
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
  Command.withDescription("Add and remove servers over SSH"),
  Command.withSubcommands([add, remove, list])
)
