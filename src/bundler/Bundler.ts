/** Chooses the runtime for a file or directory, and prepares the code and files to upload.
 *
 * Except for workerd, nothing is installed and no user code runs. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { compileFunction } from "node:vm"
import * as Launch from "../contract/Launch.ts"
import { maxBundleBytes } from "../contract/Manifest.ts"
import * as AssetPack from "./AssetPack.ts"
import type { Bundled, Options } from "./Bundled.ts"
import { Compiler } from "./Compiler.ts"
import * as CopyFiles from "./CopyFiles.ts"
import * as Declarations from "./Declarations.ts"
import { BundleError, fileError, format, isUnresolved, type Problem, toBundleError } from "./Diagnostic.ts"
import * as Entry from "./Entry.ts"
import * as FileTree from "./FileTree.ts"
import * as Frameworks from "./Frameworks.ts"
import * as HandlerGuess from "./HandlerGuess.ts"
import * as Needs from "./Needs.ts"
import * as Packages from "./Packages.ts"
import * as Packer from "./Packer.ts"
import * as Platforms from "./Platforms.ts"
import * as ReleaseExport from "./ReleaseExport.ts"
import * as Routing from "./Routing.ts"
import * as SourceMap from "./SourceMap.ts"
import * as Start from "./Start.ts"
import * as WorkerBundle from "./WorkerBundle.ts"
import * as Workerd from "./workerd/Workerd.ts"

export type { Bundled, Options }

export const nameOf = Entry.nameOf

const requested = "that runtime was requested"
const hasTasks = "it has a release command, a scheduled command or background processes"

const styleOf = (entry: string, bundle: WorkerBundle.WorkerBundle): Bundled["style"] => {
  const code = bundle.modules.get(entry) ?? ""
  const isServer = /\.listen\(|\bcreateServer\b|express\S*\(/.test(code) || !Needs.exportsHandler(entry, bundle)
  return isServer ? "server" : undefined
}

/** Whether a file that failed to bundle is still a valid script. This can happen if it uses sloppy mode syntax. */
const isValidScript = (problem: Problem): boolean => {
  try {
    compileFunction(FileTree.read(problem.file).toString())
    return problem.line > 0 && !isUnresolved(problem)
  } catch {
    return false
  }
}

/** The process runtime can run code that does not bundle, so the error is kept until that has been tried. */
const tryBundle = (entry: string, options: Options): Promise<Packer.Attempt & { readonly cause?: unknown }> =>
  WorkerBundle.make(entry, options).then((bundle) => ({ bundle }), (cause: unknown) => {
    const problems = toBundleError(entry, cause).problems.filter((problem) => !isValidScript(problem))
    return problems.length === 0 ? { cause } : { cause, failure: new BundleError({ problems }) }
  })

const packCode = async (entry: string, options: Options): Promise<Bundled> => {
  const setting = (options.tasks && hasTasks) ?? (options.volumes && "it has a volume") ??
    (options.staticDirectory && "it has a static directory") ??
    (options.generated && options.routing?.independent === true ? "its routes load independently" : undefined) ??
    (options.inspectPort === undefined ? undefined : "it is being debugged")
  const isRequested = options.runtime === "process" || (options.runtime === undefined && setting !== undefined)
  const attempt = await tryBundle(entry, options)
  const { bundle, cause, failure } = attempt
  if (bundle === undefined && !isRequested && (options.runtime ?? failure) !== undefined) throw cause
  if (isRequested || bundle === undefined) {
    const reason = options.runtime === undefined ? setting ?? "it cannot be bundled" : requested
    return { ...await Packer.packModule(entry, attempt, options), reason, style: bundle && styleOf(entry, bundle) }
  }
  const { code, inputs, warnings } = bundle
  const needs = Needs.of(entry, bundle, options)
  const common = { entry, style: styleOf(entry, bundle) }
  const [first] = needs
  if (first !== undefined && options.runtime === undefined) {
    const worksInWorker = needs.every(({ worker }) => worker !== "none")
    const packed = await Packer.packModule(entry, attempt, options)
    const hasUnbundled = bundle.unbundled.some(({ isOptional }) => !isOptional)
    return { ...packed, ...common, reason: first.reason, worksInWorker, hasUnbundled }
  }
  const reason = options.runtime === undefined ? "it is a self-contained handler" : requested
  const worker = { ...common, runtime: "worker", reason, code, inputs, warnings } as const
  const isLarge = code.length > maxBundleBytes
  if (needs.every(({ worker }) => worker === "bundle")) {
    const files = [{ path: Packer.codeName, bytes: code, executable: false }]
    return isLarge
      ? { ...worker, assets: AssetPack.pack({ source: entry, entry: Packer.codeName, files }) }
      : worker
  }
  const packed = await Packer.packWorkerFiles(entry, bundle, options)
  const problems = needs.filter(({ worker }) => worker === "none")
    .map(({ reason }) => `${reason}, which may not work in the worker runtime`)
  return { ...worker, ...packed, notices: [...packed.notices, ...problems] }
}

