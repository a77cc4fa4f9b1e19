/** Wraps `effect/cli`. No other file imports that library directly.
 *
 * The wrapper changes three of the library's defaults: invalid usage produces a one-line `UsageError`, the help
 * shows default values and environment variables, and the only built-in flags are --help, --version and
 * --completions. */
import * as Argument from "effect/cli/Argument"
import * as CliConfig from "effect/cli/CliConfig"
import type * as CliError from "effect/cli/CliError"
import * as CliOutput from "effect/cli/CliOutput"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as GlobalFlag from "effect/cli/GlobalFlag"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Path from "effect/Path"
import * as ChildProcessSpawner from "effect/process/ChildProcessSpawner"
import * as Sink from "effect/Sink"
import * as Stdio from "effect/Stdio"
import * as Stream from "effect/Stream"
import * as Terminal from "effect/Terminal"
import { UsageError } from "../Failure.ts"
import * as Help from "./Help.ts"
import * as Shorthands from "./Shorthands.ts"

export { Argument, Command, Flag }

export interface FlagText {
  readonly flag: string
  readonly metavar: string
  readonly description: string
  readonly default?: string
  readonly env?: string
}

/** Declares an optional string flag. `default` is only displayed in the help, so the command must apply the default
 * value itself. */
export const text = (spec: FlagText): Flag.Flag<string | undefined> =>
  Flag.map(Flag.optional(describeFlag(spec)), Option.getOrUndefined)

/** Declares a repeatable string flag. */
export const texts = (spec: FlagText): Flag.Flag<ReadonlyArray<string>> => Flag.atLeast(describeFlag(spec), 0)

/** Declares a boolean flag. */
export const toggle = (flag: string, description: string): Flag.Flag<boolean> =>
  Flag.Boolean(flag).pipe(Flag.withoutNegation, Flag.withDescription(description), Flag.withDefault(false))

export const optionalArgument = (name: string, description: string): Argument.Argument<string | undefined> =>
  Argument.String(name).pipe(
    Argument.withDescription(description),
    Argument.optional,
    Argument.map(Option.getOrUndefined)
  )

const describeFlag = (spec: FlagText): Flag.Flag<string> => {
  const notes = [
    ...(spec.default === undefined ? [] : [`default: ${spec.default}`]),
    ...(spec.env === undefined ? [] : [`env: ${spec.env}`])
  ]
  const suffix = notes.length === 0 ? "" : ` (${notes.join("; ")})`
  return Flag.String(spec.flag).pipe(
    Flag.withMetavar(spec.metavar),
    Flag.withDescription(spec.description + suffix)
  )
}

export interface RunOptions {
  readonly version: string
  readonly args: ReadonlyArray<string>
  readonly color: boolean
  /** Terminal width in columns, or undefined if stdout is not a terminal. */
  readonly width: number | undefined
  /** Writes to stdout and waits for the write to complete. */
  readonly print: (text: string) => Effect.Effect<void>
}

/** Parses the arguments and runs the selected command. */
export const run = <Name extends string, Input, E, R, ContextInput>(
  command: Command.Command<Name, Input, ContextInput, E, R>,
  options: RunOptions
) => {
  const present = (event: CliOutput.Presenter.Event): Effect.Effect<void> => {
    switch (event._tag) {
      case "Help":
        return options.print(`${Help.render(event.helpDoc, options)}\n`)
      case "Version":
        return options.print(`${event.name} ${event.version}\n`)
      case "InvalidInvocation":
        return Effect.void // Reported as a UsageError below.
    }
  }
  const names = command.subcommands.flatMap(({ commands }) => commands.map(({ name }) => name))
  return Command.runWith(command, { version: options.version })(Shorthands.expand(options.args, names)).pipe(
    Effect.catchIf(isShowHelp, (help) => {
      const [first] = help.errors
      return first === undefined ? Effect.void : Effect.fail(usageError(first, help.commandPath))
    }),
    Effect.provideService(CliConfig.CliConfig, CliConfig.make({ builtIns })),
    Effect.provideService(CliOutput.Presenter, { present }),
    Effect.provide(environment)
  )
}

const builtIns = [GlobalFlag.Help, GlobalFlag.Version, GlobalFlag.Completions]

const isShowHelp = (error: unknown): error is CliError.ShowHelp =>
  typeof error === "object" && error !== null && "_tag" in error && error._tag === "ShowHelp"

const usageError = (error: CliError.NonShowHelpErrors, path: ReadonlyArray<string>): UsageError =>
  new UsageError({ message: `${describe(error, path)}; see "${path.join(" ")} --help"` })

const describe = (error: CliError.NonShowHelpErrors, path: ReadonlyArray<string>): string => {
  const command = path.join(" ")
  switch (error._tag) {
    case "UnrecognizedOption": {
      const synonym = path[1] === "agent" ? Shorthands.agentSynonyms.get(error.option) : undefined
      const suggestions = synonym === undefined ? error.suggestions : [synonym]
      return `unknown flag ${error.option} for "${command}"${formatSuggestion(suggestions)}`
    }
    case "UnknownSubcommand": {
      const synonym = path.length === 1 ? Shorthands.synonyms.get(error.subcommand) : undefined
      const suggestions = synonym === undefined ? error.suggestions : [synonym]
      return `unknown command "${error.subcommand}"${formatSuggestion(suggestions)}`
    }
    case "MissingOption":
      return `flag --${error.option} is missing`
    case "MissingArgument":
      return `argument ${error.argument.toUpperCase()} is missing for "${command}"`
    case "UnexpectedArgument": {
      const quoted = error.arguments.map((argument) => `"${argument}"`).join(", ")
      return `"${command}" does not accept the argument ${quoted}`
    }
    case "InvalidValue":
      return error.value === "" && error.kind === "flag"
        ? `flag --${error.option} needs a value`
        : `${error.kind === "flag" ? "--" : ""}${error.option}: ${firstLine(error.message)}`
    case "DuplicateOption":
    case "ValidationError":
    case "UserError":
      return firstLine(error.message)
  }
}

const formatSuggestion = (suggestions: ReadonlyArray<string>): string =>
  suggestions[0] === undefined ? "" : ` (did you mean ${suggestions[0]}?)`

const firstLine = (text: string): string => text.split("\n", 1)[0] ?? ""

/** Stubs for the platform services that the parser requires. String flags never use these services, so the real
 * implementations need not be loaded. */
const environment = Layer.mergeAll(
  FileSystem.layerNoop({}),
  Path.layer,
  Layer.succeed(
    Stdio.Stdio,
    Stdio.make({ args: Effect.succeed([]), stdout: () => Sink.drain, stderr: () => Sink.drain, stdin: Stream.empty })
  ),
  Layer.succeed(
    Terminal.Terminal,
    Terminal.make({
      columns: Effect.succeed(80),
      rows: Effect.succeed(24),
      size: Effect.die("argument parsing must not use the terminal"),
      readInput: Effect.die("argument parsing must not use the terminal"),
      readLine: Effect.die("argument parsing must not use the terminal"),
      display: () => Effect.void
    })
  ),
  Layer.succeed(
    ChildProcessSpawner.ChildProcessSpawner,
    ChildProcessSpawner.make(() => Effect.die("argument parsing must not spawn a process"))
  )
)
