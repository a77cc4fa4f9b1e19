/** Combines the options of all features into the `options` of a deploy request. */
import * as Effect from "effect/Effect"
import type { Options } from "../../functions/options/Options.ts"
import type { DeployOption } from "./DeployOption.ts"
import * as Domains from "./Domains.ts"
import * as JobsOption from "./JobsOption.ts"
import * as KeepPrefix from "./KeepPrefix.ts"
import * as LifecycleOption from "./LifecycleOption.ts"
import type * as OptionFlags from "./OptionFlags.ts"
import * as ScheduleOption from "./ScheduleOption.ts"
import * as Secrets from "./Secrets.ts"
import * as SessionsOption from "./SessionsOption.ts"
import * as TasksOption from "./TasksOption.ts"

const all: ReadonlyArray<DeployOption> = [
  Secrets.option,
  SessionsOption.option,
  LifecycleOption.option,
  JobsOption.option,
  ScheduleOption.option,
  TasksOption.option,
  Domains.option,
  KeepPrefix.option
]

/** The `function.json` fields that these features define. */
export const fields: DeployOption["fields"] = Object.assign({}, ...all.map((option) => option.fields))

/** Resolves every option. `file` holds the decoded fields of `function.json`. */
export const resolve: DeployOption["resolve"] = (flags: OptionFlags.Values, file, procfile) =>
  Effect.map(
    Effect.forEach(all, (option) => option.resolve(flags, file, procfile)),
    (parts): Options => Object.assign({}, ...parts)
  )
