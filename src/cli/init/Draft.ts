/** The translation of one stage of a project: a `function.json` in the making, and everything that could not be carried
 * over into it.
 *
 * Whatever a translator adds is checked first, so the file is valid and each rejected entry is listed. */
import * as Result from "effect/Result"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Entry from "../../bundler/Entry.ts"
import * as FileTree from "../../bundler/FileTree.ts"
import * as Routing from "../../bundler/Routing.ts"
import * as ForcedRules from "../../bundler/site/ForcedRules.ts"
import * as Site from "../../bundler/site/Site.ts"
import * as Manifest from "../../contract/Manifest.ts"
import * as SiteHeaders from "../../contract/SiteHeaders.ts"
import * as SiteRedirects from "../../contract/SiteRedirects.ts"
import * as ScheduleCheck from "../../platform/jobs/schedule/ScheduleCheck.ts"
import type * as Declared from "../../sdk/workflow/plain/Declared.ts"
import * as Config from "./Config.ts"
import type { Level, Note } from "./Notes.ts"
import { because, type Ledger, Setting } from "./Setting.ts"
import { Variables } from "./Variables.ts"

/** A file or a setting that a note is about. */
export type Source = Setting | string

/** One of the platform's rules that apply before its files. */
export interface Forced extends ForcedRules.Rule {
  /** A clause that names the rule. */
  readonly reason: string
  /** The rule's translation, if it has one. */
  readonly line?: string
}

const nameOf = (source: Source): string => source instanceof Setting ? source.source : source

/** Returns the line of `.gitignore` that matches one path. */
export const ruleFor = (path: string): string =>
  Path.posix.join("/", path).replace(/[*[\]\\]/g, "\\$&").replace(/[\r\n]/g, "?")

/** `.gitignore` has no braces, but `*.{psd,md}` is evidently meant to keep those files private. */
const expandBraces = (rule: string): ReadonlyArray<string> => {
  const [, before = "", choices, after = ""] = /^(?!!)([^{}]*)\{([^{}]*,[^{}]*)\}([^{}]*)$/.exec(rule) ?? []
  return choices?.split(",").map((choice) => before + choice + after) ?? [rule]
}

const maxima = { timeoutMs: Manifest.longestCallMs, memoryMb: Manifest.maxMemoryMb, bodyBytes: 2 ** 30 }

export class Draft {
  readonly directory: string
  readonly ledger: Ledger
  /** The stage to translate. If that is undefined, a translator that has stages sets it to the project's default. */
  stage: string | undefined
  /** The stage that the platform deploys by default, if that also stays an environment of its own. */
  defaultStage: string | undefined
  /** The directory of a Pages site, if the user has named it. */
  site: string | undefined
  /** The file of each local variable, which becomes a secret if the code mentions it. */
  readonly localVariables = new Map<string, string>()
  /** Every stage that the project mentions. */
  readonly stages = new Set<string>()
  readonly routes: Array<Routing.Route> = []
  readonly notes: Array<Note> = []
  readonly variables = new Variables()
  readonly redirects: Array<string> = []
  /** In the platform's order, whether or not they are translated. */
  readonly forced: Array<Forced> = []
  readonly headers = new Map<string, Record<string, string>>()
  readonly schedules: Array<{ readonly cron: string; readonly path: string }> = []
  /** Paths and globs to leave out of the deploy. */
  readonly excluded: Array<string> = []
  /** The files that the platform does not serve, as lines of `.gitignore`. */
  readonly hidden: Array<string> = []
  /** Globs of the files that the handlers read. */
  readonly included = new Set<string>()
  /** The directories that the platform deploys on their own, so that relative paths start elsewhere. */
  readonly roots = new Set<string>()
  readonly limits: Partial<Record<keyof typeof maxima, number>> = {}
  readonly blockers: Array<string> = []
  readonly fields: {
    name?: string | undefined
    static?: string | undefined
    public?: ReadonlyArray<string> | undefined
    spa?: boolean
    runtime?: "static"
    keepDomainPrefix?: boolean
    independent?: boolean
    stage?: string
    redirectStatus?: number
    headersForFiles?: boolean
    kv?: ReadonlyArray<string> | Readonly<Record<string, string | true>>
    sql?: ReadonlyArray<string> | Readonly<Record<string, string | true>>
    migrations?: Readonly<Record<string, string | { readonly directory: string; readonly table: string }>> | undefined
    workflows?: Declared.Declared["workflows"]
    queues?: Declared.Declared["queues"]
    jsonEnv?: ReadonlyArray<string>
    define?: Readonly<Record<string, unknown>>
    workerd?: Readonly<Record<string, string | undefined>>
  } = {}
  /** The features of a Cloudflare project that require workerd. */
  readonly workerdNeeds = new Set<string>()
  /** The modules of a Worker that has no routes, because it runs on workerd. */
  readonly modules: Array<string> = []
  /** Whether the project runs as the server in its `Procfile`. */
  isServer = false
  /** Whether the project's own server keeps running, which leaves no room for routes or a site. */
  keepsServer = false
  /** The platform's site, if it is left to that server. */
  serverFiles: string | undefined
  /** How often the platform attempts a scheduled run. */
  attempts = 1
  /** The region that the platform would provide, even if the project names none. */
  defaultRegion: string | undefined
  /** Whether the deploy leaves a file out, so that the translation does too. */
  omits: (path: string) => boolean = () => false
  readonly #claims = new Set<string>()

