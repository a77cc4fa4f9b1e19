/** Flags and helpers shared by the command definitions. */
import * as Effect from "effect/Effect"
import * as Connection from "../client/Connection.ts"
import * as KeyOption from "../input/KeyOption.ts"
import { text, texts, toggle } from "../parser/Cli.ts"

export const loadAndRun = <M, A, E, R>(
  load: () => Promise<M>,
  use: (module: M) => Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> => Effect.flatMap(Effect.promise(load), use)

/** If the command fails because a function does not exist, adds the names of the deployed functions to the error. */
const suggestNames = <A, E, R>(flags: Connection.Flags, command: Effect.Effect<A, E, R>) =>
  Effect.catch(
    command,
    (error) =>
      loadAndRun(() => import("../client/KnownNames.ts"), (_) => Effect.flatMap(_.explain(error, flags), Effect.fail))
  )

/** Loads a client command that needs no credentials, and runs it. */
export const runAnonymous = <M, A, E, R>(
  flags: Connection.Flags,
  load: () => Promise<M>,
  use: (module: M) => Effect.Effect<A, E, R>
) => Connection.provideServer(flags, suggestNames(flags, loadAndRun(load, use)))

/** Loads a client command and runs it with admin API credentials. */
export const runClient = <M, A, E, R>(
  flags: Connection.Flags,
  load: () => Promise<M>,
  use: (module: M) => Effect.Effect<A, E, R>
) => Connection.provide(flags, suggestNames(flags, loadAndRun(load, use)))

/** For commands that act on one node. */
export const onNode = text({ flag: "node", metavar: "NAME", description: "Machine of an SSH login to act on" })

export const accept = texts({
  flag: "accept",
  metavar: "NAME",
  description: "Go on even if this function or domain, or http, https, disk, isolation or all, stops working"
})

export const client = {
  server: text({
    flag: "server",
    metavar: "URL",
    description: "HTTP address of the node to connect to",
    default: "http://127.0.0.1:8080",
    env: "SHOAL_SERVER"
  }),
  context: text({
    flag: "context",
    metavar: "NAME",
    description: "Saved login to use instead of the current one",
    env: "SHOAL_CONTEXT"
  }),
  key: text(KeyOption.key),
  keyFile: text(KeyOption.keyFile),
  json: toggle("json", "Print JSON")
}

/** The answers for a D1 database whose history does not show which migrations have run. */
export const migrationFlags = {
  markApplied: texts({
    flag: "mark-applied",
    metavar: "FILE",
    description: "Record the migrations up to this one without running them; repeatable"
  }),
  runMigrations: toggle("run-migrations", "Run the pending migrations even if they may have run before")
}
