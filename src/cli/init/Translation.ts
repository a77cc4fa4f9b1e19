/** Translates another platform's project into a `function.json`, once for each of its stages. None of its handlers runs. */
// The build cannot tell a namespace named `Schema` from the YAML parser's class.
import { is } from "effect/Schema"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Code from "../../bundler/Code.ts"
import * as ConfigProgram from "../../bundler/ConfigProgram.ts"
import { fileError } from "../../bundler/Diagnostic.ts"
import * as Frameworks from "../../bundler/Frameworks.ts"
import * as Platforms from "../../bundler/Platforms.ts"
import * as ForcedRules from "../../bundler/site/ForcedRules.ts"
import * as Manifest from "../../contract/Manifest.ts"
import type { Bundled } from "../Session.ts"
import type * as Config from "./Config.ts"
import { Draft } from "./Draft.ts"
import * as Google from "./Google.ts"
import * as Inspection from "./Inspection.ts"
import * as Netlify from "./Netlify.ts"
import * as Notes from "./Notes.ts"
import * as OpenFaas from "./OpenFaas.ts"
import * as Output from "./Output.ts"
import * as PlatformLimits from "./PlatformLimits.ts"
import * as RunningServer from "./RunningServer.ts"
import * as Sam from "./Sam.ts"
import * as ServerCode from "./ServerCode.ts"
import * as Serverless from "./Serverless.ts"
import { Ledger } from "./Setting.ts"
import * as SiteList from "./SiteList.ts"
import * as Vercel from "./Vercel.ts"
import * as Workerd from "./Workerd.ts"
import * as Wrangler from "./Wrangler.ts"

export { sectionsOf } from "./Notes.ts"
export { format } from "./Output.ts"

const translators: Record<Platforms.Id, (draft: Draft, marker: string, evaluated?: Config.Table) => void> = {
  vercel: Vercel.translate,
  netlify: Netlify.translate,
  cloudflare: Wrangler.translate,
  serverless: Serverless.translate,
  sam: Sam.translate,
  google: Google.translate,
  openfaas: OpenFaas.translate
}

const maxEnvironments = 20

type Found = readonly [Platforms.Found, ...Array<Platforms.Found>]

/** Stages mostly share their code, so each set of modules is read once. */
const makeReach = (): Inspection.Reach => {
  const known = new Map<string, ReadonlyArray<Code.Source>>()
  return (files) => {
    const sources = known.get(files.join("\0")) ?? Code.reachedFrom(files)
    known.set(files.join("\0"), sources)
    return sources
  }
}

/** Keeps an app in another language deployable. A site would take the place of its `Procfile`. */
const addProcfile = (draft: Draft): void => {
  if (!RunningServer.hasOtherLanguage(draft)) return
  const hasServer = RunningServer.hasWebProcess(draft)
  if (draft.routes.length > 0) {
    if (hasServer) {
      draft.note("broken", "Procfile", "its server does not run beside routes. Deploy it from a directory of its own")
    }
  } else if (hasServer) {
    draft.isServer = true
    for (const [at, note] of draft.notes.entries()) {
      if (!note.message.endsWith(Notes.asServer)) continue
      draft.notes[at] = { ...note, message: "has no route, so it runs only if the server in the Procfile uses it" }
    }
    draft.note("changed", "Procfile", "its server runs, and all of its source files are deployed")
    if (draft.fields.static === "." && draft.fields.public === undefined) draft.fields.static = undefined
  } else if (draft.fields.static === undefined && !draft.hasFile("package.json")) {
    draft.note("todo", "function.json", Frameworks.advise(draft.directory) ?? Notes.asServer)
  }
}

/** Blocks the deploy if a rule that has no translation hides one of the site's files. */
const checkForced = (draft: Draft): void => {
  const { static: site } = draft.fields
  if (site === undefined || draft.forced.every(({ line }) => line !== undefined)) return

  const paths = draft.glob(`${site}/**`).map((path) => Path.posix.relative(site, path))
  for (const { line, reason } of ForcedRules.findHidden(draft.forced, paths).keys()) {
    if (line === undefined) draft.block(reason)
  }
}

