/** Describes why an instance failed to start. */
import * as Path from "node:path"
import { pathToFileURL } from "node:url"
import * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Clock from "../../../os/Clock.ts"
import * as Control from "../channel/Control.ts"
import * as NodeCheck from "./NodeCheck.ts"

export const startError = (reason: Executor.StartReason, message: string, exitCode?: number): Executor.StartError =>
  new Executor.StartError({ reason, message, exitCode })

export const closedError = (): Executor.StartError => startError("closed", "the function executor has shut down")

export const oversized = (): Executor.StartError => startError("capacity", "the function's configuration is too large")

export const describeStarvation = (waitedMs: number): string => {
  const seconds = Math.round(waitedMs / 1000)
  return `the node is short of CPU: the instance waited ${seconds} s for a core without finishing its start`
}

/** Converts the error of the stream that loads a function. `ended` is set if the instance has exited. */
export const loadError = (
  code: string,
  message: string,
  ended: Executor.ExitReason | undefined
): Executor.StartError => {
  // An instance may blame only itself. A reason such as `capacity` would make the node evict other functions.
  const isFinished = code === "finished"
  const claimed = code === "no-handler" || code === "import-failed" ? code : isFinished ? "no-handler" : "crashed"
  return startError(ended?.kind ?? claimed, message.slice(0, Control.MaxMessage), isFinished ? 0 : ended?.exitCode)
}

export const sandboxFailure = (error: unknown): Executor.ExitReason => ({
  kind: "host-crash",
  message: `its sandbox could not be created: ${error instanceof Error ? error.message : String(error)}`
})

/** Matches the start of Node's report of a syntax error: its file and line, and that line's code. */
const syntaxReport = /^\S+:(\d+)\n(.*\n[ \t]*\^+(?=\n))?/
/** A longer line is minified, and would only hide the error. */
const maxExcerpt = 300

/** Puts a syntax error first, followed by its location and its code. `import` reports those only for a missing export. */
const locateSyntaxError = async (clock: Clock.Clock, message: string, { bundlePath, name }: Executor.StartSpec) => {
  const hasReport = message.startsWith(pathToFileURL(bundlePath).href)
  const start = hasReport ? message.search(/^SyntaxError/m) : 0
  if (start === -1 || !message.startsWith("SyntaxError", start)) return message

  const report = hasReport ? message : await NodeCheck.syntax(clock, bundlePath)
  const [, line, code = ""] = syntaxReport.exec(report ?? "") ?? []
  if (line === undefined) return message

  const [error, ...rest] = message.slice(start).split("\n")
  const excerpt = code === "" || code.length > maxExcerpt ? [] : [code]
  return [`${error} (${name}.js:${line})`, ...excerpt, ...rest].join("\n")
}

/** Stack frames keep their paths, so that `StartupError` can tell bundled code from the author's source. */
const hidePaths = (message: string, { bundlePath, name }: Executor.StartSpec): string => {
  const url = pathToFileURL(bundlePath).href
  const hide = (line: string): string =>
    line.replaceAll(url, `${name}.js`).replaceAll(bundlePath, `${name}.js`)
      .replaceAll(new URL(".", url).href, "./").replaceAll(Path.dirname(bundlePath) + Path.sep, "./")
  return message.split("\n").map((line) => /^ +at /.test(line) ? line : hide(line)).join("\n")
}

/** Rewrites a handler's failure for its author, who knows neither the bundle's digest nor the node's directories. */
export const explainFailure = async (
  clock: Clock.Clock,
  error: unknown,
  spec: Executor.StartSpec
): Promise<unknown> => {
  if (!Executor.isStartError(error) || error.reason !== "import-failed") return error
  return startError(error.reason, hidePaths(await locateSyntaxError(clock, error.message, spec), spec), error.exitCode)
}

export const isReason = (value: unknown): value is Executor.ExitReason =>
  typeof value === "object" && value !== null && "kind" in value && "message" in value
