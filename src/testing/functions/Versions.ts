/** Turns a test's definitions or files into the versions to run. Their settings are checked as in a deploy. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Path from "node:path"
import { fileURLToPath, pathToFileURL } from "node:url"
import * as Entry from "../../bundler/Entry.ts"
import * as FileTree from "../../bundler/FileTree.ts"
import * as DefaultEnv from "../../contract/DefaultEnv.ts"
import * as Manifest from "../../contract/Manifest.ts"
import * as Schedules from "../../contract/options/Schedules.ts"
import { plansFile } from "../../contract/protocol/SqlLink.ts"
import type { Built, Files } from "../../platform/declaration/BuildReport.ts"
import * as FunctionJson from "../../platform/declaration/FunctionJson.ts"
import * as Members from "../../platform/declaration/Members.ts"
import * as Migrations from "../../platform/declaration/Migrations.ts"
import * as Project from "../../platform/declaration/Project.ts"
import * as SettingsFile from "../../platform/declaration/SettingsFile.ts"
import type * as JobPolicy from "../../platform/jobs/JobPolicy.ts"
import * as ScheduleCheck from "../../platform/jobs/schedule/ScheduleCheck.ts"
import * as StoredVersions from "../../platform/stored/Versions.ts"
import * as Router from "../../sdk/router/RouterMain.ts"
import type { Plans } from "../../sdk/sql/Plans.ts"
import * as Declared from "../../sdk/workflow/plain/Declared.ts"
import * as Flows from "../../sdk/workflow/plain/PlainMain.ts"
import * as Build from "./bundle/Build.ts"
import { type Realm, unsupported } from "./bundle/Realm.ts"
import type { Options, Source } from "./Records.ts"

export interface Code {
  readonly module: unknown
  readonly path?: string
}

export interface Version extends JobPolicy.Settings {
  readonly name: Manifest.FunctionName
  readonly env: Readonly<Record<string, string>>
  readonly secrets: ReadonlyArray<string>
  /** The migrations of its databases. */
  readonly plans?: Plans
  /** The functions of a project start when they are first called, because a test uses few of them. */
  readonly isLazy: boolean
  readonly load: (openRealm: () => Realm) => Promise<Code>
  /** Set with the option `bundle`. A function whose handler the test has replaced has no files. */
  readonly deployed?: {
    readonly manifest: Manifest.Manifest
    readonly domains: ReadonlyArray<string>
    readonly files: Files | undefined
  }
}

/** These settings need a deploy's build, or a process. */
const needsBuild = ["routes", "export", "command", "workerd"] as const

export const codeOf = (handler: object): Promise<Code> => {
  const isModule = Reflect.get(handler, Symbol.toStringTag) === "Module" ||
    ["default", "dispose"].some((name) => Object.hasOwn(handler, name))
  return Promise.resolve({ module: isModule ? handler : { default: handler } })
}

const importMember = async ({ directory, path, settings }: Members.Member, options: Options): Promise<Code> => {
  const setting = ["fetch", "node"].includes(settings.type ?? "fetch")
    ? needsBuild.find((name) => settings[name] !== undefined)
    : "type"
  const main = settings.main === undefined || FileTree.isFile(path) ? path : Path.join(directory, settings.main)
  const entry = FileTree.isDirectory(main) ? Entry.findIn(main) : Entry.candidatePaths(main).find(FileTree.isFile)
  if (setting !== undefined || entry === undefined) {
    const problem = setting === undefined ? `${main} has no entry file` : `TestFunctions does not support "${setting}"`
    throw new Error(`${problem}. Pass { bundle: true }, or pass its code in the option "handlers"`)
  }

  const { href } = pathToFileURL(entry)
  const module = await (options.import?.(href) ?? import(/* @vite-ignore */ href).catch((cause: unknown) => {
    const remedy = "To compile it as a deploy does, pass the option { bundle: true }. " +
      "To have your test runner compile it, pass { import: (url) => import(url) }"
    throw new Error(`cannot import ${entry}: ${String(cause)}. ${remedy}`, { cause })
  }))
  return { module, path: entry }
}

