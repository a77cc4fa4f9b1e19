/** Flags and help for `shoal schedules` and its subcommands. */
import { Argument, Command, optionalArgument } from "../parser/Cli.ts"
import { client, runClient } from "./Shared.ts"

const load = () => import("../commands/Schedules.ts")

const name = Argument.String("name").pipe(Argument.withDescription("Function name"))

const list = Command.make("list", client, (flags) => runClient(flags, load, (_) => _.list(flags))).pipe(
  Command.withDescription("List schedules with their next and last runs (the default)")
)

const show = Command.make("show", { name, ...client }, (flags) => runClient(flags, load, (_) => _.show(flags))).pipe(
  Command.withDescription("Show a function's schedules, with their policies and skipped runs")
)

const run = Command.make("run", {
  name,
  schedule: optionalArgument("schedule", "Cron expression or ID, if the function has several schedules"),
  ...client
}, (flags) => runClient(flags, load, (_) => _.run(flags))).pipe(
  Command.withDescription("Run a schedule now, as a background job"),
  Command.withExamples([{ command: "shoal schedules run report" }])
)

export const schedules = Command.make("schedules", client, (flags) => runClient(flags, load, (_) => _.list(flags)))
  .pipe(
    Command.withDescription("List schedules, or run one now"),
    Command.withSubcommands([list, show, run])
  )
