/** `shoal init`: creates a starter function, or the settings for an existing app or another platform's
 * project. It overwrites only `function.json`, and only on request. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Schema from "effect/Schema"
import { existsSync, globSync, realpathSync } from "node:fs"
import { appendFile, mkdir, readdir, readFile, realpath, writeFile } from "node:fs/promises"
import { basename, dirname, join, resolve } from "node:path"
import { BundleError } from "../../bundler/Diagnostic.ts"
import * as Entry from "../../bundler/Entry.ts"
import * as Frameworks from "../../bundler/Frameworks.ts"
import * as Packages from "../../bundler/Packages.ts"
import * as Platforms from "../../bundler/Platforms.ts"
import * as Routing from "../../bundler/Routing.ts"
import { quote } from "../../contract/Scripts.ts"
import * as SystemError from "../../os/SystemError.ts"
import { defaultServer } from "../client/Client.ts"
import * as Contexts from "../client/Contexts.ts"
import * as DeployReport from "../deploy/DeployReport.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as DryRun from "../init/DryRun.ts"
import * as Notes from "../init/Notes.ts"
import * as Previous from "../init/Previous.ts"
import * as ServerCode from "../init/ServerCode.ts"
import * as Templates from "../init/Templates.ts"
import * as DeployOption from "../options/DeployOption.ts"
import * as Progress from "../output/Progress.ts"
import * as Table from "../output/Table.ts"
import { type Bundled, Session } from "../Session.ts"

/** Derives a valid function name from the directory's name. */
const nameOf = (directory: string): string =>
  basename(resolve(directory)).normalize("NFKD").replace(/\p{M}/gu, "").toLowerCase()
    .replace(/[^a-z0-9]+/g, "-").slice(0, 63).replace(/^-|-$/g, "") || "hello"

const appMarkers = /^(?:Procfile|index\.html|go\.mod|(?:app|main|manage)\.py|(?:next|nuxt|vite|astro)\.config\.\w+)$/

const sourceFiles = [
  "{,*/,*/*/}*.{py,rb,go,php,rs,java,kt,cs,ex,html,js,mjs,cjs,jsx,ts,tsx,vue,svelte}",
  "{pyproject.toml,requirements.txt,Gemfile,Cargo.toml,pom.xml,build.gradle,composer.json,Dockerfile}"
]

/** Finds a sign of an app that Shoal does not recognize. The settings of tools and other functions do not count. */
const findSource = (directory: string): string | undefined => {
  const exclude = (path: string): boolean =>
    basename(path) === "node_modules" || (path !== "." && existsSync(join(directory, path, "function.json")))
  return globSync(sourceFiles, { cwd: directory, exclude }).sort().find((path) => !/\.(?:config|d)\.\w+$/.test(path))
}

const hasEntry = (directory: string): boolean =>
  (Entry.startScriptOf(directory) ?? Entry.findIn(directory) ?? Entry.findNested(directory)) !== undefined

/** Whether a deploy would find a site or a framework's build. Detection fails for a project that is not built yet. */
const hasBuild = (directory: string): Promise<boolean> =>
  realpath(directory).then(Frameworks.detect).then((build) => build !== undefined, Schema.is(BundleError))

interface Flags {
  readonly directory: string | undefined
  readonly from?: string | undefined
  readonly stage?: string | undefined
  readonly runtime?: string | undefined
  readonly template?: string | undefined
  readonly site?: string | undefined
  readonly keepServer?: boolean
  readonly force?: boolean
  readonly json: boolean
}

interface Request extends Flags {
  /** The fields of the previous `function.json` that stay. */
  readonly kept: Previous.Fields
  readonly wasWorkerd: boolean
  /** What a deploy would send without settings. */
  readonly plain: Bundled | undefined
}

interface Outcome {
  readonly name: string
  readonly contents: Readonly<Record<string, string>>
  /** Follows "created FILE". */
  readonly summary: string
  /** Is printed before any file is written. */
  readonly warning?: string
  /** The environment to deploy, if the top-level settings are not those of production. */
  readonly environment?: string | undefined
  /** A path to try, or null if the project has none that a `GET` request reaches. */
  readonly path?: string | null
  /** Further fields for `--json`. */
  readonly details?: object
}

const attempt = <A>(directory: string, run: () => Promise<A>): Effect.Effect<A, CommandError> =>
  Effect.tryPromise({
    try: run,
    catch: (cause) =>
      new CommandError({
        message: Schema.is(BundleError)(cause)
          ? cause.message
          : `cannot create a function in ${directory}: ${SystemError.explainFile(cause, directory)}`
      })
  })

