/** Errors and warnings about a path passed to `shoal deploy`. */
import * as Effect from "effect/Effect"
import { UsageError } from "../Failure.ts"

/** Fails if no function name was given and none could be derived from the path. */
export const requireName = (
  path: string,
  name: string,
  remedy = "name it with --name NAME"
): Effect.Effect<string, UsageError> =>
  name !== "" ? Effect.succeed(name) : Effect.fail(
    new UsageError({
      message: `cannot derive a function name from "${path}": it has no letters (a-z) or digits; ${remedy}`
    })
  )

export const formatIgnoredSettings = (path: string, file: string): string =>
  `${file} was ignored because it only applies when deploying its directory or a file named index, handler or main. ` +
  `To use it for ${path}, set its "main" field and deploy the directory`

const packageOf = (message: string): string | undefined => /'((?:@[^/']+\/)?[^/']+)/.exec(message)?.[1]
const ownerOf = (file: string): string | undefined =>
  /.*\/node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(`/${file.replaceAll("\\", "/")}`)?.[1]

/** Formats one warning for all conditionally imported packages that are not installed. */
export const formatSkippedPackages = (
  warnings: ReadonlyArray<{ readonly file: string; readonly message: string }>
): string => {
  const packages = [...new Set(warnings.map(({ message }) => packageOf(message) ?? message))].sort()
  const owners = [...new Set(warnings.map(({ file }) => ownerOf(file) ?? file))].sort()
  return `shoal: skipped packages that are not installed: ${packages.join(", ")} ` +
    `(imported conditionally by ${owners.join(", ")}; ` +
    `pass --external NAME to silence this warning)\n`
}
