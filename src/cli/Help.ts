/** Lays out a command's help in two columns, wrapped to the terminal width. PURE. */
import * as Option from "effect/Option"
import * as Table from "./Table.ts"

interface Named {
  readonly name: string
  readonly description: Option.Option<string>
}

/** The subset of the parser's help document that is rendered. */
export interface Doc {
  readonly description: string
  readonly usage: string
  readonly flags: ReadonlyArray<Named & { readonly aliases: ReadonlyArray<string>; readonly type: string }>
  readonly args?: ReadonlyArray<Named & { readonly variadic: boolean }>
  readonly subcommands?: ReadonlyArray<{
    readonly commands: ReadonlyArray<{ readonly name: string; readonly description: string }>
  }>
  readonly examples?: ReadonlyArray<{ readonly command: string; readonly description?: string | undefined }>
}

type Row = readonly [name: string, text: string]

/** Names longer than this get their description on the next line. */
const maxNameWidth = 24
const maxWidth = 100

const textOf = (description: Option.Option<string>): string => Option.getOrElse(description, () => "")

/** Wraps text without breaking the line after `default:` or `env:`. */
const wrap = (text: string, width: number): ReadonlyArray<string> =>
  Table.wrap(text.replace(/\b(default|env): (?=\S)/g, "$1:\u00a0"), width).map((line) => line.replaceAll("\u00a0", " "))

const list = (rows: ReadonlyArray<Row>, width: number): ReadonlyArray<string> => {
  const column = 4 + Math.max(0, ...rows.map(([name]) => name.length).filter((length) => length <= maxNameWidth))
  return rows.flatMap(([name, text]) => {
    const lines = wrap(text, Math.max(20, width - column)).map((line) => " ".repeat(column) + line)
    if (name.length + 4 > column) return [`  ${name}`, ...lines]
    const [first = "", ...others] = lines
    return [`  ${name}${first.slice(name.length + 2)}`.trimEnd(), ...others]
  })
}

/** Renders the help, omitting commands that have no description. Global flags are included if `isRoot` is set. */
export const render = (doc: Doc, style: Table.Style & { readonly isRoot: boolean }): string => {
  const width = Math.min(style.width ?? maxWidth, maxWidth)
  const section = (title: string, lines: ReadonlyArray<string>): ReadonlyArray<string> =>
    lines.length === 0 ? [] : ["", Table.paint(title, "bold", style), ...lines]
  const commands =
    doc.subcommands?.flatMap(({ commands }) => commands).filter(({ description }) => description !== "") ??
      []
  const flags: ReadonlyArray<Row> = [
    ...doc.flags.map(({ aliases, description, name, type }): Row => [
      [`--${name}`, ...aliases].join(", ") + (type === "boolean" ? "" : ` ${type}`),
      textOf(description)
    ]),
    ["--help, -h", "Show this help"],
    ...(style.isRoot
      ? [
        ["--version, -v", "Show the version"],
        ["--completions SHELL", "Print a completion script for bash, zsh, fish or powershell"]
      ] as const
      : [])
  ]
  return [
    ...wrap(doc.description, width),
    ...section("USAGE", [`  ${doc.usage}`]),
    ...section("COMMANDS", list(commands.map(({ description, name }) => [name, description]), width)),
    ...section(
      "ARGUMENTS",
      list((doc.args ?? []).map(({ description, name }) => [name.toUpperCase(), textOf(description)]), width)
    ),
    ...section("FLAGS", list(flags, width)),
    ...section(
      "EXAMPLES",
      (doc.examples ?? []).flatMap(({ command, description }) => [
        ...(description === undefined ? [] : [`  ${Table.paint(`# ${description}`, "dim", style)}`]),
        `  ${command}`
      ])
    )
  ].join("\n")
}
