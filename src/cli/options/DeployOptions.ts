/** Derives the `options` of a deploy request from flags, `function.json` and the Procfile. */
import * as Effect from "effect/Effect"
import type { Procfile } from "../../bundler/Procfile.ts"
import type { Options } from "../../contract/options/Options.ts"
import * as FunctionJson from "../../platform/declaration/FunctionJson.ts"
import * as FlatSettings from "../../platform/deploy/FlatSettings.ts"
import * as DeployOption from "./DeployOption.ts"
import * as KvOption from "./KvOption.ts"
import type * as OptionFlags from "./OptionFlags.ts"
import * as ScheduleOption from "./ScheduleOption.ts"
import * as Secrets from "./Secrets.ts"
import * as TasksOption from "./TasksOption.ts"

/** Flags take precedence over the file. Options that are not in use are omitted. */
export const resolve = (flags: OptionFlags.Values, file: FunctionJson.Decoded, procfile?: Procfile) =>
  Effect.map(
    Effect.all([
      Secrets.resolve(flags, file),
      KvOption.resolve(flags, file),
      DeployOption.applyFlags(FunctionJson.Direct.ast, flags, file),
      ScheduleOption.resolve(flags, file),
      TasksOption.resolve(flags, file, procfile)
    ]),
    (parts): Options => Object.assign({}, ...parts)
  )

/** Names the options that the flags set, whatever the file says. */
export const namedBy = Effect.fnUntraced(function*(flags: OptionFlags.Values) {
  const { noWeb, process = [], release, releaseTimeout, scale = [], schedule = [] } = flags
  const parts = yield* Effect.all([
    Secrets.resolve(flags, {}),
    KvOption.resolve(flags, {}),
    DeployOption.applyFlags(FunctionJson.Direct.ast, flags, {})
  ])
  const timing = yield* DeployOption.applyFlags(FunctionJson.ScheduleSettings.ast, flags, {})
  const processOf = (text: string): string => `processes.${text.split("=", 1)[0]}`
  return [
    ...FlatSettings.ofRequest({ options: Object.assign({}, ...parts) }).keys(),
    ...process.map((text) => `${processOf(text)}.command`),
    ...scale.map((text) => `${processOf(text)}.count`),
    ...noWeb === true ? ["web"] : [],
    ...release === undefined ? [] : ["release.command"],
    ...releaseTimeout === undefined ? [] : ["release.timeoutMs"],
    ...schedule.length + Object.keys(timing).length === 0 ? [] : ["schedules"]
  ]
})
