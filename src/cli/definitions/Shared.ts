/** Flags and helpers shared by the command definitions. */
import * as Effect from "effect/Effect"
import { text, toggle } from "../Cli.ts"
import { authorized } from "../Credentials.ts"
import * as KeyOption from "../KeyOption.ts"

export const loadAndRun = <M, A, E, R>(
  load: () => Promise<M>,
  use: (module: M) => Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> => Effect.flatMap(Effect.promise(load), use)

interface ServerFlag {
  readonly server: string | undefined
}

/** Lists the deployed functions if the command fails on an unknown function name. */
export const suggestNames = <A, E, R>(flags: ServerFlag, command: Effect.Effect<A, E, R>) =>
  Effect.catch(
    command,
    (error) => loadAndRun(() => import("../KnownNames.ts"), (_) => Effect.flatMap(_.explain(error, flags), Effect.fail))
  )

/** Loads a client command and runs it with admin API credentials. */
export const runClient = <M, A, E, R>(
  flags: KeyOption.Flags & ServerFlag,
  load: () => Promise<M>,
  use: (module: M) => Effect.Effect<A, E, R>
) => authorized(flags, suggestNames(flags, loadAndRun(load, use)))

export const client = {
  server: text({
    flag: "server",
    metavar: "URL",
    description: "HTTP address of the node to connect to",
    default: "http://127.0.0.1:8080",
    env: "SHOAL_SERVER"
  }),
  key: text(KeyOption.key),
  keyFile: text(KeyOption.keyFile),
  json: toggle("json", "Print JSON")
}
