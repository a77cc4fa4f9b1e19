/** `shoal update`, `shoal restart`, `shoal stop`, `shoal start` and `shoal run`. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import * as AdminRequest from "../../platform/admin/AdminRequest.ts"
import * as Schemas from "../../platform/admin/Schemas.ts"
import * as TaskSchemas from "../../platform/admin/TaskSchemas.ts"
import * as Scripts from "../../platform/functions/Scripts.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as OldNodes from "../client/OldNodes.ts"
import * as ProgressStream from "../client/ProgressStream.ts"
import { pick } from "../client/Responses.ts"
import * as DeployReport from "../deploy/DeployReport.ts"
import * as DeployValues from "../deploy/DeployValues.ts"
import * as EnvFile from "../deploy/EnvFile.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as RunInput from "../input/RunInput.ts"
import * as DeployOptions from "../options/DeployOptions.ts"
import * as Domains from "../options/Domains.ts"
import type * as OptionFlags from "../options/OptionFlags.ts"
import * as ScheduleOption from "../options/ScheduleOption.ts"
import * as Progress from "../output/Progress.ts"
import * as Report from "../output/Report.ts"
import * as RunMasking from "../output/RunMasking.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"
import * as Versions from "./Versions.ts"

interface Flags extends Inspect.Flags {
  readonly name: string
}

export interface UpdateFlags extends Flags, OptionFlags.Values {
  readonly persist?: true
  readonly env: ReadonlyArray<string>
  readonly envFile: ReadonlyArray<string>
  readonly unset: ReadonlyArray<string>
  readonly reset: ReadonlyArray<string>
}

const connect = (flags: Flags) =>
  Effect.all({ server: AdminClient.server(flags), params: Versions.checkName(flags.name) })

const post = <R extends AdminRequest.Route>(
  server: URL,
  route: R,
  input: AdminRequest.Input<R>,
  onEvent?: typeof ProgressStream.print
) => Effect.mapError(ProgressStream.send(server, AdminRequest.make(route, input), undefined, onEvent), Versions.explain)

const Live = pick(Schemas.Described, "version", "options")
const Updated = pick(Schemas.Deployed, "version", "schedules", "warnings")

export const update = Effect.fn("Tasks.update")(function*(flags: UpdateFlags) {
  const session = yield* Session
  const { params, server } = yield* connect(flags)
  const files = yield* Effect.forEach(flags.envFile, EnvFile.read)
  const env: Record<string, string> = Object.assign({}, ...files, yield* DeployValues.parseEnv(flags.env, session.env))
  const limits = yield* DeployValues.parseLimits(flags)
  const domains = yield* Domains.parseDomains(flags.domain)
  const described = yield* AdminClient.send(server, "GET /system/functions/:name", { params })
  const live = yield* described.read(Live, "the function lookup")
  // Flags such as --scale and --timezone adjust an existing setting, so resolve them against the live version.
  const { processes, release, schedules: schedule, web } = live.options ?? {}
  const adjusts = (...values: ReadonlyArray<unknown>) => values.flat().some((value) => value !== undefined)
  const options = yield* DeployOptions.resolve(flags, {
    ...(adjusts(flags.process, flags.scale, flags.noWeb || undefined) && { processes, web }),
    ...(adjusts(flags.releaseTimeout) && { release }),
    ...(adjusts(flags.timezone, flags.schedulePath, flags.missed, flags.missedWindow, flags.overlap) && { schedule })
  })
  const { nonEmpty } = DeployValues
  const changes: AdminRequest.Payload<"POST /system/functions/:name/update"> = {
    env: nonEmpty(env),
    limits: nonEmpty(limits),
    options: nonEmpty(options),
    domains: nonEmpty(domains),
    unset: nonEmpty(flags.unset),
    reset: nonEmpty(flags.reset)
  }
  if (Object.values(changes).every((part) => part === undefined)) {
    return yield* new UsageError({ message: `nothing to change; see "shoal update --help"` })
  }
  const payload = { ...changes, persist: flags.persist, version: live.version ?? undefined }
  const { json, read } = yield* post(server, "POST /system/functions/:name/update", { params, payload })
  const { schedules, version, warnings = [] } = yield* read(Updated, "the update")
  const outcome = version === live.version ? `${flags.name} already has these settings` : `updated ${flags.name}`
  const runs = options.schedules === undefined ? "" : ScheduleOption.describe(schedules)
  yield* Inspect.report(flags, json, `${outcome} (${Report.shortVersion(version)})\n${runs}`.trimEnd())
  for (const warning of warnings) yield* DeployReport.warn(warning)
})

export const restart = Effect.fn("Tasks.restart")(function*(flags: Flags) {
  const { params, server } = yield* connect(flags)
  const { json, read } = yield* post(server, "POST /system/functions/:name/restart", { params })
  const { name, nodes } = yield* read(TaskSchemas.Restarted, "the restart")
  yield* Inspect.report(
    flags,
    json,
    nodes.length === 0
      ? `${name} has no running instances, so nothing was restarted`
      : `restarted ${name} on ${nodes.map(({ node }) => node).join(", ")}`
  )
})

export const stop = Effect.fn("Tasks.stop")(function*(flags: Flags & { readonly message: string | undefined }) {
  const { params, server } = yield* connect(flags)
  yield* OldNodes.reject(server, "shoal stop", FeatureLevel.v3)
  const stopping = post(server, "POST /system/functions/:name/stop", { params, payload: { message: flags.message } })
  const { json } = yield* Progress.unless(flags.json, `waiting for ${flags.name} to finish its work`, stopping)
  yield* Inspect.report(flags, json, `stopped ${flags.name}; \`shoal start ${flags.name}\` brings it back`)
})

export const start = Effect.fn("Tasks.start")(function*(flags: Flags) {
  const { params, server } = yield* connect(flags)
  yield* OldNodes.reject(server, "shoal start", FeatureLevel.v3)
  const { json } = yield* post(server, "POST /system/functions/:name/start", { params })
  yield* Inspect.report(flags, json, `${flags.name} is online`)
})

export const run = Effect.fn("Tasks.run")(
  function*(flags: Flags & RunInput.Flags & RunMasking.Flags & { readonly command: ReadonlyArray<string> }) {
    const session = yield* Session
    const { params, server } = yield* connect(flags)
    const line = (flags.command.length === 1 ? flags.command : flags.command.map(Scripts.quote)).join(" ")
    const masking = yield* RunMasking.make(server, flags)
    const { failed, forward, payload, warnIfUnread } = yield* RunInput.make(server, params, { ...flags, line })
    const printJson = (event: object) => session.print(`${Formatter.formatJson(event)}\n`)
    const onEvent: typeof ProgressStream.print = (event) => {
      masking.watch(event)
      return event.event === "input"
        ? forward(event)
        : flags.json
        ? printJson(event)
        : ProgressStream.print(event, true)
    }
    const { read } = yield* Effect.raceFirst(
      post(
        server,
        "POST /system/functions/:name/run",
        { params, payload: { ...payload, unmasked: masking.unmasked } },
        onEvent
      ),
      failed
    )
    const { exitCode, inputRead, masked, message } = yield* read(TaskSchemas.Ran, "the command")
    yield* masking.warn(masked)
    yield* warnIfUnread(inputRead)
    if (flags.json) yield* printJson({ event: "exit", exitCode, message })
    if (exitCode !== 0) return yield* new CommandError({ message: `the command ${message}`, exitCode, printed: true })
  },
  Effect.scoped
)
