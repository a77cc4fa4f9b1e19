/** Decides whether a static site may go live without the access check that its `_worker.js` seems to make. */
import * as Effect from "effect/Effect"
import { CommandError } from "../Failure.ts"
import * as LiveSettings from "./LiveSettings.ts"

/** Fails with `problem`, unless the live version is a static site too, so that stopping would protect nothing. */
export const check = (server: URL, name: string, problem: string): Effect.Effect<void, CommandError> =>
  Effect.flatMap(LiveSettings.read(server, name), (live) =>
    live?.options?.static === undefined
      ? Effect.fail(new CommandError({ message: problem, reason: "not-bundled" }))
      : Effect.void)
