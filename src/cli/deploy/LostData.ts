/** Stops the deploy of an app whose files show that it would lose its data. */
import * as Effect from "effect/Effect"
import * as DependencyHints from "../../bundler/DependencyHints.ts"
import type { Options } from "../../contract/options/Options.ts"
import * as Volume from "../../contract/protocol/Volume.ts"
import * as UnsavedData from "../../contract/UnsavedData.ts"
import { CommandError } from "../Failure.ts"
import type { Bundled } from "../Session.ts"

interface Subject extends Pick<Bundled, "databases" | "plan" | "runtime"> {
  readonly folder: string
  readonly options: Options
  readonly variables: ReadonlyArray<string>
}

export const check = (
  { databases = [], folder, options: { volumes = [] }, plan, runtime, variables }: Subject
): Effect.Effect<void, CommandError> => {
  // The platforms of other handlers have read-only files.
  const mayWrite = plan?.routes?.some(({ type }) => type === "fetch" || type === "node") ?? true
  const paths = databases.filter((path) => mayWrite && Volume.toStored(volumes, path) === undefined)
  const message = paths.length > 0
    ? `changes to ${paths.join(", ")} would be lost whenever the app stops. ${UnsavedData.advise({ paths, volumes })}`
    : runtime === "process" && DependencyHints.findObstacle(folder, variables)
  return message ? Effect.fail(new CommandError({ message, reason: "not-bundled" })) : Effect.void
}
