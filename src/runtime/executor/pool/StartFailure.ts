/** Describes why an instance failed to start. */
import * as Path from "node:path"
import * as Executor from "../../../platform/functions/protocol/Executor.ts"
import * as NodeCheck from "./NodeCheck.ts"

export const startError = (reason: Executor.StartReason, message: string, exitCode?: number): Executor.StartError =>
  new Executor.StartError({ reason, message, exitCode })

export const closedError = (): Executor.StartError => startError("closed", "the function executor has shut down")

export const sandboxFailure = (error: unknown): Executor.ExitReason => ({
  kind: "host-crash",
  message: `its sandbox could not be created: ${error instanceof Error ? error.message : String(error)}`
})

/** Adds the location of a syntax error, which `import` does not report. */
export const addSyntaxLocation = async (error: unknown, { bundlePath }: Executor.StartSpec): Promise<unknown> => {
  if (!Executor.isStartError(error) || !error.message.startsWith("SyntaxError")) return error
  if (error.message.includes(Path.basename(bundlePath))) return error
  const place = await NodeCheck.syntax(bundlePath)
  return place === undefined ? error : startError(error.reason, place)
}

export const isReason = (value: unknown): value is Executor.ExitReason =>
  typeof value === "object" && value !== null && "kind" in value && "message" in value
