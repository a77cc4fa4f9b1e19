/** Renders the sections of the manual that are marked `generated`. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Readable } from "node:stream"
import * as Templates from "../../cli/init/Templates.ts"
import * as Root from "../../cli/Root.ts"
import { Session } from "../../cli/Session.ts"
import { lan, local, wan } from "../../library/swim/Params.ts"
import { settings } from "../../platform/config/SettingTable.ts"
import * as Checks from "./Checks.ts"
import * as Errors from "./Errors.ts"
import * as LogAdvice from "./LogAdvice.ts"
import * as Metrics from "./Metrics.ts"
import { documentedFields, read } from "./Repository.ts"

const code = (text: string): string => `\`${text}\``

const block = (language: string, text: string): string => `\`\`\`${language}\n${text.trimEnd()}\n\`\`\``

const table = (head: ReadonlyArray<string>, rows: ReadonlyArray<ReadonlyArray<string>>): string =>
  [head, head.map(() => "---"), ...rows]
    .map((cells) => `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`).join("\n")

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

/** The help of a command, followed by that of its subcommands. */
const renderHelp = async (path: ReadonlyArray<string>): Promise<string> => {
  const printed: Array<string> = []
  const print = (text: string) => Effect.sync(() => void printed.push(text))
  const command = Root.run({ version: "", args: [...path, "--help"], color: false, width: 110, print })
  await Effect.runPromise(Effect.provide(command, session))
  const help = printed.join("")
  const names = help.replace(/^ALIASES$.*/ms, "").match(/(?<=^ {2})[a-z][a-z-]*(?= {2})/gm) ?? []
  const subcommands = await Promise.all(names.map((name) => renderHelp([...path, name])))
  return [["## shoal", ...path].join(" "), block("text", help), ...subcommands].join("\n\n")
}

const errorColumns = ["Reason", "Status", "Component", "Retryable", "Description"]

const presets: ReadonlyArray<Readonly<Record<string, unknown>>> = [{ ...lan }, { ...wan }, { ...local }]

const sections: Readonly<Record<string, () => string | Promise<string>>> = {
  commands: () => renderHelp([]),
  "call errors": () => table(errorColumns, Errors.callRows()),
  "admin errors": () => table(errorColumns, Errors.adminRows()),
  "log messages": () =>
    Object.entries(LogAdvice.topics)
      .map(([topic, entries]) => `## ${topic}\n\n${table(["Message", "What to do"], LogAdvice.rows(entries))}`)
      .join("\n\n"),
  "main.py": () => block("python", Templates.all.python.files["main.py"] ?? ""),
  "main.go": () => block("go", Templates.all.go.files["main.go"] ?? ""),
  checks: () =>
    table(
      ["Check", "Fails when", "Warns when"],
      Object.entries(Checks.descriptions).map(([name, { fails = "Never", warns = "" }]) => [code(name), fails, warns])
    ),
  metrics: () =>
    table(["Metric", "Type", "Description"], Metrics.rows.map((row) => [code(row.name), row.kind, row.meaning])),
  settings: () =>
    table(
      ["Flag", "Variable", "Default", "Description"],
      Object.values(settings).map((setting) => [
        code(`--${setting.flag} ${setting.metavar}`),
        code(setting.env),
        setting.default ?? "",
        setting.description
      ])
    ),
  options: () =>
    table(
      ["Option", "Description"],
      documentedFields("src/library/membership/Config.ts", "Options").map(([name, text]) => [code(name), text])
    ),
  params: () =>
    table(
      ["Parameter", "Description", "lan", "wan", "local"],
      documentedFields("src/library/swim/Params.ts", "Params")
        .map(([name, text]) => [code(name), text, ...presets.map((preset) => String(preset[name]))])
    ),
  routes: () =>
    table(
      ["Route", "Description"],
      Object.entries<Record<string, { readonly summary?: string }>>(JSON.parse(read("docs/openapi.json")).paths)
        .flatMap(([path, methods]) =>
          Object.entries(methods).map((
            [method, { summary = "" }]
          ) => [code(`${method.toUpperCase()} ${path}`), summary])
        )
    )
}

/** Brings a page's generated sections up to date. A section named after a file shows that file. */
export const render = async (page: string): Promise<string> => {
  let result = page
  for (const [section, name = ""] of page.matchAll(/<!-- generated: (.+?) -->\n.*?<!-- end -->/gs)) {
    const content = await sections[name]?.() ?? block(name.slice(name.lastIndexOf(".") + 1), read(name))
    result = result.replace(section, () => `<!-- generated: ${name} -->\n\n${content}\n\n<!-- end -->`)
  }
  return result
}
