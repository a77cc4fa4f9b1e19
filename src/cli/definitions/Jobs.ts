/** Flags and help for `shoal jobs` and its subcommands. */
import { Argument, Command, optionalArgument, text, texts, toggle } from "../parser/Cli.ts"
import { client, runClient } from "./Shared.ts"

const load = () => import("../commands/Jobs.ts")

const id = Argument.String("id").pipe(Argument.withDescription("The job's call ID"))

const name = optionalArgument("name", "Function name; omit it to list the jobs of all functions")
const limit = text({ flag: "limit", metavar: "N", description: "Maximum number of jobs to show", default: "50" })

const list = Command.make("list", {
  name,
  state: texts({
    flag: "state",
    metavar: "STATE",
    description: "Filter by state: waiting, running, succeeded, dead or cancelled; repeatable"
  }),
  limit,
  ...client
}, (flags) => runClient(flags, load, (_) => _.list(flags))).pipe(
  Command.withDescription("List jobs, newest first"),
  Command.withExamples([{ command: "shoal jobs list mailer --state dead" }])
)

const show = Command.make("show", { id, ...client }, (flags) => runClient(flags, load, (_) => _.show(flags))).pipe(
  Command.withDescription("Show a job's state, last error and request")
)

const selection = (all: string) => ({
  id: Argument.String("id").pipe(Argument.withDescription("The job's call ID, or a function name with --all")),
  all: toggle("all", all),
  ...client
})

const retry = Command.make(
  "retry",
  selection("Retry all of a function's dead jobs"),
  (flags) => runClient(flags, load, (_) => _.change("retry", flags))
).pipe(
  Command.withDescription("Requeue a dead or cancelled job, or run a waiting job now"),
  Command.withExamples([{ command: "shoal jobs retry mailer --all" }])
)

const cancel = Command.make(
  "cancel",
  {
    dead: toggle("dead", "With --all, cancel the dead jobs instead"),
    ...selection("Cancel all of a function's waiting jobs")
  },
  (flags) => runClient(flags, load, (_) => _.change(flags.dead ? "cancelDead" : "cancel", flags))
).pipe(Command.withDescription("Cancel a job and prevent further attempts"))

const held = Command.make(
  "held",
  { name, limit, ...client },
  (flags) => runClient(flags, load, (_) => _.list({ ...flags, state: [], held: true }))
).pipe(Command.withDescription("List the jobs that are held because their node was away for about a day or more"))

const resolveHeld = (action: "release" | "discard", description: string) =>
  Command.make(action, {
    id: optionalArgument("id", "The job's call ID, or optionally a function name with --all"),
    all: toggle("all", "Apply to all held jobs"),
    ...client
  }, (flags) => runClient(flags, load, (_) => _.change(action, flags))).pipe(Command.withDescription(description))

const release = resolveHeld("release", "Let a held job run when it is due")
const discard = resolveHeld("discard", "Cancel a held job")

export const jobs = Command.make("jobs", client, (flags) => runClient(flags, load, (_) => _.queues(flags))).pipe(
  Command.withDescription("Count, list, retry and cancel background jobs"),
  Command.withSubcommands([list, show, retry, cancel, held, release, discard])
)
