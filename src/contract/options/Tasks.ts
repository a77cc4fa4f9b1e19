/** The options for the commands that a version runs besides its web server. PURE. */
import * as Schema from "effect/Schema"
import * as IntRange from "./IntRange.ts"

export const Command = Schema.String.check(
  Schema.isPattern(/^\s*[^\s\0][^\0]*$/, { message: "expected a shell command" }),
  Schema.isMaxLength(8192)
)

export const ReleaseTimeoutMs = IntRange.make([1000, 86_400_000], "1 second to 24 hours")
export const defaultReleaseTimeoutMs = 600_000

export const Release = Schema.Struct({ command: Command, timeoutMs: Schema.optionalKey(ReleaseTimeoutMs) })

/** Whether a deploy runs a release command or a release export. */
export const hasRelease = (options: { readonly release?: object; readonly releaseExport?: object } = {}): boolean =>
  (options.release ?? options.releaseExport) !== undefined

export const Count = IntRange.make([0, 64], "a count from 0 to 64")

const isName = (name: string): boolean => /^[A-Za-z\d][\w-]{0,30}$/.test(name) && !["web", "release"].includes(name)

/** Background processes by name. A process without a `command` runs the app's start command. */
export const Processes = Schema.Record(
  Schema.String,
  Schema.Struct({ command: Schema.optionalKey(Command), count: Count })
).check(Schema.makeFilter((processes: object) => {
  const names = Object.keys(processes)
  if (names.length === 0 || names.length > 16) return "expected 1 to 16 processes"
  return names.every(isName)
    ? undefined
    : "expected names of up to 31 letters, digits, hyphens and underscores, other than web and release"
}))

export const fields = {
  release: Schema.optionalKey(Release),
  processes: Schema.optionalKey(Processes),
  /** Present if the version serves no requests, and runs only its background processes. */
  web: Schema.optionalKey(Schema.Literal(false))
}