  constructor(directory: string, ledger: Ledger, stage: string | undefined) {
    this.directory = directory
    this.ledger = ledger
    this.stage = stage
  }

  path(...parts: ReadonlyArray<string>): string {
    return Path.join(this.directory, ...parts)
  }

  /** Opens one of the project's configuration files. */
  read(file: string): Setting {
    return this.ledger.open(file, Config.read(this.path(file)))
  }

  /** Whether a path leads to a file inside the project. */
  hasFile(path: string): boolean {
    const file = Path.resolve(this.directory, path)
    return FileTree.isFile(file) && FileTree.isInside(this.directory, Fs.realpathSync(file))
  }

  /** Lists the project's files that match, without installed packages. */
  glob(pattern: string): ReadonlyArray<string> {
    const exclude = (path: string): boolean => Path.basename(path) === "node_modules"
    return Fs.globSync(pattern, { cwd: this.directory, exclude }).map((path) => path.replaceAll(Path.sep, "/"))
      .filter((path) => FileTree.isFile(this.path(path)) && !this.omits(path)).sort()
  }

  /** Finds a module of the project by its path, which may lack the extension. */
  findModule(...parts: ReadonlyArray<string>): string | undefined {
    const found = Entry.resolveSource(this.path(...parts))
    if (found === undefined || !FileTree.isInside(this.directory, Fs.realpathSync(found))) return undefined
    const path = FileTree.relativeTo(this.directory, found)
    return this.omits(path) ? undefined : path
  }

  /** Like `findModule`, but takes the source of a module that has not been built, such as `src/a.ts` for `dist/a.js`. */
  findSource(source: Source, ...parts: ReadonlyArray<string>): string | undefined {
    const path = Path.posix.join(...parts)
    const built = this.findModule(path)
    const [, before, after] = /^(.*?)(?<![^/])\.?(?:dist|build|built|lib|out)\/(.+)$/.exec(path) ?? []
    if (built !== undefined || before === undefined || after === undefined) return built
    const stem = after.replace(/\.[mc]?js$/, "")
    const found = this.findModule(before, "src", stem) ?? this.findModule(before, stem)
    if (found !== undefined) {
      this.note("changed", source, `the build does not run, so ${found} takes the place of ${path}`)
    }
    return found
  }

  /** Adds files that the handlers read. A project that publishes its own directory is deployed whole anyway. */
  include(globs: Setting, base = "."): void {
    for (const each of globs.list()) {
      const glob = Config.text(each.raw)
      if (glob === undefined || /^[!/]|\.\.|node_modules/.test(glob)) continue
      const path = Path.posix.join(base, glob)
      if (this.glob(path).length === 0) each.ignore("it matches no file")
      else if (each.use() && this.fields.static !== ".") this.included.add(path)
    }
  }

  /** Adds a note about something that is still translated. */
  note(level: Level, source: Source, message: string): undefined {
    this.notes.push({ level, source: nameOf(source), message })
  }

  /** Omits a setting, and adds one note that covers it and its nested settings. */
  drop(source: Source, message: string, level: Level = "broken"): undefined {
    if (source instanceof Setting) source.use()
    return this.note(level, source, message)
  }

  /** Keeps the project from being deployed, because it would lose an access check. */
  block(reason: string, ...causes: ReadonlyArray<Setting>): undefined {
    for (const cause of causes) cause.ignore(because.blocked)
    if (!this.blockers.includes(reason)) this.blockers.push(reason)
  }

  /** Like `block`, for a check that covers only some paths. A site that has no public file there loses nothing. */
  restrict(rule: ForcedRules.Rule, reason: string, ...causes: ReadonlyArray<Setting>): undefined {
    this.forced.push({ ...rule, target: undefined, reason })
    this.block(reason, ...causes)
  }

  /** Returns whether the cron expression is supported. */
  checkCron(source: Source, cron: string): boolean {
    const parsed = ScheduleCheck.parseAll([{ cron }])
    if (Result.isFailure(parsed)) this.note("broken", source, `the schedule does not run: ${parsed.failure}`)
    return Result.isSuccess(parsed)
  }

