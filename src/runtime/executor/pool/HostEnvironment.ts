/** Determines the environment variables for a function's host process, omitting any that cannot take effect on this
 * machine. */
import * as Fs from "node:fs"
import * as ProcessVariables from "../../../contract/ProcessVariables.ts"

type Environment = Readonly<Record<string, string>>

/** Returns undefined if the function can use the shared host. Calls `warn` for each ignored value. */
export const resolve = (
  env: Environment,
  warn: (text: string) => void,
  locate: (path: string) => string | undefined
): Environment | undefined => {
  for (const warning of ProcessVariables.warnings(env)) warn(warning)
  const usable = { ...env }
  for (const [name, path] of ProcessVariables.files(env)) {
    const file = locate(path)
    if (file !== undefined && Fs.existsSync(file)) continue
    const cause = file !== undefined ? "does not exist on this node" : "is outside the sandbox; allow it with --grant"
    warn(`ignoring ${name}: the file ${cause}`)
    delete usable[name]
  }
  return ProcessVariables.of(usable)
}
