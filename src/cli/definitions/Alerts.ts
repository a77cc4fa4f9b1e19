/** Flags and help for `shoal alerts` and its subcommands. */
import { Command, text, toggle } from "../parser/Cli.ts"
import { client, runClient } from "./Shared.ts"

const load = () => import("../commands/Alerts.ts")

const off = toggle("off", "Forget the URL")

const webhook = Command.make("webhook", {
  format: text({
    flag: "format",
    metavar: "json|text",
    description: "Body of the requests: json for Slack and Discord, or text for ntfy",
    default: "text if the host name contains ntfy"
  }),
  off,
  ...client
}, (flags) => runClient(flags, load, (_) => _.webhook(flags))).pipe(
  Command.withDescription("Send each failure and recovery to a URL, which is read from a prompt or stdin"),
  Command.withExamples([{ command: "shoal alerts webhook < slack-url.txt" }])
)

const heartbeat = Command.make(
  "heartbeat",
  { off, ...client },
  (flags) => runClient(flags, load, (_) => _.heartbeat(flags))
)
  .pipe(Command.withDescription("Request a URL every minute while the cluster runs; it is read from a prompt or stdin"))

const warnings = Command.make(
  "warnings",
  { off: toggle("off", "Send only failures"), ...client },
  (flags) => runClient(flags, load, (_) => _.warnings(flags))
)
  .pipe(Command.withDescription("Also send warnings, such as a slowdown or a partial failure, to the webhook"))

const test = Command.make("test", client, (flags) => runClient(flags, load, (_) => _.test(flags)))
  .pipe(Command.withDescription("Send a test notification and a heartbeat"))

const status = Command.make("status", client, (flags) => runClient(flags, load, (_) => _.status(flags)))
  .pipe(Command.withDescription("Show the settings and the announced failures (the default)"))

export const alerts = Command.make("alerts", client, (flags) => runClient(flags, load, (_) => _.status(flags))).pipe(
  Command.withDescription("Get notified when a check fails"),
  Command.withSubcommands([webhook, heartbeat, warnings, test, status])
)
