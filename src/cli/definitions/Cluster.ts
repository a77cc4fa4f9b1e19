/** Flags and help for the commands that inspect and manage a cluster. */
import { Argument, Command, Flag, optionalArgument, text, texts, toggle } from "../parser/Cli.ts"
import { bucket } from "./Offsite.ts"
import { accept, client, loadAndRun, onNode, runClient } from "./Shared.ts"

export const members = Command.make(
  "members",
  {
    tag: texts({ flag: "tag", metavar: "KEY=VALUE", description: "List only members with this tag; repeatable" }),
    status: texts({
      flag: "status",
      metavar: "STATUS",
      description: "Filter by status: alive, suspect, dead or left; repeatable"
    }),
    name: texts({ flag: "name", metavar: "NAME", description: "List only this member; repeatable" }),
    ...client
  },
  (flags) => runClient(flags, () => import("../commands/Inspect.ts"), (_) => _.members(flags))
).pipe(
  Command.withDescription("List cluster members")
)

export const status = Command.make(
  "status",
  { onNode, ...client },
  (flags) => runClient(flags, () => import("../commands/Inspect.ts"), (_) => _.status(flags))
).pipe(
  Command.withDescription("Show the cluster's status as seen by one node")
)

export const doctor = Command.make(
  "doctor",
  { onNode, ...client },
  (flags) => loadAndRun(() => import("../commands/Doctor.ts"), (_) => _.doctor(flags))
).pipe(
  Command.withDescription("Diagnose every node and suggest fixes")
)

export const ui = Command.make("ui", {
  noOpen: toggle("no-open", "Print the URL and token without opening a browser"),
  ...client
}, (flags) => runClient(flags, () => import("../commands/Ui.ts"), (_) => _.ui(flags))).pipe(
  Command.withDescription("Open the dashboard in a browser and print its login token")
)

export const upgrade = Command.make("upgrade", {
  action: optionalArgument(
    "action",
    "status, apply, promote, pause, resume, abort, retry or finalize (default: status)"
  ),
  version: optionalArgument("version", "Version to install; defaults to the latest allowed by the release policy"),
  follow: Flag.withAlias(toggle("follow", "Print progress until the upgrade finishes"), "f"),
  accept,
  ...client
}, (flags) => runClient(flags, () => import("../commands/Upgrade.ts"), (_) => _.upgrade(flags))).pipe(
  Command.withDescription("Upgrade the cluster to a newer version of Shoal"),
  Command.withExamples([{ command: "shoal upgrade status -f" }, { command: "shoal upgrade apply" }])
)

const archive = {
  file: Argument.String("file").pipe(Argument.withDescription("Path to the backup file (a tar archive)")),
  passphraseFile: text({
    flag: "passphrase-file",
    metavar: "FILE",
    description: "Passphrase file; lets you restore secrets without the cluster key"
  }),
  allowMissing: toggle("allow-missing", "Continue if code, assets or a volume's current data are missing")
}

export const backup = Command.make(
  "backup",
  { ...archive, ...client },
  (flags) => runClient(flags, () => import("../commands/Backup.ts"), (_) => _.backup(flags))
).pipe(Command.withDescription("Save all functions to a file, with their versions, secrets and data"))

export const restore = Command.make("restore", {
  ...archive,
  file: Argument.String("file").pipe(
    Argument.withDescription("A backup file, or the directory or s3://BUCKET/PREFIX of off-site backups")
  ),
  names: Argument.String("name").pipe(Argument.variadic(), Argument.withDescription("Restore only these functions")),
  overwrite: toggle("overwrite", "Switch existing functions to the versions in the backup"),
  overwriteVolumes: toggle("overwrite-volumes", "Replace existing volumes, after saving their data in a snapshot"),
  skipDamaged: toggle("skip-damaged", "Use older backups in place of a destination's damaged ones"),
  keepCode: toggle("keep-code", "Restore the data of functions that now have another version, and leave their code"),
  namespaces: texts({
    flag: "namespace",
    metavar: "NAME[=NEW]",
    description: "Restore only this key-value namespace, optionally under a new name"
  }),
  overwriteKeys: toggle("overwrite-keys", "Replace existing keys in the key-value store"),
  skipKv: toggle("skip-kv", "Do not restore the key-value store"),
  fromCluster: text({
    flag: "from-cluster",
    metavar: "ID",
    description: "Use the backups of this cluster, from `shoal offsite list`"
  }),
  ...bucket,
  skipTokens: toggle("skip-tokens", "Do not restore access tokens"),
  skipSecrets: toggle("skip-secrets", "Restore everything except secrets"),
  dryRun: toggle("dry-run", "Verify the backup and show what would change"),
  ...client
}, (flags) => runClient(flags, () => import("../commands/Restore.ts"), (_) => _.restore(flags))).pipe(
  Command.withDescription("Restore functions from a backup into a new or running cluster"),
  Command.withExamples([{ command: "shoal restore shoal.tar hello", description: "Restore a single function" }])
)

export const leave = Command.make(
  "leave",
  { onNode, ...client },
  (flags) => runClient(flags, () => import("../commands/Leave.ts"), (_) => _.leave(flags))
).pipe(
  Command.withDescription("Gracefully leave the cluster and shut down the node")
)

export const forget = Command.make("forget", {
  name: Argument.String("name").pipe(Argument.withDescription("Name of the failed member, from `shoal members`")),
  ...client
}, (flags) => runClient(flags, () => import("../commands/Forget.ts"), (_) => _.forget(flags))).pipe(
  Command.withDescription("Mark a failed member as permanently gone"),
  Command.withExamples([{ command: "shoal forget n3" }])
)

export const handover = Command.make("handover", {
  to: text({ flag: "to", metavar: "NODE", description: "Member that should become master" }),
  ...client
}, (flags) => runClient(flags, () => import("../commands/Handover.ts"), (_) => _.handover(flags))).pipe(
  Command.withDescription("Transfer the master role to another member without interrupting calls"),
  Command.withExamples([{ command: "shoal handover --to n2" }])
)