/** Adds what follows from the handlers' code. `suffix` is added to the names of the draft's secrets. */
const complete = (
  draft: Draft,
  platform: Platforms.Found,
  { listsSite, reach, suffix }: {
    readonly reach: Inspection.Reach
    readonly suffix: string
    readonly listsSite: boolean
  }
): void => {
  const { id, marker } = platform
  if (!is(Manifest.FunctionName)(draft.fields.name)) draft.fields.name = undefined
  if (draft.fields.workerd === undefined) {
    // Without routes, a deploy would warn that the file is not applied.
    if (draft.routes.length === 0 && /^[^/]+\.\w+$/.test(marker) && id !== "google" && marker !== "package.json") {
      draft.excluded.push(marker)
    }
    addProcfile(draft)
  }
  if (listsSite) SiteList.add(draft, reach)
  PlatformLimits.apply(draft, platform)
  const { length } = draft.notes
  Inspection.inspect(draft, reach)
  // A handler that lacks something may fail to load. On its platform, that would not affect the others.
  const handlers = new Set(draft.routes.flatMap(({ blocked, file }) => blocked ? [] : [file]))
  if (draft.notes.length > length && handlers.size > 1) {
    draft.fields.independent = true
    const message =
      `"independent" lets a deploy go on without a handler that has never loaded. Remove it once all do load`
    draft.note("changed", "function.json", message)
  }
  const reads = ({ file }: { readonly file: string }, name: string): boolean =>
    reach([draft.path(file)]).some(({ text }) => new RegExp(`\\b${name}\\b`).test(text))
  draft.notes.push(...draft.variables.notes(suffix, reads))
  PlatformLimits.check(draft)
  checkForced(draft)
  const blocks = draft.blockers.map((reason) => `"blocked" stops every deploy, because ${reason}`)
  draft.notes.unshift(...blocks.map((message): Notes.Note => ({ level: "broken", source: "function.json", message })))
}

interface Choices {
  readonly site?: string | undefined
  /** Whether the user named the platform, and so asked for its handlers. */
  readonly isRequested?: boolean
  /** Whether the server that a deploy runs without settings stays. */
  readonly keepsServer?: boolean
  /** The bundle that a deploy would upload without any settings. */
  readonly plain?: Bundled | undefined
  readonly omits?: Draft["omits"]
  /** Whether to list the public files of a site that holds server code. Default: true. */
  readonly listsSite?: boolean
  /** Whether the settings that are replaced ran the project on workerd. */
  readonly wasWorkerd?: boolean
}

interface Options extends Choices {
  /** The first platform's configuration, if that is a program. */
  readonly evaluated: Config.Table | undefined
  readonly stage: string | undefined
  /** Whether a server that stays takes the place of handlers, which `--from` would translate. */
  readonly hasHandlers?: boolean
  /** Set to translate a Cloudflare project for workerd. Lists the reasons. */
  readonly workerd?: ReadonlyArray<string>
}

