/** Flags and help for `shoal offsite` and its subcommands. */
import { Command, optionalArgument, text, toggle } from "../parser/Cli.ts"
import { client, runClient } from "./Shared.ts"

const load = () => import("../commands/Offsite.ts")

export const bucket = {
  endpoint: text({
    flag: "endpoint",
    metavar: "URL",
    description: "Address of the S3-compatible service",
    default: "Amazon S3",
    env: "AWS_ENDPOINT_URL"
  }),
  region: text({
    flag: "region",
    metavar: "NAME",
    description: "The bucket's region",
    default: "us-east-1",
    env: "AWS_REGION"
  }),
  addressing: text({
    flag: "addressing",
    metavar: "STYLE",
    description: "Put the bucket's name in the path, or in the host name with `virtual`",
    default: "path"
  })
}

const passphraseFile = text({
  flag: "passphrase-file",
  metavar: "FILE",
  description: "Passphrase that encrypts the backups"
})

const enable = Command.make("enable", {
  destination: optionalArgument("destination", "s3://BUCKET/PREFIX, or the absolute path of a directory on the node"),
  passphraseFile,
  schedule: text({
    flag: "schedule",
    metavar: "CRON",
    description: "When to take a backup, in UTC",
    default: "0 3 * * *"
  }),
  keep: text({ flag: "keep", metavar: "COUNT", description: "Number of backups to keep", default: "14" }),
  adopt: toggle("adopt", "Treat every backup with this cluster's ID as its own, even if a copy of the cluster took it"),
  discardNewer: toggle("discard-newer", "With --adopt, keep this cluster's data even if those backups may be newer"),
  dryRun: toggle("dry-run", "Show the new settings and the backups that they would delete"),
  ...bucket,
  ...client
}, (flags) => runClient(flags, load, (_) => _.enable(flags))).pipe(
  Command.withDescription(
    "Schedule backups, or change some settings, and take one; reads AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
  ),
  Command.withExamples([
    { command: "shoal offsite enable s3://backups/shop --passphrase-file passphrase.txt" },
    { command: "shoal offsite enable --keep 30", description: "Change one setting, and keep the others" }
  ])
)

const list = Command.make("list", {
  destination: optionalArgument(
    "destination",
    "A bucket, or a directory on this machine, instead of the cluster's destination"
  ),
  passphraseFile,
  ...bucket,
  ...client
}, (flags) => runClient(flags, load, (_) => _.list(flags)))
  .pipe(Command.withDescription("List the stored backups, with their clusters and what they lack"))

const status = Command.make("status", client, (flags) => runClient(flags, load, (_) => _.status(flags)))
  .pipe(Command.withDescription("Show the schedule and the last good backup (the default)"))

const run = Command.make("run", client, (flags) => runClient(flags, load, (_) => _.run(flags)))
  .pipe(Command.withDescription("Take a backup now, and wait until it has been verified"))

const disable = Command.make("disable", client, (flags) => runClient(flags, load, (_) => _.disable(flags)))
  .pipe(Command.withDescription("Stop taking backups, and forget the credentials; the stored backups remain"))

export const offsite = Command.make("offsite", client, (flags) => runClient(flags, load, (_) => _.status(flags))).pipe(
  Command.withDescription("Send encrypted backups to a bucket or a directory on a schedule"),
  Command.withSubcommands([enable, status, list, run, disable])
)
