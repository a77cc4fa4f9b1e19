/** Translates a project for Google's Functions Framework. */
import * as Code from "../../bundler/Code.ts"
import * as Entry from "../../bundler/Entry.ts"
import * as FileTree from "../../bundler/FileTree.ts"
import * as Packages from "../../bundler/Packages.ts"
import type { Draft } from "./Draft.ts"
import * as Gcloud from "./Gcloud.ts"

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
    draft.note("broken", file, `these do not look like HTTP functions, so they get no route: ${rest.join(", ")}`)
  }
  return names
}

const iamNote = "Google Cloud requires callers to authenticate with IAM unless a function is made public, " +
  `and the project does not say that this one is. Here, every route is public. To close it, add "blocked" to its route`

export const translate = (draft: Draft): void => {
  const entries = findEntries(draft)
  if (entries.length === 0) return draft.drop("package.json", `names no module in "main" that exists. Build it first`)
  const scripts = Gcloud.readScripts(draft)
  const text = [...scripts.values()].join("\n")
  const commands = Gcloud.findCommands(draft, scripts)
  const files = new Map(entries.flatMap((file) => functionsOf(draft, file, text).map((name) => [name, file])))
  for (const [name, file] of files) {
    // A command whose name is computed may deploy any function.
    const named = commands.filter(({ target }) => target === name)
    const all = named.length > 0 ? named : commands.filter(({ target }) => /[$<{]|^$/.test(target) || files.size === 1)
    const own = all.every(({ isExample }) => isExample) ? all : all.filter(({ isExample }) => !isExample)
    for (const { flags } of all.filter((each) => !own.includes(each))) flags.ignore("it is an example")
    const access = own.map(Gcloud.isPublic)
    // A project that makes some functions or stages public means the others to be private.
    const isPrivate = access.includes(false) || (access.includes(true) && access.includes(undefined)) ||
      (!access.includes(true) && /--no-allow-unauthenticated/.test(text)) ||
      (!access.includes(true) && /--allow-unauthenticated/.test(text) && files.size > 1)
    const blocked = isPrivate && { blocked: "on Google Cloud, IAM checks its callers" }
    draft.route(file, { path: files.size === 1 ? "/*" : `/${name}/*`, file, export: name, type: "google", ...blocked })
    const isOpen = access.includes(true) || (files.size === 1 && /--allow-unauthenticated/.test(text))
    if (!isPrivate && !isOpen) draft.note("broken", `${file}: ${name}`, iamNote)
    const owner = { name, file }
    draft.variables.owners.add(owner)
    for (const command of own) Gcloud.apply(draft, command, owner)
  }
  for (const [file, script] of scripts) {
    const isUnread =
      /deploy-cloud-functions|-\s+["']?functions["']?\s+-\s+["']?deploy\b|["']functions["'],\s*["']deploy/.test(script)
    if (isUnread) draft.note("unapplied", file, "the settings of its deploy step are not applied")
  }
}
