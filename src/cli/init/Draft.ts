/** A `function.json` in the making, and everything that could not be carried over into it.
 *
 * Whatever a translator adds is checked first, so the file is valid and each rejected entry is listed. */
import * as Formatter from "effect/Formatter"
import * as Result from "effect/Result"
// The build cannot tell a namespace named `Schema` from the YAML parser's class.
import { is } from "effect/Schema"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Entry from "../../platform/bundler/Entry.ts"
import * as FileTree from "../../platform/bundler/FileTree.ts"
import * as Routing from "../../platform/bundler/Routing.ts"
import * as Manifest from "../../platform/functions/Manifest.ts"
import * as Secrets from "../../platform/functions/options/Secrets.ts"
import * as SiteHeaders from "../../platform/functions/SiteHeaders.ts"
import * as SiteRedirects from "../../platform/functions/SiteRedirects.ts"
import * as ScheduleCheck from "../../platform/jobs/schedule/ScheduleCheck.ts"
import * as Config from "./Config.ts"

export interface Note {
  /** The file, and the entry in it. */
  readonly source: string
  readonly message: string
}

const isEnvironment = is(Manifest.Environment)
const limits: Record<"timeoutMs" | "memoryMb", (value: number) => boolean> = {
  timeoutMs: is(Manifest.Limits.fields.timeoutMs),
  memoryMb: is(Manifest.Limits.fields.memoryMb)
}

export class Draft {
  readonly directory: string
  readonly routes: Array<Routing.Route> = []
  readonly notes: Array<Note> = []
  readonly env = new Map<string, string>()
  readonly secrets = new Set<string>()
  readonly redirects: Array<string> = []
  readonly headers = new Map<string, Record<string, string>>()
  readonly schedules: Array<{ readonly cron: string; readonly path: string }> = []
  /** Paths and globs to leave out of the deploy. */
  readonly excluded: Array<string> = []
  /** Globs of the files that the handlers read. */
  readonly included = new Set<string>()
  /** The directories that the platform deploys on their own, so that relative paths start elsewhere. */
  readonly roots = new Set<string>()
  readonly limits: Partial<Record<keyof typeof limits, number>> = {}
  readonly blockers: Array<string> = []
  readonly fields: {
    name?: string | undefined
    static?: string | undefined
    spa?: boolean
    independent?: boolean
    environments?: object
  } = {}
  readonly #claims = new Set<string>()

  constructor(directory: string) {
    this.directory = directory
  }

  path(...parts: ReadonlyArray<string>): string {
    return Path.join(this.directory, ...parts)
  }

  /** Lists the project's files that match, without installed packages. */
  glob(pattern: string): ReadonlyArray<string> {
    const exclude = (path: string): boolean => Path.basename(path) === "node_modules"
    return Fs.globSync(pattern, { cwd: this.directory, exclude }).map((path) => path.replaceAll(Path.sep, "/"))
      .filter((path) => FileTree.isFile(this.path(path))).sort()
  }

  /** Finds a module of the project by its path, which may lack the extension. */
  findModule(...parts: ReadonlyArray<string>): string | undefined {
    const found = Entry.resolveSource(this.path(...parts))
    return found !== undefined && FileTree.isInside(this.directory, Fs.realpathSync(found))
      ? FileTree.relativeTo(this.directory, found)
      : undefined
  }

  /** Like `findModule`, but takes the source of a module that has not been built, such as `src/a.ts` for `dist/a.js`. */
  findSource(source: string, ...parts: ReadonlyArray<string>): string | undefined {
    const path = Path.posix.join(...parts)
    const built = this.findModule(path)
    const [, before, after] = /^(.*?)(?<![^/])\.?(?:dist|build|built|lib|out)\/(.+)$/.exec(path) ?? []
    if (built !== undefined || before === undefined || after === undefined) return built
    const stem = after.replace(/\.[mc]?js$/, "")
    const found = this.findModule(before, "src", stem) ?? this.findModule(before, stem)
    if (found !== undefined) this.note(source, `the build does not run, so ${found} takes the place of ${path}`)
    return found
  }

  /** Adds files that the handlers read. A project that publishes its own directory is deployed whole anyway. */
  include(globs: ReadonlyArray<string>): void {
    for (const glob of this.fields.static === "." ? [] : globs) {
      if (!/^[!/]|\.\.|node_modules/.test(glob) && this.glob(glob).length > 0) this.included.add(glob)
    }
  }

  note(source: string, message: string): undefined {
    if (!this.notes.some((each) => each.source === source && each.message === message)) {
      this.notes.push({ source, message })
    }
  }

  /** Lists the settings in a table that the translator does not know, or that only the other platform has. */
  skipOthers(source: string, settings: unknown, known: string): void {
    const others = Config.entries(settings)
      .filter(([key, value]) => !known.split(" ").includes(key) && Config.isSet(value)).map(([key]) => key)
    if (others.length > 0) this.note(source, `${others.join(", ")} ${others.length === 1 ? "is" : "are"} not applied`)
  }

  /** Keeps the project from being deployed, because it would lose an access check. */
  block(reason: string): void {
    this.blockers.push(reason)
    this.note("function.json", `"blocked" stops every deploy, because ${reason}`)
  }

  /** Returns whether the cron expression is supported. */
  checkCron(source: string, cron: string): boolean {
    const parsed = ScheduleCheck.parseAll([{ cron }])
    if (Result.isFailure(parsed)) this.note(source, `the schedule does not run: ${parsed.failure}`)
    return Result.isSuccess(parsed)
  }

