/** Deploys a project's entry file in place of its start script, which the project may use only for development. A function
 * that already runs its script never falls back, because the script may wrap the entry file in a login check, for example. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as TaskSchemas from "../../platform/api/TaskSchemas.ts"
import * as AdminClient from "../client/AdminClient.ts"
import { CommandError } from "../Failure.ts"
import type { Session } from "../Session.ts"
import * as DeployReport from "./DeployReport.ts"

export interface Candidate<B> extends DeployReport.Subject {
  /** Rebuilds the function from its entry file. Absent if the user asked for the start script. */
  readonly withoutScript?: Effect.Effect<B, CommandError, Session>
}

type Start = typeof TaskSchemas.Start.Type

const liveStart = (server: URL, name: string): Effect.Effect<Start, CommandError> =>
  AdminClient.call(server, "GET /system/functions/:name/start", { params: { name }, reads: TaskSchemas.Start })

const withNotice = <B extends Candidate<B>>(bundle: B, notice: string): B => ({
  ...bundle,
  notices: [notice, ...bundle.notices ?? []]
})

/** Fails if a live version that ignored the start script would now run it, because it may start a development server. */
const refuseSwitch = Effect.fnUntraced(function*(
  name: string,
  withoutScript: Effect.Effect<DeployReport.Subject, CommandError, Session>,
  isHandler: boolean
) {
  const entry = yield* Effect.option(withoutScript)
  // There is no choice to make if the entry file is gone, or if a server has replaced the handler.
  if (Option.isNone(entry) || (isHandler && entry.value.style === "server")) return

  return yield* new CommandError({
    reason: "not-bundled",
    message: `the live version of ${name} runs its entry file, but this deploy would run its start script or Procfile`,
    remedy:
      `To run the script from now on, deploy once with --start-script. To keep the file, set "main" in function.json.`
  })
})

/** Chooses what to deploy. Without a `server`, the function is assumed to be new. */
export const choose = Effect.fnUntraced(function*<B extends Candidate<B>>(server: URL | undefined, bundle: B) {
  const { name, overridesEntry, scriptProblem, withoutScript } = bundle
  if (withoutScript === undefined || (overridesEntry !== true && scriptProblem === undefined)) return bundle
  const { isHandler, start }: Start = server === undefined ? { start: "other" } : yield* liveStart(server, name)
  if (scriptProblem === undefined) {
    if (start === "legacy") yield* refuseSwitch(name, withoutScript, isHandler === true)
    return bundle
  }
  if (start === "script") return yield* new CommandError({ message: scriptProblem, reason: "not-bundled" })
  return withNotice(bundle, `the entry file runs instead of the start script, because ${scriptProblem}`)
})

/** Whether the start script finished, or the shell did not find its program. */
export const startedNoServer = ({ answer = {} }: CommandError): boolean =>
  answer["reason"] === "start-failed" && (answer["exitCode"] === 0 || answer["exitCode"] === 127)

/** Returns the entry file's bundle if the start script started no server, or else fails with `error`. */
export const afterFailure = Effect.fnUntraced(
  function*<B extends Candidate<B>>(server: URL, bundle: B, error: CommandError) {
    const { name, options, overridesEntry, withoutScript } = bundle
    const hasNoServer = startedNoServer(error)
    // A second attempt would repeat the release command.
    if (!hasNoServer || overridesEntry !== true || withoutScript === undefined || options.release) return yield* error
    if ((yield* liveStart(server, name)).start === "script") return yield* error
    const entry = yield* Effect.mapError(withoutScript, () => error)
    if (entry.style === "server" && entry.command === bundle.command) return yield* error
    yield* DeployReport.warn(
      `\`${bundle.command}\` started no server, so ${name} runs its entry file instead. ` +
        `To skip the start script, set "main" in function.json`
    )
    for (const notice of entry.notices ?? []) yield* DeployReport.warn(notice)
    return entry
  }
)