/** Without a template, the directory has an app already. */
const create = (
  directory: string,
  template: Templates.Template | undefined,
  { kept, notes = [] }: { readonly kept: Previous.Fields; readonly notes?: ReadonlyArray<Notes.Note> }
): Outcome => {
  const hasApp = template === undefined
  const name = typeof kept["name"] === "string" ? kept["name"] : nameOf(directory)
  const others = Platforms.findOthers(directory)
  const unsupported = Platforms.findUnsupported(directory)
  const warnings = unsupported.map(({ files, message }) => `${files.join(", ")}: ${message}`)
  const repeated = [...warnings, ...notes.map(Notes.lineOf)]
  const fields = { name, ...template?.fields, ...kept, ...repeated.length > 0 && { warnings: repeated } }
  const contents = {
    ...template?.files,
    "function.json": `${Formatter.formatJson(fields, { space: 2 })}\n`
  }
  const summary = [hasApp ? " for the existing app" : "", ...Notes.sectionsOf(notes, "  ")].join("\n\n")
  const notTranslated = [...others, ...unsupported.flatMap(({ files }) => files)].sort()
  if (notTranslated.length === 0) return { name, contents, summary }
  const nested = `${others.slice(0, 10).join(", ")}. For a project in a subdirectory, run \`shoal init\` there`
  const warning = `Not translated: ${[...others.length > 0 ? [nested] : [], ...warnings].join(". ")}.` +
    (hasApp ? "" : " The starter function that follows has none of that project's code.")
  return { name, contents, summary, warning, details: { notTranslated } }
}

/** A repository keeps its own `.gitignore`. */
const fromTemplate = (directory: string, template: Templates.Template, kept: Previous.Fields): Outcome => {
  const { fields, member, path = "" } = template
  const files = Object.fromEntries(
    Object.entries(template.files).filter(([file]) => !existsSync(join(directory, file)))
  )
  if (member === undefined) return { ...create(directory, { ...template, files }, { kept }), path }

  const name = nameOf(directory).slice(0, 40).replace(/-$/, "")
  const defaults = { group: name, ...fields, environments: { staging: {} } }
  const declaration = { name, functions: ["fns/*"], defaults }
  return {
    name,
    summary: "",
    contents: { "shoal.json": `${Formatter.formatJson(declaration, { space: 2 })}\n`, ...files }
  }
}

/** Adds a template's rules to a repository's `.gitignore`, because one of its files may hold a secret. */
const extendIgnored = Effect.fnUntraced(function*(directory: string, rules: string) {
  const file = join(directory, ".gitignore")
  const existing = (yield* attempt(directory, () => readFile(file, "utf8"))).split(/\r?\n/)
  const missing = rules.split("\n").filter((rule) => rule !== "" && !existing.includes(rule))
  if (missing.length === 0) return

  yield* attempt(directory, () => appendFile(file, `${existing.at(-1) === "" ? "" : "\n"}${missing.join("\n")}\n`))
  yield* DeployReport.warn(`added ${missing.join(", ")} to ${file}`)
})

/** Returns the directory of the package that the CLI runs from. Its `dist` has a manifest too, but no examples. */
const packageOf = (entry: string): string => {
  const nearest = Packages.projectOf(dirname(existsSync(entry) ? realpathSync(entry) : entry))
  return basename(nearest) === "dist" && Packages.isInShoal(dirname(nearest)) ? dirname(nearest) : nearest
}

/** Returns the command that adds the running release of Shoal to a project, and runs its tests. */
const installCommand = (root: string): string => {
  const source = Packages.isInShoal(root) ? `"./$(npm pack --silent ${quote(root)})"` : "SHOAL_TARBALL"
  return `npm install --save-dev ${source} && npm test`
}

const isProduction = (stage: string | undefined): boolean => /^(?:prod|production|prd|live)$/i.test(stage ?? "")

const pathToTry = (routes: ReadonlyArray<Routing.Route>): string | null =>
  routes.filter((route) => route.blocked === undefined && Routing.methodsOf(route)?.includes("GET") !== false)
    .map(({ path }) => path?.replace(/\/\*?$/, "")).find((path) => path !== undefined && /^[\w./-]*$/.test(path)) ??
    null