/** Puts a function with workflows or queues behind a router, as a deploy does. */
const withFlows = async (settings: FunctionJson.Decoded, load: () => Promise<Code>): Promise<Code> => {
  if (!Declared.isUsed(settings)) return load()
  const flows = Flows.prepare(settings)
  const { module, ...code } = await load()
  const adapter = settings.type === "node" ? Router.node : Router.fetch
  const route = {
    label: "the handler",
    path: "/*",
    methods: undefined,
    file: code.path ?? "its module",
    code: { adapter, load: async () => module }
  }
  const router = await Router.make([route], { isIndependent: false, hasJobs: Declared.hasJobs(settings) })
  return { ...code, module: { default: await flows.wrap(router, [Promise.resolve(module)]) } }
}

const runnable = (schedules: ReadonlyArray<Schedules.Schedule> = []): ReadonlyArray<Schedules.Schedule> => {
  Result.getOrThrowWith(ScheduleCheck.parseAll(schedules), (problem) => new Error(problem))
  return schedules.filter(({ command }) => command === undefined)
}

const limitsOf = (limits: Manifest.PartialLimits = {}): Manifest.Limits =>
  StoredVersions.toStored(limits, Manifest.defaults)

const schedulesOf = ({ schedule = [], timezone }: FunctionJson.Decoded): ReadonlyArray<Schedules.Schedule> => {
  const decode = Schema.decodeUnknownSync(Schedules.Schedule, { onExcessProperty: "error" })
  const schedules = [schedule].flat().map((each) =>
    decode({ ...timezone && { timezone }, ...typeof each === "string" ? { cron: each } : each })
  )
  return runnable(schedules)
}

/** `directory` is that of the function's `function.json`. */
const plansOf = ({ migrations, sql }: FunctionJson.Decoded, directory: string): Plans =>
  Migrations.read(directory, Object.keys(FunctionJson.bindingsOf(sql)), migrations).plans

const describe = (name: string, settings: FunctionJson.Decoded, options: Options): Omit<Version, "isLazy" | "load"> => {
  const { connections, env, graceMs, jobs, keepPrefix, kv, limits, singleInstance, startupMs, transactions } = settings
  const problem = Declared.findProblem(settings, FunctionJson.bindingsOf(kv))
  if (problem !== undefined) throw new Error(`${name}: ${problem}`)
  return {
    name: Schema.decodeSync(Manifest.FunctionName)(name),
    env: { ...env, ...options.env },
    secrets: Members.secretVariables(settings),
    limits: limitsOf({ ...Declared.limitsOf(settings), ...limits }),
    options: {
      kv: { ...FunctionJson.storesOf(settings), ...Declared.bindingsOf(settings, (other) => other ?? name) },
      ...transactions !== undefined && { transactions },
      schedules: schedulesOf(settings),
      connections: {
        ...connections?.idleMs && { idleMs: connections.idleMs },
        ...connections?.streams && { streams: true }
      },
      ...jobs && { jobs },
      ...graceMs !== undefined && { graceMs },
      ...startupMs && { startupMs },
      ...keepPrefix && { keepPrefix },
      ...singleInstance && { singleInstance }
    }
  }
}

const warn = ({ silent }: Options, message: string): void => {
  // oxlint-disable-next-line effecttsgo/global-console -- a test's output is its console
  if (silent !== true) console.warn(message)
}

const isPath = (source: Source): source is string | URL => typeof source === "string" || source instanceof URL

const resolvePath = (source: string | URL, options: Options): string => {
  const path = String(source).startsWith("file:") ? fileURLToPath(source) : String(source)
  for (const warning of Project.describeIgnored(path)) warn(options, warning)
  return path
}

const handlersOf = (path: string, names: ReadonlyArray<string>, options: Options): ReadonlyMap<string, object> => {
  const handlers = new Map(Object.entries(options.handlers ?? {}))
  const unknown = handlers.keys().find((name) => !names.includes(name))
  if (unknown !== undefined) throw new Error(`"handlers" names ${unknown}, but ${path} has no such function`)
  return handlers
}