  route(source: Source, route: Routing.Route): void {
    if (this.keepsServer) {
      // The server may load the handler itself.
      if (route.blocked !== undefined) this.block(`${route.file ?? nameOf(source)} is restricted: ${route.blocked}`)
      const remedy = "Unless the server loads it, move it into the app, or deploy it from a directory of its own"
      return this.note("broken", route.file ?? source, `does not run beside the app's server. ${remedy}`)
    }
    if (route.schedule !== undefined && !this.checkCron(source, route.schedule)) return
    const claims = Routing.claimsOf(route)
    const trigger = Routing.triggerOf(route)
    if (typeof claims === "string" || claims.some((claim) => this.#claims.has(claim))) {
      // Another route may lead to the same handler.
      if (route.blocked !== undefined) this.block(`${trigger} in ${nameOf(source)} is restricted: ${route.blocked}`)
      const cause = typeof claims === "string" ? claims : "another route has it"
      return this.note("broken", source, `${trigger} is left out: ${cause}`)
    }
    for (const claim of claims) this.#claims.add(claim)
    this.routes.push(route)
    if (route.blocked !== undefined) {
      this.note("broken", trigger, `answers 403: ${route.blocked}. Check access in the handler, then remove "blocked"`)
    }
  }

  /** Raises a limit to what the most demanding handler needs, in milliseconds or MiB. */
  raise(source: Source, name: keyof typeof maxima, value: number): void {
    if (Number.isNaN(value)) {
      return this.drop(source, `"limits.${name}" is not set, because the limit is not a number`, "changed")
    }
    if (value > maxima[name]) {
      this.note("changed", source, `"limits.${name}" is at most ${maxima[name]}, and not ${value}`)
    }
    if (value > (this.limits[name] ?? Manifest.defaults[name])) {
      this.limits[name] = Math.min(Math.ceil(value), maxima[name])
    }
  }

  /** Raises the limits to a timeout in seconds and a size in MiB. `read` resolves a setting's text. */
  raiseAll(
    declared: Partial<Record<keyof typeof maxima, Setting>>,
    read = (setting: Setting): string | undefined => setting.text()
  ): void {
    const { memoryMb, timeoutMs } = declared
    if (timeoutMs?.exists) this.raise(timeoutMs, "timeoutMs", 1000 * Number(read(timeoutMs)))
    if (memoryMb?.exists) this.raise(memoryMb, "memoryMb", Number(read(memoryMb)))
  }

  redirect(source: Source, line: string): void {
    const [problem] = /[\r\n]/.test(line) ? [{ message: "it has a line break" }] : SiteRedirects.parse(line).problems
    const rule = ForcedRules.fromLine(line)
    const isRefusal = SiteRedirects.protectedBy(line) !== undefined
    if (problem === undefined) {
      const reason = `the rule "${line}" ${isRefusal ? "refuses requests" : "hides files"}`
      if (rule !== undefined) this.forced.push({ ...rule, line, reason })
      return void this.redirects.push(line)
    }

    const subject = `the rule "${line}" in ${nameOf(source)}`
    if (isRefusal) {
      return this.restrict(rule ?? { source: ForcedRules.anyPath }, `${subject} restricts access, and is not supported`)
    }
    if (rule !== undefined) this.forced.push({ ...rule, reason: `${subject} hides files, and is not supported` })
    this.note("broken", source, `"${line}" is left out: ${problem.message}`)
  }

  header(source: Source, path: string, name: string, value: string): void {
    const single = value.replace(/\s*\n\s*/g, " ").trim()
    const [problem] = SiteHeaders.parse(`${path}\n${name}: ${single}`).problems
    if (/^basic-auth$/i.test(name)) {
      this.restrict(
        ForcedRules.fromPath(path),
        `${nameOf(source)} protects ${path} with a password, which is not supported`
      )
    } else if (problem !== undefined) this.note("broken", source, `${name} for ${path} is left out: ${problem.message}`)
    else this.headers.set(path, { ...this.headers.get(path), [name]: single })
  }

  /** Sets the directory of public files, unless it is outside the project. */
  publish(source: Source, directory: string): void {
    const path = this.path(directory)
    const relative = FileTree.relativeTo(this.directory, Path.resolve(path)) || "."
    if (this.keepsServer) {
      this.serverFiles = relative
      return this.note(
        "changed",
        source,
        `${directory} is not published, because the app's server serves its own files`
      )
    }
    if (!FileTree.isInside(this.directory, Path.resolve(path))) {
      return this.note("broken", source, `${directory} is not published, because it is outside the project`)
    }
    this.fields.static = relative
    if (!FileTree.isDirectory(path)) {
      this.note("todo", source, `${directory} does not exist yet: build it before you deploy`)
    }
  }

  /** Withholds the files and directories that exist, by their exact paths. */
  hide(paths: ReadonlyArray<string>): void {
    for (const path of paths) if (Fs.existsSync(this.path(path))) this.hidden.push(ruleFor(path))
  }

  /** Reads the rules of a file in the format of `.gitignore`, if it exists. */
  readRules(file: string): ReadonlyArray<string> {
    const path = this.path(file)
    const text = FileTree.isFile(path) ? Site.decodeRules(path, FileTree.read(path)) : ""
    return text.split(/[\r\n]+/).filter((line) => !/^(?:#|\s*$)/.test(line)).flatMap(expandBraces)
  }

  /** Reminds the user of a build command, which a deploy does not run. */
  build(command: Setting): void {
    const text = command.text()
    if (text) this.note("todo", command, `run \`${text}\` yourself before each deploy`)
  }
}
