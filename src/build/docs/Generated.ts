/** Renders the sections of the manual that are marked `generated`. */
import * as Templates from "../../cli/init/Templates.ts"
import { lan, local, wan } from "../../library/swim/Params.ts"
import { settings } from "../../platform/config/SettingTable.ts"
import * as Checks from "./Checks.ts"
import * as CliReference from "./CliReference.ts"
import * as CommandHelp from "./CommandHelp.ts"
import * as Errors from "./Errors.ts"
import * as LogAdvice from "./LogAdvice.ts"
import { block, code, table } from "./Markdown.ts"
import * as Metrics from "./Metrics.ts"
import { documentedFields, read } from "./Repository.ts"

const errorColumns = ["Reason", "Status", "Component", "Retryable", "Description"]

const presets: ReadonlyArray<Readonly<Record<string, unknown>>> = [{ ...lan }, { ...wan }, { ...local }]

const sections: Readonly<Record<string, () => string | Promise<string>>> = {
  commands: async () => CliReference.render(await CommandHelp.collect()),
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
