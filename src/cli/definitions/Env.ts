/** Flags and help for `shoal env` and its subcommands. */
import * as OptionFlags from "../options/OptionFlags.ts"
import { Argument, Command, optionalArgument } from "../parser/Cli.ts"
import { envFlags, functionName } from "./Functions.ts"
import { client, runClient } from "./Shared.ts"

const load = () => import("../commands/Env.ts")

const list = Command.make(
  "list",
  { name: functionName, ...client },
  (flags) => runClient(flags, load, (_) => _.list(flags))
).pipe(Command.withDescription("List a function's variables and secret bindings (the default)"))

const set = Command.make("set", {
  name: functionName,
  env: Argument.String("variable").pipe(
    Argument.withDescription("NAME=VALUE; NAME alone copies it from this shell"),
    Argument.atLeast(0)
  ),
  envFile: envFlags.envFile,
  secret: OptionFlags.flags.secret,
  ...client
}, (flags) => runClient(flags, load, (_) => _.set(flags))).pipe(
  Command.withDescription("Set variables or bind secrets, now and for every later deploy"),
  Command.withExamples([{ command: "shoal env set shop LOG_LEVEL=debug --secret DATABASE_URL" }])
)

const unset = Command.make("unset", {
  name: functionName,
  unset: Argument.String("variable").pipe(Argument.withDescription("Variable name"), Argument.atLeast(1)),
  ...client
}, (flags) => runClient(flags, load, (_) => _.unset(flags))).pipe(
  Command.withDescription("Remove variables or secret bindings")
)

export const env = Command.make(
  "env",
  { name: optionalArgument("name", "Function name"), ...client },
  (flags) => runClient(flags, load, (_) => _.list(flags))
).pipe(
  Command.withDescription("List, set and unset variables that outlive deploys"),
  Command.withSubcommands([list, set, unset])
)
