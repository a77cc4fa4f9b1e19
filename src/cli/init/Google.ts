/** Translates a project for Google's Functions Framework. */
import * as Code from "../../platform/bundler/Code.ts"
import * as Entry from "../../platform/bundler/Entry.ts"
import * as FileTree from "../../platform/bundler/FileTree.ts"
import * as Packages from "../../platform/bundler/Packages.ts"
import * as Platforms from "../../platform/bundler/Platforms.ts"
import type { Draft } from "./Draft.ts"

const framework = "@google-cloud/functions-framework"

/** Finds the main module. A project that builds each function on its own has one module for each instead. */
const findEntries = (draft: Draft): ReadonlyArray<string> => {
  const { main } = Packages.manifestOf(draft.directory)
  const source = typeof main === "string" ? draft.findSource("package.json", main) : undefined
  const found = Entry.findIn(draft.directory) ?? Entry.resolveSource(draft.path("function")) ??
    Entry.findNested(draft.directory)
  const entry = source ?? (found && FileTree.relativeTo(draft.directory, found))
  return entry !== undefined ?
    [entry] :
    draft.glob("{src,functions}/{,*/,*/*/}*.{js,mjs,ts}").filter((file) =>
      !/\.(?:test|spec|d)\./.test(file) && Code.read(draft.path(file)).text.includes(framework)
    )
}

/** Returns the names of a module's HTTP functions. `commands` are the project's scripts. */
const functionsOf = (draft: Draft, file: string, commands: string): ReadonlyArray<string> => {
  const entry = draft.path(file)
  const registered = Code.reachedFrom([entry]).filter(({ packages }) => packages.includes(framework))
    .flatMap((
      { text }
    ) => [...text.matchAll(/^(?!\s*(?:\/\/|\*)).*?\b(http|cloudEvent)\)?(?:<.*>)?\(\s*["'`]([\w-]+)["'`]/gm)])
  const module = Code.read(entry)
  // An event function takes (event, context), and a helper may take anything. An app is not a function literal.
  const targets = Array.from(
    commands.matchAll(/(?:--target|entry[-_]point:?|functions deploy)[= ]+["']?([\w-]+)/g),
    ([, name]) => name
  )
  const takesEvents = /--signature-type[= ]+(?:cloud)?event|--trigger-(?!http)|event_trigger/.test(commands)
  const isHttp = (name: string): boolean =>
    /^_?(?:req\w*,_?res|,_?res)/i.test(module.parametersOf(name)?.join() ?? "") ||
    (!takesEvents && (targets.includes(name) || (module.names.length === 1 && module.parametersOf(name) === undefined)))
  const kinds = new Map([
    ...module.names.filter((name) => name !== "*").map((name) => [name, isHttp(name)] as const),
    ...registered.map(([, kind, name = ""]) => [name, kind === "http"] as const)
  ])
  const names = [...kinds.keys()].filter((name) => kinds.get(name))
  const rest = [...kinds.keys()].filter((name) => !names.includes(name))
  if (rest.length > 0) {
    draft.note(file, `these do not look like HTTP functions, so they get no route: ${rest.join(", ")}`)
  }
  return names
}

export const translate = (draft: Draft): void => {
  const entries = findEntries(draft)
  const [first] = entries
  if (first === undefined) return draft.note("package.json", `names no module in "main" that exists. Build it first`)
  const others = ["Procfile", Platforms.googleScripts].flatMap((glob) => draft.glob(glob))
    .map((each) => FileTree.read(draft.path(each)).toString())
  const commands = [...Object.values(Packages.manifestOf(draft.directory).scripts ?? {}), ...others].join("\n")
  const files = new Map(entries.flatMap((file) => functionsOf(draft, file, commands).map((name) => [name, file])))
  const blocked = /--no-allow-unauthenticated/.test(commands) && { blocked: "on Google Cloud, IAM checks its callers" }
  for (const [name, file] of files) {
    draft.route(file, { path: files.size === 1 ? "/*" : `/${name}/*`, file, export: name, type: "google", ...blocked })
  }
  if (!/--(?:no-)?allow-unauthenticated/.test(commands)) {
    draft.note(first, "Google Cloud may have required callers to authenticate with IAM. Here, every route is public")
  }
  if (/--(?:(?:set|update)-(?:env-vars|secrets)|env-vars-file)/.test(commands)) {
    draft.note("package.json", `the variables that gcloud sets are not applied. Add them to "env" or "secrets"`)
  }
}
