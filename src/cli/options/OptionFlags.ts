/** The flags of `shoal deploy` that set function options. Every command loads this file at startup, so it contains only
 * flag declarations and none of the code that interprets them. */
import { type Flag, texts, toggle } from "../Cli.ts"
import * as JobFlags from "./JobFlags.ts"
import * as LifecycleFlags from "./LifecycleFlags.ts"
import * as ScheduleFlags from "./ScheduleFlags.ts"
import * as SessionsFlags from "./SessionsFlags.ts"
import * as TasksFlags from "./TasksFlags.ts"

export const flags = {
  secret: texts({
    flag: "secret",
    metavar: "NAME",
    description: "Expose a secret as an environment variable; use VARIABLE=@NAME to choose the variable's name"
  }),
  ...LifecycleFlags.flags,
  ...SessionsFlags.flags,
  ...JobFlags.flags,
  ...ScheduleFlags.flags,
  ...TasksFlags.flags,
  domain: texts({
    flag: "domain",
    metavar: "HOST",
    description: "Serve the function on HOST, *.HOST or HOST/PREFIX; repeatable"
  }),
  keepPrefix: toggle("keep-prefix", "Pass the full path to the function instead of removing the route's prefix")
}

/** The parsed flags. They are all absent in `shoal dev`, which only reads `function.json`. */
export type Values = {
  readonly [Name in keyof typeof flags]?: typeof flags[Name] extends Flag.Flag<infer Value> ? Value : never
}
