/** Deploys a project's entry file in place of its start script. Releases before 0.4.0 never ran that script, so a project
 * may use it only for development. A function that already runs its script never falls back, because the script may
 * wrap the entry file in a login check, for example. */
import * as Effect from "effect/Effect"
import * as TaskSchemas from "../../platform/api/TaskSchemas.ts"
import * as AdminClient from "../client/AdminClient.ts"
import { CommandError } from "../Failure.ts"
import type { Session } from "../Session.ts"
import * as DeployReport from "./DeployReport.ts"

export interface Candidate<B> extends DeployReport.Subject {
  /** Rebuilds the function from its entry file. Absent if the user asked for the start script. */
  readonly withoutScript?: (start: "entry" | "legacy") => Effect.Effect<B, CommandError, Session>
}

type Start = typeof TaskSchemas.Start.Type

/** Nodes before 0.5.0 lack the route, so the script is assumed to be in use. */
const liveStart = (server: URL, name: string) =>
  AdminClient.call(server, "GET /system/functions/:name/start", { params: { name }, reads: TaskSchemas.Start }).pipe(
    Effect.catchIf(({ answer }) => answer?.["reason"] === "not-found", () => Effect.succeed<Start>({ start: "script" }))
  )

const withNotice = <B extends Candidate<B>>(bundle: B, notice: string): B => ({
  ...bundle,
  notices: [notice, ...bundle.notices ?? []]
})

/** Chooses what to deploy. Without a `server`, the function is assumed to be new. */
export const choose = Effect.fnUntraced(function*<B extends Candidate<B>>(server: URL | undefined, bundle: B) {
  const { name, overridesEntry, scriptProblem, withoutScript } = bundle
  if (withoutScript === undefined || (overridesEntry !== true && scriptProblem === undefined)) return bundle
  const { isHandler, start }: Start = server === undefined ? { start: "other" } : yield* liveStart(server, name)
  const legacy = start === "legacy" ? yield* Effect.orElseSucceed(withoutScript("legacy"), () => undefined) : undefined
  // A server that replaces a handler is another program, so there is no entry file to keep.
  if (legacy !== undefined && !(isHandler === true && legacy.style === "server")) {
    return withNotice<B>(
      { ...legacy, name },
      `${name} keeps running its entry file, because its live version was deployed without its start script or ` +
        `Procfile. To run that from now on, deploy once with --start-script. To keep the file, set "main" in function.json`
    )
  }
  if (scriptProblem === undefined) return bundle
  if (start === "script") return yield* new CommandError({ message: scriptProblem, reason: "not-bundled" })
  return withNotice(bundle, `the entry file runs instead of the start script, because ${scriptProblem}`)
})

/** Whether the start script finished, or the shell did not find its program. Nodes before 0.6.0 report the exit code
 * only in the message. */
export const startedNoServer = ({ answer = {} }: CommandError): boolean => {
  const { error, exitCode, reason } = answer
  if (reason !== "start-failed") return false
  return exitCode === undefined
    ? /finished without listening|exited with code (?:0|127)\b/.test(String(error))
    : exitCode === 0 || exitCode === 127
}

/** Returns the entry file's bundle if the start script started no server, or else fails with `error`. */
export const afterFailure = Effect.fnUntraced(
  function*<B extends Candidate<B>>(server: URL, bundle: B, error: CommandError) {
    const { name, options, overridesEntry, withoutScript } = bundle
    const hasNoServer = startedNoServer(error)
    // A second attempt would repeat the release command.
    if (!hasNoServer || overridesEntry !== true || withoutScript === undefined || options.release) return yield* error
    if ((yield* liveStart(server, name)).start === "script") return yield* error
    const entry = yield* Effect.mapError(withoutScript("entry"), () => error)
    if (entry.style === "server" && entry.command === bundle.command) return yield* error
    yield* DeployReport.warn(
      `\`${bundle.command}\` started no server, so ${name} runs its entry file instead. ` +
        `To skip the start script, set "main" in function.json`
    )
    for (const notice of entry.notices ?? []) yield* DeployReport.warn(notice)
    return entry
  }
)
