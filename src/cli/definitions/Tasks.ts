/** Flags and help for the commands that change, restart and run commands of a deployed function. */
import * as OptionFlags from "../options/OptionFlags.ts"
import { Argument, Command, text, texts, toggle } from "../parser/Cli.ts"
import { envFlags, functionName } from "./Functions.ts"
import { client, runClient } from "./Shared.ts"

const load = () => import("../commands/Tasks.ts")

const { procfile: _, ...optionFlags } = OptionFlags.flags

export const update = Command.make("update", {
  names: Argument.String("name").pipe(Argument.withDescription("Function name; repeatable"), Argument.atLeast(1)),
  ...envFlags,
  unset: texts({ flag: "unset", metavar: "NAME", description: "Variable or secret to remove; repeatable" }),
  reset: texts({
    flag: "reset",
    metavar: "SETTING",
    description: "Setting to remove or reset, such as group, schedules, memoryMb or processes.worker; repeatable"
  }),
  startEmpty: toggle("start-empty", "Go on although unfinished workflow executions are left behind"),
  ...OptionFlags.limits,
  ...optionFlags,
  ...client
}, (flags) => runClient(flags, () => import("../commands/Update.ts"), (_) => _.update(flags))).pipe(
  Command.withDescription("Change the variables or settings of functions, and keep everything else"),
  Command.withExamples([
    { command: "shoal update shop --env LOG_LEVEL=debug" },
    { command: "shoal update shop --memory 1GiB --scale worker=3" },
    { command: "shoal update cart search mail --group shop", description: "Let three handlers share an instance" },
    { command: "shoal update cart search --reset group", description: "Move two of them out again" }
  ])
)

export const restart = Command.make(
  "restart",
  { name: functionName, ...client },
  (flags) => runClient(flags, load, (_) => _.restart(flags))
).pipe(Command.withDescription("Replace a function's instances and background processes without losing a call"))

export const stop = Command.make("stop", {
  name: functionName,
  message: text({ flag: "message", metavar: "TEXT", description: "What visitors see on the maintenance page" }),
  ...client
}, (flags) => runClient(flags, load, (_) => _.stop(flags))).pipe(
  Command.withDescription("Take a function offline behind a maintenance page; its jobs wait")
)

export const start = Command.make(
  "start",
  { name: functionName, ...client },
  (flags) => runClient(flags, load, (_) => _.start(flags))
).pipe(Command.withDescription("Bring a stopped function back online. To start a node, use `shoal up`"))

export const run = Command.make("run", {
  name: functionName,
  command: Argument.String("command").pipe(
    Argument.withDescription("After --, a program and its arguments, or one shell command line in quotes"),
    Argument.atLeast(1)
  ),
  tty: toggle("tty", "Give the command a terminal, for a shell or a console"),
  noInput: toggle("no-input", "Do not forward a pipe or a file on stdin"),
  noMask: toggle(
    "no-mask",
    "Do not mask secrets in the output; stdout that goes to a pipe or file of its own is never masked"
  ),
  ...client
}, (flags) => runClient(flags, load, (_) => _.run(flags))).pipe(
  Command.withDescription("Run a command on a node with an app's files, variables and secrets"),
  Command.withExamples([{ command: "shoal run shop -- npm run seed" }, { command: "shoal run shop --tty -- bash" }])
)