const translate = Effect.fnUntraced(function*(
  directory: string,
  found: readonly [Platforms.Found, ...Array<Platforms.Found>],
  { hasApp, kept, plain, stage, ...flags }: Request & { readonly hasApp: boolean }
) {
  const Translation = yield* attempt(directory, () => import("../init/Translation.ts"))
  const runtime = yield* DeployOption.decodeFlag(
    "runtime",
    Schema.UndefinedOr(Schema.Literals(Translation.runtimes)),
    flags.runtime
  )
  const translated = yield* attempt(
    directory,
    () =>
      Translation.make(directory, found, stage, {
        runtime,
        site: flags.site,
        isRequested: flags.from !== undefined,
        keepsServer: flags.keepServer === true,
        wasWorkerd: flags.wasWorkerd,
        plain
      })
  )
  const { draft, notes, platform } = translated
  const { fields, routes } = draft
  const name = typeof kept["name"] === "string" ? kept["name"] : fields.name ?? nameOf(directory)
  const site = fields.static ?? fields.workerd?.["pages"]
  if (flags.site !== undefined && (site === undefined || resolve(directory, site) !== resolve(directory, flags.site))) {
    return yield* new UsageError({
      message: "--site takes a directory inside a Pages project, whose Wrangler configuration does not name one"
    })
  }

  const sections = Translation.sectionsOf(notes, "  ")
  if (routes.length === 0 && site === undefined && draft.fields.workerd === undefined && !hasApp) {
    const problem = `found nothing to run in this project for ${platform.name}, so no files were created`
    return yield* new CommandError({ message: [problem, ...sections].join("\n\n") })
  }
  const table = routes.map((route) => ({ ...route, trigger: Routing.triggerOf(route), type: route.type ?? "fetch" }))
  const lines = [
    ...DeployReport.describeRoutes(table),
    ...site === undefined ? [] : [`  static files from ${draft.fields.public?.join(", ") ?? site}`]
  ]
  const environments = [...translated.environments.keys()]
  const chosen = draft.stage ?? draft.defaultStage
  const others = environments.filter((each) => each !== chosen)
  const othersHeading = others.length === 0 ? "" : " The others are environments:"
  const stages = others.length === 0 && chosen === undefined ? [] : [
    [
      chosen === undefined
        ? "The project's stages are environments:"
        : `The top-level settings are from the stage ${chosen}.${othersHeading}`,
      ...others.map((each) => `  shoal deploy ${quote(directory)} --environment ${quote(each)}`)
    ].map(Table.clean).join("\n")
  ]
  const outcome: Outcome = {
    name,
    contents: { "function.json": Translation.format(translated, name, kept) },
    summary: [[` from the project for ${platform.name}`, ...lines.map(Table.clean)].join("\n"), ...stages, ...sections]
      .join("\n\n"),
    path: site !== undefined || routes.length === 0 ? "" : pathToTry(routes),
    environment: isProduction(chosen) ? undefined : environments.find(isProduction),
    details: {
      from: platform.id,
      routes,
      stage: draft.stage ?? null,
      environments,
      notCarriedOver: notes.filter(({ level }) => level !== "ignored"),
      ignored: notes.filter(({ level }) => level === "ignored")
    }
  }
  return outcome
})

const exists = (directory: string, file: string): CommandError =>
  new CommandError({
    reason: "exists",
    message: `${join(directory, file)} already exists, so no files were created`,
    remedy: (file === "function.json" ? "Pass --force to replace it, choose" : "Choose") +
      ` another directory, or run the existing code with \`shoal dev ${quote(directory)}\`.`
  })

/** Decides what to create from the `names` of the files in the directory. */
const detect = Effect.fnUntraced(
  function*(
    directory: string,
    names: ReadonlyArray<string>,
    flags: Request & { readonly from: Platforms.Id | undefined }
  ) {
    const { from, plain } = flags
    const { isApp, platforms: [first, ...others] } = yield* attempt(directory, () => {
      const isApp = hasEntry(directory)
      const platforms = from === undefined
        ? Platforms.find(directory, { isApp: isApp && !names.includes("index.html"), entry: plain?.entry })
        : [Platforms.describe(directory, from)]
      return Promise.resolve({ isApp, platforms })
    })
    if (first?.marker === "" && !["google", "netlify", "vercel"].includes(first.id)) {
      return yield* new CommandError({
        message: `${directory} has no configuration file for ${first.name}`,
        ...first.id === "cloudflare" && {
          remedy: `Write a wrangler.toml with "name", "compatibility_date", and "main" or "pages_build_output_dir".`
        }
      })
    }
    // A starter function would be deployed in place of an app that is already there.
    const hasApp = plain !== undefined || isApp || names.some((file) => appMarkers.test(file))
    if (first !== undefined) return yield* translate(directory, [first, ...others], { ...flags, hasApp })
    if (flags.site !== undefined) return yield* new UsageError({ message: "--site needs a Cloudflare Pages project" })

    const isEmpty = !hasApp && !(yield* attempt(directory, () => hasBuild(directory)))
    const source = isEmpty ? yield* attempt(directory, () => Promise.resolve(findSource(directory))) : undefined
    const hasCode = plain !== undefined && plain.runtime !== "static"
    const notes = hasCode ? [] : yield* attempt(directory, () => Promise.resolve(ServerCode.describe(directory)))
    const starter = isEmpty && source === undefined ? Templates.all.typescript : undefined
    const outcome = create(directory, starter, { kept: flags.kept, notes: Notes.rank(notes) })
    if (source === undefined) return outcome

    const advice = `found ${source}, but not how the app starts. Add a Procfile with a line such as "web: COMMAND", ` +
      `or set "main" in function.json. For a starter function, pass --force --template typescript`
    return { ...outcome, warning: [outcome.warning ?? [], advice].flat().join(" ") }
  }
)

