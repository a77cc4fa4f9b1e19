/** Determines the environment variables for a function's host process, omitting any that cannot take effect on this
 * machine. */
import * as Fs from "node:fs"
import * as ProcessVariables from "../functions/ProcessVariables.ts"

type Environment = Readonly<Record<string, string>>

/** Returns undefined if the function can use the shared host. Calls `warn` for each ignored value. */
export const resolve = (
  env: Environment,
  warn: (text: string) => void,
  isVisible: (path: string) => boolean
): Environment | undefined => {
  for (const warning of ProcessVariables.warnings(env)) warn(warning)
  const usable = { ...env }
  for (const [name, path] of ProcessVariables.files(env)) {
    if (isVisible(path) && Fs.existsSync(path)) continue
    const cause = isVisible(path) ? "does not exist on this node" : "is outside the sandbox; allow it with --grant"
    warn(`ignoring ${name}: the file ${cause}`)
    delete usable[name]
  }
  return ProcessVariables.of(usable)
}
