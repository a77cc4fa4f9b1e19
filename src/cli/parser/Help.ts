/** Lays out a command's help in two columns, wrapped to the terminal width. PURE. */
import * as Option from "effect/Option"
import * as Table from "../output/Table.ts"
import * as HelpGroups from "./HelpGroups.ts"

interface Named {
  readonly name: string
  readonly description: Option.Option<string>
}

/** The subset of the parser's help document that is rendered. */
export interface Doc {
  readonly description: string
  readonly usage: string
  readonly commandPath?: ReadonlyArray<string>
  readonly flags: ReadonlyArray<Named & { readonly aliases: ReadonlyArray<string>; readonly type: string }>
  readonly args?: ReadonlyArray<Named & { readonly variadic: boolean }>
  readonly subcommands?: ReadonlyArray<{
    readonly commands: ReadonlyArray<{ readonly name: string; readonly description: string }>
  }>
  readonly examples?: ReadonlyArray<{ readonly command: string; readonly description?: string | undefined }>
}

interface Row {
  readonly name: string
  /** The left column, such as `--name, -n NAME`. */
  readonly label: string
  readonly text: string
}

/** Names longer than this get their description on the next line. */
const maxNameWidth = 24
const maxWidth = 100

const textOf = (description: Option.Option<string>): string => Option.getOrElse(description, () => "")

/** Wraps text without breaking the line after `default:` or `env:`. */
const wrap = (text: string, width: number): ReadonlyArray<string> =>
  Table.wrap(text.replace(/\b(default|env): (?=\S)/g, "$1:\u00a0"), width).map((line) => line.replaceAll("\u00a0", " "))

const list = (rows: ReadonlyArray<Row>, column: number, width: number): ReadonlyArray<string> =>
  rows.flatMap(({ label, text }) => {
    const lines = wrap(text, Math.max(20, width - column)).map((line) => " ".repeat(column) + line)
    if (label.length + 4 > column) return [`  ${label}`, ...lines]
    const [first = "", ...others] = lines
    return [`  ${label}${first.slice(label.length + 2)}`.trimEnd(), ...others]
  })

const rootFlags: ReadonlyArray<Row> = [
  { name: "version", label: "--version, -v", text: "Show the version" },
  {
    name: "completions",
    label: "--completions SHELL",
    text: "Print a completion script for bash, zsh, fish or powershell"
  }
]

/** Renders the help, omitting commands that have no description. Only the root command lists the global flags. */
export const render = (doc: Doc, style: Table.Style): string => {
  const width = Math.min(style.width ?? maxWidth, maxWidth)
  const command = (doc.commandPath ?? []).slice(1).join(" ")
  const section = (title: string, lines: ReadonlyArray<string>): ReadonlyArray<string> =>
    lines.length === 0 ? [] : ["", Table.paint(title, "bold", style), ...lines]
  const aligned = (sections: ReadonlyArray<HelpGroups.Section<Row>>): ReadonlyArray<string> => {
    const lengths = sections.flatMap(([, rows]) => rows.map(({ label }) => label.length))
    const column = 4 + Math.max(0, ...lengths.filter((length) => length <= maxNameWidth))
    return sections.flatMap(([title, rows]) => section(title, list(rows, column, width)))
  }
  const commands = (doc.subcommands ?? []).flatMap(({ commands }) => commands)
    .filter(({ description }) => description !== "")
    .map(({ description, name }): Row => ({ name, label: name, text: description }))
  const args = (doc.args ?? []).map(({ description, name }): Row => ({
    name,
    label: name.toUpperCase(),
    text: textOf(description)
  }))
  const flags: ReadonlyArray<Row> = [
    ...doc.flags.map(({ aliases, description, name, type }): Row => ({
      name,
      label: [`--${name}`, ...aliases].join(", ") + (type === "boolean" ? "" : ` ${type}`),
      text: textOf(description)
    })),
    { name: "help", label: "--help, -h", text: "Show this help" },
    ...(command === "" ? rootFlags : [])
  ]
  return [
    ...wrap(doc.description, width),
    ...section("USAGE", [`  ${doc.usage}`]),
    ...section(
      "EXAMPLES",
      (doc.examples ?? []).flatMap(({ command, description }) => [
        ...(description === undefined ? [] : [`  ${Table.paint(`# ${description}`, "dim", style)}`]),
        `  ${command}`
      ])
    ),
    ...aligned(HelpGroups.ofCommands(command, commands)),
    ...aligned([["ARGUMENTS", args]]),
    ...aligned(HelpGroups.ofFlags(command, flags))
  ].join("\n")
}