  route(source: string, route: Routing.Route): void {
    if (route.schedule !== undefined && !this.checkCron(source, route.schedule)) return
    const claims = Routing.claimsOf(route)
    const trigger = Routing.triggerOf(route)
    if (typeof claims === "string" || claims.some((claim) => this.#claims.has(claim))) {
      // Another route may lead to the same handler.
      if (route.blocked !== undefined) this.block(`${trigger} in ${source} is restricted: ${route.blocked}`)
      return this.note(
        source,
        `${trigger} is left out: ${typeof claims === "string" ? claims : "another route has it"}`
      )
    }
    for (const claim of claims) this.#claims.add(claim)
    this.routes.push(route)
    if (route.blocked !== undefined) {
      this.note(source, `${trigger} answers 403: ${route.blocked}. Check access in the handler, then remove "blocked"`)
    }
  }

  /** A variable without a known value becomes a secret, so that the function cannot run without it. */
  variable(source: string, name: string, value: string | undefined): void {
    if (!isEnvironment({ [name]: value ?? "" }) || !Secrets.isName(name)) {
      return this.note(source, `the variable ${name} is left out, because its name or size is not supported`)
    }
    const isConflict = value !== undefined && (this.env.get(name) ?? value) !== value
    if (value !== undefined && !isConflict) return void (this.secrets.has(name) || this.env.set(name, value))
    if (this.secrets.has(name)) return
    this.env.delete(name)
    this.secrets.add(name)
    const reason = isConflict ? "differs between handlers, which now share their variables" : "has no fixed value"
    this.note(source, `${name} ${reason}. Set it with \`shoal secret set ${name}\`, or move it to "env"`)
  }

  /** Raises a limit to what the most demanding handler needs. Every platform gives a timeout in seconds. */
  raise(source: string, name: keyof typeof limits, written: unknown): void {
    if (written === undefined || written === null) return
    const value = Number(Config.text(written)) * (name === "timeoutMs" ? 1000 : 1)
    if (Number.isNaN(value)) return this.note(source, `"limits.${name}" is not set, because the limit is not a number`)
    const least = name === "memoryMb" ? Manifest.processMemoryMb : Manifest.defaults[name]
    if (!(value > (this.limits[name] ?? least))) return
    if (limits[name](value)) this.limits[name] = value
    else this.note(source, `${value} is more than "limits.${name}" allows`)
  }

  redirect(source: string, line: string): void {
    const [problem] = /[\r\n]/.test(line) ? [{ message: "it has a line break" }] : SiteRedirects.parse(line).problems
    if (problem === undefined) this.redirects.push(line)
    else if (SiteRedirects.protectedBy(line) === undefined) {
      this.note(source, `"${line}" is left out: ${problem.message}`)
    } else this.block(`the rule "${line}" in ${source} restricts access, and is not supported`)
  }

  header(source: string, path: string, name: string, value: string): void {
    const single = value.replace(/\s*\n\s*/g, " ").trim()
    const [problem] = SiteHeaders.parse(`${path}\n${name}: ${single}`).problems
    if (/^basic-auth$/i.test(name)) this.block(`${source} protects ${path} with a password, which is not supported`)
    else if (problem !== undefined) this.note(source, `${name} for ${path} is left out: ${problem.message}`)
    else this.headers.set(path, { ...this.headers.get(path), [name]: single })
  }

  /** Sets the directory of public files, unless it is outside the project. */
  publish(source: string, directory: string): void {
    const path = this.path(directory)
    if (!FileTree.isInside(this.directory, Path.resolve(path))) {
      return this.note(source, `${directory} is not published, because it is outside the project`)
    }
    this.fields.static = FileTree.relativeTo(this.directory, Path.resolve(path)) || "."
    if (!FileTree.isDirectory(path)) this.note(source, `${directory} does not exist yet: build it before you deploy`)
  }

  /** Formats the file. The notes become comments, so that they outlast the terminal. */
  format(platform: string, defaultName: string): string {
    const { environments, independent, name = defaultName, spa, static: directory } = this.fields
    const types = new Set(this.routes.map(({ type }) => type))
    const [type] = types.size === 1 ? types : []
    const routes = this.routes.map(({ type: own, ...route }) => type === undefined ? { ...route, type: own } : route)
    const site = directory === undefined ? {} : directory === "." ? { spa } : { main: directory, spa }
    const settings = {
      name,
      blocked: this.blockers.join("; "),
      ...routes.length === 0 ? site : { type, static: directory, spa, independent, routes },
      redirects: this.redirects,
      headers: Object.fromEntries(this.headers),
      schedule: this.schedules,
      env: Object.fromEntries(this.env),
      secrets: [...this.secrets],
      limits: this.limits,
      files: [...this.included, ...this.excluded.map((path) => `!${path}`)],
      environments
    }
    const inline = (value: unknown): string => Formatter.formatJson(value, { space: 1 }).replace(/\n */g, " ")
    const formatValue = (value: unknown): string =>
      Array.isArray(value)
        ? `[\n${value.map((each) => `  ${inline(each)}`).join(",\n")}\n]`
        : Formatter.formatJson(value, { space: 2 })
    const fields = Object.entries(settings).filter(([, value]) => Config.isSet(value))
      .map(([key, value]) => `"${key}": ${formatValue(value)}`)
    const comments = this.notes.length === 0 ? [] : [
      `// Not carried over from ${platform}:\n`,
      ...this.notes.map(({ message, source }) =>
        `// - ${`${source}: ${message}`.replace(/\p{Cc}|\p{Zl}|\p{Zp}/gu, " ")}\n`
      )
    ]
    return `{\n${`${comments.join("")}${fields.join(",\n")}`.replace(/(?<=^|\n)/g, "  ")}\n}\n`
  }
}
