/** Collects what `--help` prints for each command of the CLI. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Readable } from "node:stream"
import * as Root from "../../cli/Root.ts"
import { Session } from "../../cli/Session.ts"

export interface CommandHelp {
  /** The whole command, such as `shoal kv list`. */
  readonly command: string
  readonly text: string
}

const session = Layer.mock(Session)({
  version: "",
  pid: 0,
  entry: "",
  env: {},
  hostname: "",
  home: undefined,
  terminal: { interactive: false, color: false, columns: () => 0, rows: () => 0 },
  input: () => Readable.from([])
})

/** Returns the help of a command, followed by that of its subcommands. */
export const collect = async (path: ReadonlyArray<string> = []): Promise<ReadonlyArray<CommandHelp>> => {
  const printed: Array<string> = []
  const print = (text: string) => Effect.sync(() => void printed.push(text))
  const program = Root.run({ version: "", args: [...path, "--help"], color: false, width: 110, print })
  await Effect.runPromise(Effect.provide(program, session))

  const text = printed.join("").trimEnd()
  const names = text.match(/(?<=^ {2})[a-z][a-z-]*(?= {2})/gm) ?? []
  const subcommands = await Promise.all(names.map((name) => collect([...path, name])))
  return [{ command: ["shoal", ...path].join(" "), text }, ...subcommands.flat()]
}