/** Describes functions whose code the test imports. */
export const of = (source: Source, options: Options): ReadonlyArray<Version> => {
  if (!isPath(source)) {
    return Object.entries(source).map(([name, { handler, ...fields }]) => {
      if (handler === undefined) throw new Error(`${name} has no "handler": pass { ${name}: { handler } }`)
      const file = { file: `the definition of ${name}`, text: JSON.stringify(fields) }
      const { base } = SettingsFile.decode(file, SettingsFile.parse(file), false)
      return {
        ...describe(name, base, options),
        plans: base.migrations === undefined ? {} : plansOf(base, "."),
        isLazy: false,
        load: () => withFlows(base, () => codeOf(handler))
      }
    })
  }

  const path = resolvePath(source, options)
  const members = Effect.runSync(Members.list(Path.resolve(path)))
  const handlers = handlersOf(path, members.map(({ name }) => name), options)
  return members.map((member) => {
    const handler = handlers.get(member.name)
    const load = () => handler === undefined ? importMember(member, options) : codeOf(handler)
    return {
      ...describe(member.name, member.settings, options),
      plans: plansOf(member.settings, member.directory),
      isLazy: members.length > 1,
      load: () => withFlows(member.settings, load)
    }
  })
}

/** Gives a function the test's values for the variables and secrets that it declares, and no others. */
const variablesOf = (
  { env = {}, name, options }: Built["declared"],
  given: Options["env"] = {}
) => {
  const values = new Map(Object.entries(given))
  const variables = new Map(Object.entries({ ...DefaultEnv.variables, ...env }))
  for (const [variable, value] of variables) variables.set(variable, values.get(variable) ?? value)

  for (const [variable, secret] of Object.entries(options?.secrets ?? {})) {
    if (Object.hasOwn(env, variable)) throw new Error(`${name} has ${variable} as a secret and as a plain variable`)
    const value = values.get(secret) ?? values.get(variable)
    if (value !== undefined) variables.set(variable, value)
  }
  return Object.fromEntries(variables)
}

const fromBuilt = ({ declared, outcome }: Built, handler: object | undefined, given: Options["env"]) => {
  const { domains = [], options } = declared
  const manifest: Manifest.Manifest = {
    ...declared,
    version: declared.bundle,
    createdAt: 0,
    env: variablesOf(declared, given),
    limits: limitsOf(declared.limits),
    options: { ...options, schedules: runnable(options?.schedules) }
  }
  const files = handler === undefined && outcome._tag === "Bundled" ? outcome : undefined
  const load: Version["load"] = async (openRealm) => {
    if (handler !== undefined) return codeOf(handler)
    if (outcome._tag === "Bundled") return openRealm().load(outcome)
    throw outcome._tag === "Failed" ? new Error(outcome.message) : unsupported(`"${outcome.setting}"`)
  }
  const packed = outcome._tag === "Bundled" ? outcome.files.find(({ path }) => path === plansFile) : undefined
  const plans: Plans = packed !== undefined && "bytes" in packed ? JSON.parse(Buffer.from(packed.bytes).toString()) : {}
  return {
    ...manifest,
    load,
    plans,
    secrets: Object.keys(options?.secrets ?? {}),
    deployed: { manifest, domains, files }
  }
}

/** Describes the functions that a deploy would upload. */
export const bundle = async (source: Source, options: Options): Promise<ReadonlyArray<Version>> => {
  if (!isPath(source)) throw new Error(`"bundle" needs the path of a function or a project`)
  const path = Path.resolve(resolvePath(source, options))
  const functions = await Build.run(path)
  const handlers = handlersOf(path, functions.map(({ declared }) => declared.name), options)

  for (const { declared: { name }, outcome } of functions) {
    if (outcome._tag !== "Failed" || handlers.has(name)) continue
    Build.forget(path)
    throw new Error(`${outcome.message}\n${name} could not be bundled. To test without it, replace it in "handlers"`)
  }

  const versions = functions.map((built) => ({
    ...fromBuilt(built, handlers.get(built.declared.name), options.env),
    isLazy: functions.length > 1 || built.declared.options?.static !== undefined
  }))
  const known = versions.flatMap(({ env, options }) => [...Object.keys(env), ...Object.values(options?.secrets ?? {})])
  const unused = Object.keys(options.env ?? {}).filter((name) => !known.includes(name))
  if (unused.length > 0) {
    warn(options, `no function receives ${unused.join(", ")}: add it to "secrets" or "env" in function.json`)
  }
  return versions
}
