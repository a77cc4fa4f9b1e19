/** Diagnoses a failed start by running Node.js in a separate process and reading its error output. */
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import process from "node:process"
import type * as Clock from "../../../os/Clock.ts"

const MaxOutput = 4096
const TimeoutMs = 5000

const captureStderr = (
  clock: Clock.Clock,
  args: ReadonlyArray<string>,
  { env = {}, input }: { readonly env?: Readonly<Record<string, string>>; readonly input?: string }
): Promise<string> =>
  new Promise((resolve) => {
    const child = execFile(process.execPath, args, { env: { ...env } }, (_, __, stderr) => {
      cancelTimer()
      resolve(stderr.slice(0, MaxOutput))
    })
    const cancelTimer = clock.setTimer(TimeoutMs, () => {
      // The result waits for the pipes, which a process that the child has started could keep open.
      child.stdout?.destroy()
      child.stderr?.destroy()
      child.kill()
    })

    const { stdin } = child
    stdin?.on("error", () => {})
    if (input === undefined || !stdin) stdin?.end()
    else Fs.createReadStream(input).on("error", () => stdin.end()).pipe(stdin)
  })

/** Returns Node's report of the bundle's syntax error, if it has one. It begins with `[stdin]:LINE`. */
export const syntax = async (clock: Clock.Clock, bundlePath: string): Promise<string | undefined> => {
  const output = await captureStderr(clock, ["--input-type=module", "--check", "-"], { input: bundlePath })
  const [report = ""] = output.split(/\n {4}at /)
  return report.startsWith("[stdin]") ? report : undefined
}

/** Returns the error if Node.js cannot start with these environment variables. */
export const environment = async (
  clock: Clock.Clock,
  env: Readonly<Record<string, string>>
): Promise<string | undefined> => {
  const output = (await captureStderr(clock, ["--eval", "0"], { env })).trim()
  return output === "" ? undefined : output.replace(/^\S*node\S*: /, "")
}