/** Uses the first of the `found` platforms that has handlers, or else the first one. */
const choose = (directory: string, found: Found, options: Options) => {
  const { evaluated, hasHandlers = false, keepsServer = false, plain, site, stage, workerd } = options
  const translate = (platform: Platforms.Found, name = stage, ledger = new Ledger()) => {
    const draft = new Draft(directory, ledger, name)
    draft.site = site
    draft.keepsServer = keepsServer
    draft.omits = options.omits ?? draft.omits
    if (workerd !== undefined) Workerd.translate(draft, platform.marker, workerd)
    else translators[platform.id](draft, platform.marker, platform === found[0] ? evaluated : undefined)
    ServerCode.report(draft, plain)
    return { platform, draft }
  }
  const first = translate(found[0])
  const others = found.values().drop(1).filter(({ marker }) => !ConfigProgram.isProgram(marker))
  const { draft, platform } = first.draft.routes.length > 0 || workerd !== undefined
    ? first
    : others.map((each) => translate(each)).find((each) => each.draft.routes.length > 0) ?? first
  // The Serverless Framework accepts any stage.
  if (stage !== undefined && !draft.stages.has(stage) && platform.id !== "serverless") {
    const known = draft.stages.size === 0 ? "leave out --stage" : `expected ${[...draft.stages].join(" or ")}`
    throw fileError(Path.join(directory, platform.marker), `has no stage "${stage}": ${known}`)
  }
  for (const { id, marker } of found.filter((each) => each !== platform)) {
    draft.note(
      "unapplied",
      marker,
      `is not applied. To translate it instead, pass --force --from ${id}`
    )
  }
  if (keepsServer) {
    const remedy = hasHandlers
      ? `. To deploy what ${platform.name} does instead, pass --force --from ${platform.id}`
      : ""
    draft.note("changed", "function.json", `\`${plain?.command}\` keeps running${remedy}`)
  } else if (RunningServer.isReplaced(draft, plain) && !ServerCode.runsFromSite(draft, plain)) {
    const remedy = `To run it instead of the site and the functions, pass --force --keep-server`
    draft.note("changed", "function.json", `\`${plain?.command}\` does not run. ${remedy}`)
  }
  for (const file of platform.id === "openfaas" ? [] : Platforms.filesOf(draft.directory, platform.id)) {
    if (file !== platform.marker) draft.note("unapplied", file, `is not applied, because ${platform.marker} is`)
  }
  for (const { files, message } of Platforms.findUnsupported(directory)) draft.note("broken", files.join(", "), message)
  const reach = makeReach()
  const { listsSite = true } = options
  complete(draft, platform, { reach, suffix: "", listsSite })
  const stages = [...draft.stages].filter((name) => name !== draft.stage)
  const environments = new Map(
    stages.slice(0, maxEnvironments).map((name) => [name, translate(platform, name, draft.ledger).draft])
  )
  const shared = new Set(draft.notes.map(Notes.lineOf))
  const notes = [...draft.notes]
  if (workerd !== undefined) {
    notes.unshift({ level: "todo", source: "function.json", message: Workerd.explain(workerd) })
  } else if (options.wasWorkerd === true) {
    notes.unshift({ level: "todo", source: "function.json", message: Workerd.leaving })
  }
  for (const [name, own] of environments) complete(own, platform, { reach, suffix: Output.suffixOf(name), listsSite })
  const staged = [...environments].flatMap(([name, own]) => own.notes.map((note) => ({ name, note })))
  for (const [line, group] of Map.groupBy(staged, ({ note }) => Notes.lineOf(note))) {
    const names = [...new Set(group.map(({ name }) => name))]
    const place = `in the ${names.join(", ")} environment${names.length === 1 ? "" : "s"}`
    for (const { note } of shared.has(line) ? [] : group) notes.push({ ...note, message: `${place}, ${note.message}` })
  }
  for (const name of stages.slice(maxEnvironments)) {
    notes.push({ level: "unapplied", source: name, message: "gets no environment. To translate it, pass --stage" })
  }
  return { draft, platform, environments, notes: Notes.rank([...notes, ...Notes.ofLeftovers(draft.ledger.leftovers)]) }
}

export const runtimes = ["handler", "workerd"] as const
type Runtime = typeof runtimes[number]

/** A Cloudflare project stays a handler, unless some stage needs what only workerd provides. */
const chooseRuntime = (directory: string, found: Found, options: Options, runtime: Runtime | undefined) => {
  const handler = choose(directory, found, options)
  const needs = new Set([handler.draft, ...handler.environments.values()].flatMap((each) => [...each.workerdNeeds]))
  if (runtime === "handler" || (runtime === undefined && needs.size === 0)) return handler
  const { id, marker } = handler.platform
  const others = found.filter((each) => each !== handler.platform)
  const compiled = id === "cloudflare"
    ? choose(directory, [handler.platform, ...others], { ...options, workerd: [...needs] })
    : handler
  if (compiled.draft.fields.workerd !== undefined) return compiled
  if (runtime === undefined) return handler
  throw fileError(
    Path.join(directory, marker),
    `cannot run on workerd, which needs a Worker with "main", or Pages Functions`
  )
}

type Translated = ReturnType<typeof choose>

export const make = (
  given: string,
  found: Found,
  stage?: string,
  { runtime, ...choices }: Choices & { readonly runtime?: Runtime | undefined } = {}
): Promise<Translated> => {
  const directory = Fs.realpathSync(given)
  const [{ marker }] = found
  const evaluation = ConfigProgram.isProgram(marker) ? ConfigProgram.run(Path.join(directory, marker)) : undefined
  return Promise.resolve(evaluation).then((evaluated) => {
    const options: Options = { ...choices, evaluated, stage }
    if (choices.keepsServer === true) return choose(directory, found, options)

    const translated = chooseRuntime(directory, found, options, runtime)
    const keepsServer = RunningServer.mustKeep(translated.draft, translated.platform.id, choices)
    const hasHandlers = translated.draft.routes.length > 0
    return keepsServer ? choose(directory, found, { ...options, hasHandlers, keepsServer }) : translated
  })
}
