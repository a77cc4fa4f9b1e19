/** `shoal update`, `shoal restart` and `shoal run`. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Record from "effect/Record"
import * as Schemas from "../../admin/Schemas.ts"
import * as TaskSchemas from "../../admin/TaskSchemas.ts"
import * as Scripts from "../../functions/Scripts.ts"
import * as Client from "../Client.ts"
import * as DeployReport from "../DeployReport.ts"
import * as DeployValues from "../DeployValues.ts"
import * as EnvFile from "../EnvFile.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as DeployOptions from "../options/DeployOptions.ts"
import * as Domains from "../options/Domains.ts"
import type * as OptionFlags from "../options/OptionFlags.ts"
import * as ScheduleOption from "../options/ScheduleOption.ts"
import * as ProgressStream from "../ProgressStream.ts"
import * as Report from "../Report.ts"
import { pick } from "../Responses.ts"
import { Session } from "../Session.ts"
import * as StartupReport from "../StartupReport.ts"
import * as Inspect from "./Inspect.ts"
import * as Versions from "./Versions.ts"

interface Flags extends Inspect.Flags {
  readonly name: string
}

interface UpdateFlags extends Flags, DeployValues.LimitFlags, OptionFlags.Values {
  readonly env: ReadonlyArray<string>
  readonly envFile: ReadonlyArray<string>
  readonly unset: ReadonlyArray<string>
  readonly reset: ReadonlyArray<string>
}

const connect = Effect.fnUntraced(function*(flags: Flags) {
  const session = yield* Session
  const server = yield* Client.serverUrl(flags.server, session.env)
  const path = yield* Versions.pathOf(flags.name)
  return {
    session,
    describe: Client.json(server, { method: "GET", path }),
    post: (action: string, body: object, onEvent?: typeof ProgressStream.print) =>
      ProgressStream.json(
        server,
        {
          method: "POST",
          path: `${path}/${action}`,
          body: Formatter.formatJson(body),
          contentType: "application/json"
        },
        undefined,
        onEvent
      ).pipe(Effect.mapError(explain)),
    report: (value: unknown, text: string) =>
      session.print(`${flags.json ? Formatter.formatJson(value, { space: 2 }) : text}\n`)
  }
})

const explain = (error: CommandError): CommandError => {
  const { answer } = error
  const failure = StartupReport.decodeFailure(answer)
  return answer === undefined || failure._tag === "None"
    ? Versions.explainOldNode(error)
    : new CommandError({ answer, message: StartupReport.describe(failure.value, []).join("\n") })
}

const Live = pick(Schemas.Described, "version", "options")
const Updated = pick(Schemas.Deployed, "version", "schedules", "warnings")

export const update = Effect.fn("Tasks.update")(function*(flags: UpdateFlags) {
  const { describe, post, report, session } = yield* connect(flags)
  const files = yield* Effect.forEach(flags.envFile, EnvFile.read)
  const env: object = Object.assign({}, ...files, yield* DeployValues.parseEnv(flags.env, session.env))
  const limits = yield* DeployValues.parseLimits(flags)
  const domains = yield* Domains.parseDomains(flags.domain)
  const live = yield* Inspect.decode(Live, yield* describe, "the function lookup")
  // Flags such as --scale and --timezone adjust an existing setting, so resolve them against the live version.
  const { processes, release, schedules: schedule, web } = live.options ?? {}
  const adjusts = (...values: ReadonlyArray<unknown>) => values.flat().some((value) => value !== undefined)
  const options = yield* DeployOptions.resolve(flags, {
    ...(adjusts(flags.process, flags.scale, flags.noWeb || undefined) && { processes, web }),
    ...(adjusts(flags.releaseTimeout) && { release }),
    ...(adjusts(flags.timezone, flags.schedulePath, flags.missed, flags.missedWindow, flags.overlap) && { schedule })
  })
  const changes = Record.filter(
    { env, limits, options, domains, unset: flags.unset, reset: flags.reset },
    (part) => Object.keys(part).length > 0
  )
  if (Object.keys(changes).length === 0) {
    return yield* new UsageError({ message: `nothing to change; see "shoal update --help"` })
  }
  const value = yield* post("update", { ...changes, ...(live.version === null ? {} : { version: live.version }) })
  const { schedules, version, warnings = [] } = yield* Inspect.decode(Updated, value, "the update")
  const outcome = version === live.version ? `${flags.name} already has these settings` : `updated ${flags.name}`
  const runs = options.schedules === undefined ? "" : ScheduleOption.describe(schedules)
  yield* report(value, `${outcome} (${Report.shortVersion(version)})\n${runs}`.trimEnd())
  for (const warning of warnings) yield* DeployReport.warn(warning)
})

export const restart = Effect.fn("Tasks.restart")(function*(flags: Flags) {
  const { post, report } = yield* connect(flags)
  const value = yield* post("restart", {})
  const { name, nodes } = yield* Inspect.decode(TaskSchemas.Restarted, value, "the restart")
  yield* report(
    value,
    nodes.length === 0
      ? `${name} has no running instances, so nothing was restarted`
      : `restarted ${name} on ${nodes.map(({ node }) => node).join(", ")}`
  )
})

export const run = Effect.fn("Tasks.run")(function*(flags: Flags & { readonly command: ReadonlyArray<string> }) {
  const { post, session } = yield* connect(flags)
  const command = flags.command.length === 1 ? flags.command[0] : flags.command.map(Scripts.quote).join(" ")
  const printJson = (event: object) => session.print(`${Formatter.formatJson(event)}\n`)
  const value = yield* post("run", { command }, flags.json ? printJson : (event) => ProgressStream.print(event, true))
  const { exitCode, message } = yield* Inspect.decode(TaskSchemas.Ran, value, "the command")
  if (flags.json) yield* printJson({ event: "exit", exitCode, message })
  if (exitCode !== 0) return yield* new CommandError({ message: `the command ${message}`, exitCode, printed: true })
})
