/** Flags and help for `shoal workflows` and its subcommands. */
import { Argument, Command, optionalArgument, text, texts, toggle } from "../parser/Cli.ts"
import { client, runClient } from "./Shared.ts"

const load = () => import("../commands/Workflows.ts")

const name = optionalArgument("name", "Function name; omit it for all functions")

const selection = {
  id: Argument.String("id").pipe(Argument.withDescription("The execution's ID, or its key")),
  function: text({ flag: "function", metavar: "NAME", description: "The function, if several have this ID or key" }),
  workflow: text({ flag: "workflow", metavar: "NAME", description: "The workflow, if several have this ID or key" }),
  ...client
}

const list = Command.make("list", {
  name,
  workflow: text({ flag: "workflow", metavar: "NAME", description: "Filter by workflow" }),
  // Every client command has `--key`, for the cluster's key.
  executionKey: text({
    flag: "execution-key",
    metavar: "KEY",
    description: "Find by idempotency key, or by a plain instance's ID"
  }),
  state: texts({
    flag: "state",
    metavar: "STATE",
    description: "Filter by state: running, suspended, waiting, unstarted, failed, cancelled or succeeded; repeatable"
  }),
  limit: text({ flag: "limit", metavar: "N", description: "Maximum number of executions to show", default: "50" }),
  ...client
}, (flags) => runClient(flags, load, (_) => _.list(flags))).pipe(
  Command.withDescription("List executions by function and store, unfinished ones first"),
  Command.withExamples([
    { command: "shoal workflows list shop --state failed" },
    { command: "shoal workflows list --execution-key order-1042" }
  ])
)

const show = Command.make("show", selection, (flags) => runClient(flags, load, (_) => _.show(flags))).pipe(
  Command.withDescription("Show an execution's state and steps")
)

const cancel = Command.make(
  "cancel",
  { force: toggle("force", "End it at once, without its compensations, and leave its children running"), ...selection },
  (flags) => runClient(flags, load, (_) => _.cancel(flags))
).pipe(
  Command.withDescription(
    "Interrupt an execution, which runs its compensations, or dismiss one that has failed with a defect"
  )
)

const resume = Command.make("resume", selection, (flags) => runClient(flags, load, (_) => _.resume(flags))).pipe(
  Command.withDescription("Resume an execution that a failure has suspended")
)

const retry = Command.make("retry", selection, (flags) => runClient(flags, load, (_) => _.retry(flags))).pipe(
  Command.withDescription("Continue a failed execution from its failed step")
)

const wake = Command.make("wake", { name, ...client }, (flags) => runClient(flags, load, (_) => _.wake(flags))).pipe(
  Command.withDescription("Replace the executions' jobs, if those were lost, and retry stuck ones now")
)

export const workflows = Command.make("workflows", client, (flags) => runClient(flags, load, (_) => _.counts(flags)))
  .pipe(
    Command.withDescription("Count, list, show, retry and cancel workflow executions"),
    Command.withSubcommands([list, show, cancel, resume, retry, wake])
  )
