/** Reads the release command and background processes of a deploy from flags, `function.json` and the Procfile. */
import * as Effect from "effect/Effect"
import * as Record from "effect/Record"
import type { Procfile } from "../../bundler/Procfile.ts"
import type { Options } from "../../contract/options/Options.ts"
import * as Tasks from "../../contract/options/Tasks.ts"
import type * as FunctionJson from "../../platform/declaration/FunctionJson.ts"
import { UsageError } from "../Failure.ts"
import { decodeFlag, decodeMs } from "./DeployOption.ts"
import type * as OptionFlags from "./OptionFlags.ts"

type Process = Partial<NonNullable<Options["processes"]>[string]>

/** The name of the process that runs the start command of an app without a web process. */
const defaultName = "worker"

const split = (flag: string, form: string) => (text: string): Effect.Effect<readonly [string, string], UsageError> => {
  const [, name, value] = /^([^=\s]+)=(.+)$/s.exec(text) ?? []
  return name === undefined || value === undefined
    ? Effect.fail(new UsageError({ message: `--${flag}: "${text}" is not ${form}` }))
    : Effect.succeed([name, value])
}

const resolveProcesses = Effect.fnUntraced(function*(
  flags: OptionFlags.Values,
  declared: Readonly<Record<string, Process>>,
  { hasWeb, procfile }: { readonly hasWeb: boolean; readonly procfile: Procfile }
) {
  const processes = new Map(Object.entries(declared))
  for (const [name, command] of yield* Effect.forEach(flags.process ?? [], split("process", "NAME=COMMAND"))) {
    processes.set(name, { ...processes.get(name), command })
  }
  for (const [name, text] of yield* Effect.forEach(flags.scale ?? [], split("scale", "NAME=N"))) {
    const count = yield* decodeFlag("scale", Tasks.Count, /^\d+$/.test(text) ? Number(text) : -1)
    processes.set(name, { ...processes.get(name), count })
  }
  if (!hasWeb && processes.size === 0) processes.set(defaultName, {})
  const resolved = Object.fromEntries([...processes].map(([name, { command = procfile.get(name), count = 1 }]) => [
    name,
    command === undefined ? { count } : { command, count }
  ]))
  if (processes.size === 0) return {}
  const checked = yield* decodeFlag("process", Tasks.Processes, resolved)
  const unknown = Object.keys(checked).find((name) => !checked[name]?.command && (hasWeb || name !== defaultName))
  if (unknown === undefined) return { processes: checked }
  return yield* new UsageError({ message: `the process ${unknown} has no command: use --process "${unknown}=COMMAND"` })
})

export const resolve = Effect.fnUntraced(
  function*(flags: OptionFlags.Values, file: FunctionJson.Decoded, procfile: Procfile = new Map()) {
    const usesProcfile = flags.procfile === true || file.procfile === true
    if (usesProcfile && procfile.size === 0) {
      return yield* new UsageError({ message: "--procfile: the project has no Procfile" })
    }
    const { release: line, web: _, ...lines } = Object.fromEntries(usesProcfile ? procfile : [])
    const declared = Record.map(
      { ...lines, ...file.processes },
      (entry): Process => typeof entry === "string" ? { command: entry } : entry
    )
    const hasWeb = flags.noWeb !== true && file.web !== false
    const options: Options = {
      ...yield* resolveProcesses(flags, declared, { hasWeb, procfile }),
      ...(hasWeb ? {} : { web: false })
    }
    const release = typeof file.release === "string" ? { command: file.release } : { ...file.release }
    const command = flags.release ?? release.command ?? line
    if (flags.releaseTimeout !== undefined) {
      const message = `--release-timeout requires --release. For a release export, set "release": { "timeoutMs": … }`
      if (command === undefined) return yield* new UsageError({ message })
      release.timeoutMs = yield* decodeMs("release-timeout", flags.releaseTimeout, Tasks.ReleaseTimeoutMs)
    }
    if (command === undefined) return options
    return { ...options, release: { ...release, command: yield* decodeFlag("release", Tasks.Command, command) } }
  }
)

/** Returns the option for a handler that exports a release step. A command takes its place, because it may call it. */
export const withExport = (options: Options, { release }: FunctionJson.Decoded): Options => {
  const { timeoutMs = Tasks.defaultReleaseTimeoutMs } = typeof release === "object" ? release : {}
  return options.release === undefined ? { releaseExport: { timeoutMs } } : {}
}

/** Explains how to run the Procfile lines that the deploy ignores. */
export const notices = ({ processes = {}, release }: Options, procfile: Procfile = new Map()): Array<string> => {
  const ignored = [...procfile.keys()].filter((name) =>
    name === "release" ? release === undefined : name !== "web" && !Object.hasOwn(processes, name)
  )
  return ignored.length === 0 ? [] : [
    `these Procfile commands will not run: ${ignored.join(", ")}. ` +
    `To run them, deploy with --procfile, or set "procfile": true in function.json`
  ]
}
