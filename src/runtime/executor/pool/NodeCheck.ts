/** Diagnoses a failed start by running Node.js in a separate process and reading its error output. */
import { spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"

const MaxOutput = 4096
const TimeoutMs = 5000

const captureStderr = (
  args: ReadonlyArray<string>,
  { env = {}, input }: { readonly env?: Readonly<Record<string, string>>; readonly input?: string }
): Promise<string> => {
  const { promise, resolve } = Promise.withResolvers<string>()
  const child = spawn(process.execPath, args, {
    stdio: ["pipe", "ignore", "pipe"],
    env: { ...env },
    timeout: TimeoutMs
  })
  let output = ""
  child.stderr.setEncoding("utf8").on("data", (text: string) => {
    if (output.length < MaxOutput) output += text
  })
  child.stdin.on("error", () => {})
  child.on("error", () => resolve(""))
  child.on("close", () => resolve(output.slice(0, MaxOutput)))
  if (input === undefined) child.stdin.end()
  else Fs.createReadStream(input).on("error", () => child.stdin.end()).pipe(child.stdin)
  return promise
}

/** Returns the bundle's syntax error with its location, if it has one. */
export const syntax = async (bundlePath: string): Promise<string | undefined> => {
  const output = await captureStderr(["--input-type=module", "--check", "-"], { input: bundlePath })
  const [report = ""] = output.split(/\n {4}at /)
  return report.startsWith("[stdin]") ? report.replace("[stdin]", Path.basename(bundlePath)) : undefined
}

/** Returns the error if Node.js cannot start with these environment variables. */
export const environment = async (env: Readonly<Record<string, string>>): Promise<string | undefined> => {
  const output = (await captureStderr(["--eval", "0"], { env })).trim()
  return output === "" ? undefined : output.replace(/^\S*node\S*: /, "")
}
