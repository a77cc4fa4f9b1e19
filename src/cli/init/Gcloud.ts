/** Finds a project's `gcloud functions deploy` commands, and reads their flags as settings. */
import * as Path from "node:path"
import * as Packages from "../../bundler/Packages.ts"
import * as Platforms from "../../bundler/Platforms.ts"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"
import { because, type Setting } from "./Setting.ts"
import type { Owner } from "./Variables.ts"

export interface Command {
  /** The name of the export that it deploys. It may contain a shell's variable. */
  readonly target: string
  readonly flags: Setting
  /** Whether it is only an example in the documentation. */
  readonly isExample: boolean
}

/** Returns the texts that may have commands, by file and without comments. */
export const readScripts = (draft: Draft): ReadonlyMap<string, string> =>
  new Map([
    ["package.json", Object.values(Packages.manifestOf(draft.directory).scripts ?? {}).join("\n")],
    ...["Procfile", Platforms.googleScripts].flatMap((glob) => draft.glob(glob))
      .map((file) => [file, Config.readLoosely(draft.path(file)).replace(/(?<!\S)#.*/g, "")] as const)
  ])

const word = /(?:"[^"]*"|'[^']*'|\$\{\{[^}]*\}\}|[^\s"';&|`])+|[;&|`]/g
const switches = /^--(?:no-|allow-unauthenticated$|trigger-http$|gen2$|quiet$|retry$|clear-)/

const parseFlags = (line: string): { readonly name: string; readonly flags: Config.Table } => {
  const all = Array.from(line.matchAll(word), ([text]) => text)
  const end = all.findIndex((text) => /^[;&|`#]/.test(text))
  const words = all.slice(0, end < 0 ? undefined : end).map((text) => text.replace(/"([^"]*)"|'([^']*)'/g, "$1$2"))
  const flags = new Map<string, Array<string | boolean>>()
  let name = ""
  for (let at = 0; at < words.length; at++) {
    const [flag = "", value] = (words[at] ?? "").split(/=(.*)/s)
    const hasNext = value === undefined && !switches.test(flag) && words[at + 1]?.startsWith("-") === false
    if (!flag.startsWith("-")) name ||= flag
    else flags.set(flag, [...flags.get(flag) ?? [], value ?? (hasNext ? words[++at] ?? "" : true)])
  }
  return {
    name,
    flags: Object.fromEntries(flags.entries().map(([flag, values]) => [flag, values.length === 1 ? values[0] : values]))
  }
}

export const findCommands = (draft: Draft, scripts: ReadonlyMap<string, string>): ReadonlyArray<Command> =>
  [...scripts].flatMap(([file, text]) => {
    const lines = text.replace(/[\\^`]\r?\n/g, " ").matchAll(/\bgcloud\b[^\n;&|]{0,200}? functions deploy\b([^\r\n]*)/g)
    const parsed = Array.from(lines, ([, line = ""]) => parseFlags(line))
    const keys = parsed.map(({ name }, at) =>
      parsed.findIndex((each) => each.name === name) === at ? name : `${name} (${at + 1})`
    )
    const root = draft.ledger.open(file, Object.fromEntries(parsed.map(({ flags }, at) => [keys[at], flags])))
    return parsed.map(({ name }, at) => {
      const flags = root.at(keys[at] ?? "")
      return { target: flags.at("--entry-point").text() ?? name, flags, isExample: /\.md$/i.test(file) }
    })
  })

/** Returns whether anyone may call the function, or undefined if the command does not say. */
export const isPublic = ({ flags }: Command): boolean | undefined => {
  const ingress = flags.at("--ingress-settings")
  const isClosed = flags.at("--no-allow-unauthenticated").use() !== undefined ||
    (ingress.exists && ingress.text() !== "all")
  const isOpen = flags.at("--allow-unauthenticated").use() !== undefined
  return isClosed ? false : isOpen ? true : undefined
}

/** Parses `A=1,B=2`, whose separator can be changed as in `^;^A=1;B=2`. */
const pairsOf = (flag: Setting): ReadonlyArray<readonly [string, string]> =>
  flag.texts().flatMap((text) => {
    const [, separator = ",", rest = text] = /^\^(.+?)\^(.*)/s.exec(text) ?? []
    return rest.split(separator).map((pair) => pair.split(/=(.*)/s)).map(([name = "", value = "$"]) =>
      [name, value] as const
    )
  })

const addVariables = (draft: Draft, flags: Setting, owner: Owner): void => {
  for (const flag of [flags.at("--set-env-vars"), flags.at("--update-env-vars")]) {
    if (flag.exists) draft.note("todo", flag, `check that these are the values for production, in "env"`)
    for (const [name, value] of pairsOf(flag)) {
      draft.variables.add(flag.source, name, value.includes("$") ? undefined : value, owner)
    }
  }
  for (const flag of [flags.at("--set-secrets"), flags.at("--update-secrets")]) {
    for (const [name] of pairsOf(flag)) draft.variables.add(flag.source, name, undefined, owner)
  }
  const flag = flags.at("--env-vars-file")
  const file = flag.text()
  if (file === undefined) return
  if (!draft.hasFile(file) || !/\.ya?ml$/.test(file)) {
    return draft.note("todo", flag, `${file} cannot be read. Add its variables to "env" or "secrets"`)
  }
  // Such a file often holds credentials.
  for (const [name, value] of Config.entries(Config.read(Path.resolve(draft.directory, file)))) {
    draft.variables.add(file, name, value === "" ? "" : undefined, owner)
  }
}

/** Carries over a command's limits and variables. */
export const apply = (draft: Draft, { flags, isExample }: Command, owner: Owner): void => {
  const timeout = flags.at("--timeout")
  const memory = flags.at("--memory")
  if (timeout.exists) draft.raise(timeout, "timeoutMs", Config.toMillis(timeout.text()))
  if (memory.exists) draft.raise(memory, "memoryMb", Config.toMegabytes(memory.text()))
  // An example's values are placeholders, so they are listed instead.
  if (!isExample) addVariables(draft, flags, owner)
  flags.at("--trigger-http").use()
  flags.ignore(because.runtime, "--runtime --gen2 --no-gen2")
  flags.ignore(because.account, "--region --project --quiet -q --source --stage-bucket --docker-registry --verbosity")
  flags.ignore(because.label, "--update-labels")
}