export const init = Effect.fn("Init.init")(function*(flags: Flags) {
  const session = yield* Session
  const directory = flags.directory ?? "."
  const from = yield* DeployOption.decodeFlag("from", Schema.UndefinedOr(Schema.Literals(Platforms.ids)), flags.from)
  const language = yield* DeployOption.decodeFlag(
    "template",
    Schema.UndefinedOr(Schema.Literals(Templates.names)),
    flags.template
  )
  const root = packageOf(session.entry)
  const template = language && (yield* attempt(directory, () => Promise.resolve(Templates.load(language, root))))
  if (template !== undefined && (from ?? flags.stage ?? flags.runtime) !== undefined) {
    return yield* new UsageError({
      message: "--template creates a new function, so it takes no --from, --stage or --runtime"
    })
  }
  yield* attempt(directory, () => mkdir(directory, { recursive: true }))
  const names = yield* attempt(directory, () => readdir(directory))
  const settingsFiles = template?.member !== undefined ? ["shoal.json"] : flags.force ? [] : ["function.json"]
  const taken = [...Object.keys(template?.files ?? {}), ...settingsFiles].find((file) =>
    file !== ".gitignore" && (names.includes(file) || existsSync(join(directory, file)))
  )
  if (taken !== undefined) return yield* exists(directory, taken)
  const replaces = names.includes("function.json")
  const previous = replaces ? yield* attempt(directory, () => Promise.resolve(Previous.read(directory))) : {}
  const kept = Previous.keptOf(previous)

  const plain = template === undefined
    ? yield* Progress.unless(flags.json, "reading the project", DryRun.withoutSettings(directory))
    : undefined
  if (flags.keepServer === true && (!ServerCode.isServer(plain) || flags.runtime !== undefined)) {
    return yield* new UsageError({
      message: "--keep-server needs a server that a deploy would run, such as a start script's, and takes no --runtime"
    })
  }

  const { contents, details, environment, name, path = "", summary, warning } = template === undefined
    ? yield* detect(directory, names, { ...flags, from, kept, plain, wasWorkerd: "workerd" in previous })
    : fromTemplate(directory, template, kept)
  if (warning !== undefined) yield* DeployReport.warn(warning)
  if (names.includes(".gitignore")) yield* extendIgnored(directory, template?.files[".gitignore"] ?? "")
  for (const [file, text] of Object.entries(contents)) {
    yield* attempt(directory, () => mkdir(dirname(join(directory, file)), { recursive: true }))
    if (replaces && file === "function.json") {
      yield* DeployReport.warn(yield* attempt(directory, () => Promise.resolve(Previous.replace(directory, text))))
    } else yield* attempt(directory, () => writeFile(join(directory, file), text, { flag: "wx" }))
  }
  const files = Object.keys(contents).map((file) => join(directory, file))
  const { current } = yield* Effect.orElseSucceed(Contexts.read, () => ({ current: Contexts.local }))
  const setup = template?.hasTests === true ? installCommand(root) : template?.setup
  const plan = template === undefined
    ? yield* Progress.unless(flags.json, "planning a deploy", DryRun.plan(directory, plain))
    : undefined
  const runnable = template?.member === undefined ? "function" : "project"
  const environmentFlag = environment === undefined ? "" : ` --environment ${environment}`
  const steps = [
    `created ${new Intl.ListFormat("en-GB").format(files)}${summary}`,
    ...setup === undefined ? [] : [`Prepare it:\n  (cd ${quote(directory)} && ${setup})`],
    `Run the ${runnable} locally, reloading on every change:\n  shoal dev ${quote(directory)}`,
    ...path === null
      ? []
      : [`Call it from another terminal:\n  curl ${defaultServer}/function/${template?.member ?? name}${path}`],
    `Deploy it to a cluster:\n  shoal deploy ${quote(directory)}${environmentFlag}` +
    (current === Contexts.local ? " --server URL" : ""),
    ...plan === undefined ? [] : [DryRun.format(directory, plan)]
  ]
  const text = flags.json ? Formatter.formatJson({ name, files, ...details, plan }) : steps.join("\n\n")
  return yield* session.print(`${text}\n`)
})
