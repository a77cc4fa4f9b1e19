/** Turns a test's definitions or files into the versions to run. Their settings are checked as in a deploy. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Path from "node:path"
import { fileURLToPath, pathToFileURL } from "node:url"
import * as Entry from "../../platform/bundler/Entry.ts"
import * as FileTree from "../../platform/bundler/FileTree.ts"
import * as FunctionJson from "../../platform/declaration/FunctionJson.ts"
import * as Members from "../../platform/declaration/Members.ts"
import * as Project from "../../platform/declaration/Project.ts"
import * as SettingsFile from "../../platform/declaration/SettingsFile.ts"
import * as Manifest from "../../platform/functions/Manifest.ts"
import * as Schedules from "../../platform/functions/options/Schedules.ts"
import type * as JobPolicy from "../../platform/jobs/JobPolicy.ts"
import * as ScheduleCheck from "../../platform/jobs/schedule/ScheduleCheck.ts"
import type { Options, Source } from "./Records.ts"

export interface Code {
  readonly module: unknown
  readonly path?: string
}

export interface Version extends JobPolicy.Settings {
  readonly name: Manifest.FunctionName
  readonly env: Readonly<Record<string, string>>
  readonly secrets: ReadonlyArray<string>
  /** The functions of a project start when they are first called, because a test uses few of them. */
  readonly isLazy: boolean
  readonly load: () => Promise<Code>
}

/** These settings need a deploy's build, or a process. */
const unsupported = ["routes", "export", "command", "workerd"] as const

export const codeOf = (handler: object): Promise<Code> => {
  const isModule = Reflect.get(handler, Symbol.toStringTag) === "Module" ||
    ["default", "dispose"].some((name) => Object.hasOwn(handler, name))
  return Promise.resolve({ module: isModule ? handler : { default: handler } })
}

const importMember = async ({ directory, path, settings }: Members.Member, options: Options): Promise<Code> => {
  const setting = ["fetch", "node"].includes(settings.type ?? "fetch")
    ? unsupported.find((name) => settings[name] !== undefined)
    : "type"
  const main = settings.main === undefined || FileTree.isFile(path) ? path : Path.join(directory, settings.main)
  const entry = FileTree.isDirectory(main) ? Entry.findIn(main) : Entry.candidatePaths(main).find(FileTree.isFile)
  if (setting !== undefined || entry === undefined) {
    const problem = setting === undefined ? `${main} has no entry file` : `TestFunctions does not support "${setting}"`
    throw new Error(`${problem}. Pass its code in the option "handlers", or test it with \`shoal dev\``)
  }

  const { href } = pathToFileURL(entry)
  const module = await (options.import?.(href) ?? import(/* @vite-ignore */ href).catch((cause: unknown) => {
    const remedy = "If it needs compiling, pass the option { import: (url) => import(url) }"
    throw new Error(`cannot import ${entry}: ${String(cause)}. ${remedy}`, { cause })
  }))
  return { module, path: entry }
}

const schedulesOf = ({ schedule = [], timezone }: FunctionJson.Decoded): ReadonlyArray<Schedules.Schedule> => {
  const decode = Schema.decodeUnknownSync(Schedules.Schedule, { onExcessProperty: "error" })
  const schedules = [schedule].flat().map((each) =>
    decode({ ...timezone && { timezone }, ...typeof each === "string" ? { cron: each } : each })
  )
  Result.getOrThrowWith(ScheduleCheck.parseAll(schedules), (problem) => new Error(problem))
  return schedules.filter(({ command }) => command === undefined)
}

const describe = (name: string, settings: FunctionJson.Decoded, options: Options): Omit<Version, "isLazy" | "load"> => {
  const { connections, env, graceMs, jobs, keepPrefix, kv, limits, singleInstance, startupMs } = settings
  return {
    name: Schema.decodeSync(Manifest.FunctionName)(name),
    env: { ...env, ...options.env },
    secrets: Members.secretVariables(settings),
    limits: { ...Manifest.defaults, ...limits, ...limits?.timeoutMs && { maxTimeoutMs: limits.timeoutMs } },
    options: {
      kv: FunctionJson.bindingsOf(kv),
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

export const of = (source: Source, options: Options): ReadonlyArray<Version> => {
  if (typeof source !== "string" && !(source instanceof URL)) {
    return Object.entries(source).map(([name, { handler, ...fields }]) => {
      if (handler === undefined) throw new Error(`${name} has no "handler": pass { ${name}: { handler } }`)
      const file = { file: `the definition of ${name}`, text: JSON.stringify(fields) }
      const { base } = SettingsFile.decode(file, SettingsFile.parse(file), false)
      return { ...describe(name, base, options), isLazy: false, load: () => codeOf(handler) }
    })
  }

  const path = String(source).startsWith("file:") ? fileURLToPath(source) : String(source)
  const members = Effect.runSync(Members.list(Path.resolve(path)))
  const warnings = options.silent === true ? [] : Project.describeIgnored(path)
  // oxlint-disable-next-line effecttsgo/global-console -- a test's output is its console
  for (const warning of warnings) console.warn(warning)

  const handlers = new Map(Object.entries(options.handlers ?? {}))
  const unknown = handlers.keys().find((name) => !members.some((member) => member.name === name))
  if (unknown !== undefined) throw new Error(`"handlers" names ${unknown}, but ${path} has no such function`)

  return members.map((member) => {
    const handler = handlers.get(member.name)
    const load = () => handler === undefined ? importMember(member, options) : codeOf(handler)
    return { ...describe(member.name, member.settings, options), isLazy: members.length > 1, load }
  })
}
