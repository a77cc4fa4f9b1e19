/** Describes why an instance failed to start. */
import * as Path from "node:path"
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

/** Adds the location of a syntax error, which `import` does not report. */
export const addSyntaxLocation = async (
  clock: Clock.Clock,
  error: unknown,
  { bundlePath }: Executor.StartSpec
): Promise<unknown> => {
  if (!Executor.isStartError(error) || !error.message.startsWith("SyntaxError")) return error
  if (error.message.includes(Path.basename(bundlePath))) return error
  const place = await NodeCheck.syntax(clock, bundlePath)
  return place === undefined ? error : startError(error.reason, place)
}

export const isReason = (value: unknown): value is Executor.ExitReason =>
  typeof value === "object" && value !== null && "kind" in value && "message" in value
