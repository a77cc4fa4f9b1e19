/** Flags and help for `shoal init`. */
import { Command, optionalArgument } from "../parser/Cli.ts"
import { client, loadAndRun } from "./Shared.ts"

export const init = Command.make("init", {
  directory: optionalArgument("directory", "Where to create the function (default: the current directory)"),
  json: client.json
}, (flags) => loadAndRun(() => import("../commands/Init.ts"), (_) => _.init(flags))).pipe(
  Command.withDescription("Create a starter function"),
  Command.withExamples([{ command: "shoal init hello" }])
)