const packFunction = async (entry: string, options: Options): Promise<Bundled> => {
  const packed = await packCode(entry, options)
  const { module, notices } = ReleaseExport.find([entry])
  const bundled: Bundled = {
    ...packed,
    ...module !== undefined && { hasRelease: true },
    ...notices.length > 0 && { notices: [...packed.notices ?? [], ...notices] }
  }
  return bundled.style === "server"
    ? bundled
    : { ...bundled, plan: { ...bundled.plan, handler: HandlerGuess.describe(entry) } }
}

const packRouted = async (path: string, routing: Routing.Routing, options: Options): Promise<Bundled> => {
  const RouterEntry = await import("./RouterEntry.ts")
  const { entry, generated, hasRelease, inputs, notices, plan } = await RouterEntry.make(path, routing, options)
  const { command: _, ...bundled } = await packCode(entry, { ...options, generated })
  return {
    ...bundled,
    ...hasRelease && { hasRelease },
    plan,
    ...bundled.runtime === "worker" && options.runtime === undefined && { reason: "its handlers are self-contained" },
    style: undefined,
    inputs: [...bundled.inputs, ...inputs],
    notices: [...notices, ...bundled.notices ?? []]
  }
}

/** Whether a module that a project starts is a server, as opposed to a handler that only Shoal can serve. */
const isServer = (entry: string): boolean => {
  const source = FileTree.read(entry).toString()
  return !Entry.sources.includes(Path.extname(entry)) || /\.listen\(|\bserve\(/.test(source) ||
    !/\bexports?\b/.test(source)
}

/** Packs a project that declares how it starts. Returns undefined if the command is only for development. */
const packDeclared = async (start: Start.Start, path: string, options: Options): Promise<Bundled | undefined> => {
  const { cwd, entry, script, source, text, yieldsTo } = start
  const declared = {
    reason: `${source} says how to start it`,
    style: "server" as const,
    defaultEnv: Frameworks.envOf(cwd)
  }
  const launcher = script === undefined ? {} : { script, label: text }
  // A start script that is also a background process is not a server.
  const isTask = options.procfile?.has("web") !== true &&
    options.tasks?.some((line) => line === text || /^(?:npm|pnpm|yarn)(?: run)? start$/.test(line)) === true
  if (isTask && options.hasProcesses === true) return packBackground(path, options)
  if (entry !== undefined) {
    const server = Frameworks.serverOf(entry)
    if (server !== undefined) return Packer.packServer(server, path, options)
    if (!isServer(entry)) return packFunction(entry, options)
    // TypeScript may import packages that were written for a bundler, and bundling finds those.
    const { bundle, failure } = Compiler.isNeededFor(entry) ? await tryBundle(entry, options) : {}
    const packed = await Packer.packApp(
      { cwd, bundle, failure, isProject: true, modules: [entry], start: { ...launcher, entry } },
      options
    )
    return { ...packed, ...declared }
  }
  if (script === undefined || (yieldsTo === "site" && Frameworks.detect(path)?.kind === "site")) return undefined
  const server = Frameworks.findServer(cwd)
  if (server !== undefined && yieldsTo === "server") return Packer.packServer(server, path, options)
  // `next start` cannot serve a static export.
  if (
    yieldsTo === "server" && FileTree.isFile(Path.join(cwd, ".next/export-detail.json")) &&
    FileTree.isDirectory(Path.join(cwd, "out"))
  ) return undefined
  const packed = server === undefined
    ? await Packer.packApp({ cwd, isProject: true, modules: [], start: launcher }, options)
    : await Packer.packServer(server, path, options, launcher)
  return { ...packed, ...declared, defaultEnv: server?.env ?? declared.defaultEnv }
}

/** A module that both exports a handler and starts a server is served differently when a script runs it. */
const overridesEntry = ({ entry }: Start.Start, path: string, { needsScripts, style }: Bundled): boolean =>
  entry === undefined ? needsScripts === true : entry !== (Entry.findIn(path) ?? Entry.findNested(path)) ||
    (style === "server" && /\bexports?\b/.test(FileTree.read(entry).toString()))

/** The site that a project's file server publishes, unless the project also has a function. */
const servedSite = (path: string, start?: Start.Start): Frameworks.Site | undefined => {
  if (start?.served === undefined || Entry.findIn(path) !== undefined) return undefined
  const nested = Entry.findNested(path)
  if (nested !== undefined && Frameworks.isServerSource(nested)) return undefined
  return Frameworks.siteIn(realPath(start.served), path)
}

/** Packs a project that declares no command, or a single file. */
const packInferred = async (given: string, path: string, options: Options, start?: Start.Start): Promise<Bundled> => {
  const { hasProcesses = false, procfile = new Map(), runtime } = options
  const build = runtime === "worker" ? undefined : Frameworks.detect(path) ?? servedSite(path, start)
  if (build?.kind === "server") return Packer.packServer(build, path, options)
  if (build !== undefined && runtime === undefined && (options.tasks ?? options.staticDirectory) === undefined) {
    return Packer.packSite(build, options)
  }
  const isEmpty = FileTree.isDirectory(path) && (Entry.findIn(path) ?? Entry.findNested(path)) === undefined
  const hasWorkers = procfile.keys().some((type) => type !== "web" && type !== "release")
  // A Procfile with workers but no `web` line declares that there is no server.
  if (hasProcesses && (isEmpty || (hasWorkers && !procfile.has("web") && !hasHandler(path)))) {
    return packBackground(path, options)
  }
  const advice = hasWorkers
    ? "to run the Procfile's background processes, deploy with --procfile"
    : start && (start.notice ?? `${start.source} runs \`${start.text}\`, which is for development. ` +
        `Build the project, or add a Procfile with a line such as "web: COMMAND"`)
  const entry = Entry.entryOf(given, isEmpty ? advice ?? Frameworks.advise(path) : undefined)
  return packFunction(Fs.realpathSync(entry), options)
}

const packBackground = async (cwd: string, options: Options): Promise<Bundled> => ({
  ...await Packer.packApp({ cwd, isProject: true, modules: [], start: {} }, options),
  reason: hasTasks
})

/** Whether a directory's entry file may serve requests. */
const hasHandler = (path: string): boolean =>
  /\.listen\(|\bexport default\b|\bmodule\.exports\b/.test(FileTree.read(Entry.entryOf(path)).toString())

/** Resolves symlinks in the longest existing prefix of a path or glob. */
const realPath = (path: string): string =>
  Fs.existsSync(path)
    ? Fs.realpathSync(path)
    : Path.join(realPath(Path.dirname(Path.resolve(path))), Path.basename(path))

/** Tells a later deploy that this version did not ignore a start script. */
const marked = (bundled: Bundled): Bundled =>
  bundled.assets === undefined ? { ...bundled, code: SourceMap.addComment(bundled.code, Launch.inferredMark) } : bundled

/** A command that was skipped often explains why the project has nothing else to run. */
const withNotice = ({ cwd, notice }: Start.Start) => (cause: unknown): never => {
  const error = toBundleError(cwd, cause)
  if (notice === undefined || error.message.includes(notice)) throw cause
  throw new BundleError({
    problems: [...error.problems, ...fileError(cwd, `was not started as declared: ${notice}`).problems]
  })
}

const make = async (given: string, settings: Options): Promise<Bundled> => {
  const path = realPath(given)
  const inRealDirectory = (file: string): string => Path.join(realPath(Path.dirname(file)), Path.basename(file))
  const folder = settings.directory ?? (FileTree.isDirectory(path) ? path : undefined)
  const options: Options = {
    ...settings,
    directory: folder === undefined ? undefined : realPath(folder),
    envFiles: settings.envFiles?.map(realPath) ?? [],
    copy: settings.copy && { ...settings.copy, own: settings.copy.own.map(realPath) },
    staticDirectory: settings.staticDirectory && realPath(settings.staticDirectory),
    files: settings.files?.map(inRealDirectory) ?? [],
    excluded: settings.excluded?.map(inRealDirectory) ?? []
  }
  const { command, runtime, workerd } = options
  if (workerd !== undefined) return Workerd.pack(options.directory ?? path, workerd, options)
  if (options.staticDirectory !== undefined && runtime !== undefined && runtime !== "process") {
    throw fileError(given, `specifies a "static" directory, which the ${runtime} runtime does not support`)
  }
  // In a single bundle, a module that failed to load would give its partial exports to the next handler.
  if (options.routing?.independent === true && runtime === "worker") {
    throw fileError(given, `specifies "independent", which the worker runtime does not support`)
  }
  if (Routing.isDeclared(options.routing)) {
    if (command === undefined && runtime !== "static") return marked(await packRouted(path, options.routing, options))
    const rival = command === undefined ? "the static runtime" : "a command"
    throw fileError(
      given,
      `declares routes, a handler type, workflows or queues, which cannot be combined with ${rival}`
    )
  }
  if (command !== undefined) {
    if (runtime === undefined || runtime === "process") {
      return Packer.packCommand(options.directory ?? path, command, options)
    }
    throw fileError(given, `specifies a command, which the ${runtime} runtime does not support`)
  }
  if (runtime === "static") {
    if (!FileTree.isDirectory(path)) throw fileError(given, "is not a static site: expected a directory")
    const site = Frameworks.findSite(path) ?? { kind: "site", output: path, project: path, isSpa: false }
    return { ...Packer.packSite(site, options), reason: requested }
  }
  const isDeclared = FileTree.isDirectory(path) && runtime !== "worker"
  const start = isDeclared && options.start === undefined ? Start.of(path, options.procfile?.get("web")) : undefined
  const inferred = async (): Promise<Bundled> => {
    const bundled = await packInferred(given, path, options, start)
    return isDeclared || !FileTree.isDirectory(path) ? marked(bundled) : bundled
  }
  if (start === undefined) return inferred()
  const bundled = await packDeclared(start, path, options).then(
    (packed) =>
      packed === undefined
        ? inferred().catch(withNotice(start))
        : { ...packed, isStarted: packed.style !== undefined, overridesEntry: overridesEntry(start, path, packed) },
    async (cause: unknown) => {
      if (!Schema.is(BundleError)(cause) || cause.missingProgram === undefined) throw cause
      return { ...await inferred().catch(() => Promise.reject(cause)), scriptProblem: cause.message }
    }
  )
  return start.notice === undefined ? bundled : { ...bundled, notices: [start.notice, ...bundled.notices ?? []] }
}

/** Lists the files of other function platforms, as problems. */
const platformProblems = (path: string, options: Options, bundled?: Bundled): ReadonlyArray<Problem> => {
  if (Routing.isDeclared(options.routing) || !Fs.existsSync(path)) return []
  const project = options.directory ?? (FileTree.isDirectory(path) ? path : Packages.projectOf(Path.dirname(path)))
  const unsupported = bundled === undefined ? Platforms.findUnsupported(project) : []
  return [
    ...Declarations.ofPlatforms(Path.resolve(project), options, bundled),
    ...unsupported.flatMap(({ files: [file = ""], message }) =>
      fileError(Path.join(project, file), `is not applied: ${message}`).problems
    )
  ]
}

const platformNotices = (path: string, options: Options, bundled: Bundled): ReadonlyArray<string> =>
  platformProblems(path, options, bundled).map(format)

const withDeclarations = (bundled: Bundled, path: string, options: Options): Bundled => {
  const project = options.directory ?? (FileTree.isDirectory(path) ? path : undefined)
  const unapplied = project === undefined
    ? platformNotices(path, options, bundled)
    : [
      ...platformNotices(path, options, bundled),
      ...Declarations.notices(Path.resolve(project), bundled, options),
      ...Declarations.djangoNotices(project, bundled),
      ...Declarations.checkPhp(project, bundled, options)
    ]
  return {
    ...bundled,
    nodeRange: Declarations.nodeRange(Path.resolve(project ?? Path.dirname(path)), bundled, options),
    ...unapplied.length === 0 ? {} : { notices: [...bundled.notices ?? [], ...unapplied] }
  }
}

/** Prepares the file or directory at `path` for deployment. */
export const bundle = Effect.fn("Bundler.bundle")((
  path: string,
  options: Options = {}
): Effect.Effect<Bundled, BundleError> =>
  Effect.tryPromise({
    try: async () => {
      const { copy, workerd } = options
      const bundled = await (workerd !== undefined ?
        make(path, options) :
        make(path, options).then((bundled) => withDeclarations(bundled, path, options), (cause: unknown) => {
          const { problems } = toBundleError(path, cause)
          throw new BundleError({ problems: [...problems, ...platformProblems(path, options)] })
        }))
      if (copy !== undefined) CopyFiles.checkImports({ ...copy, own: copy.own.map(realPath) }, bundled.inputs ?? [])
      return bundled
    },
    catch: (cause) => toBundleError(path, cause)
  })
)
