/** Handles a function's uncaught errors, unless the function has installed its own listeners.
 *
 * An unhandled rejection is logged. An uncaught exception may have corrupted shared state, so the current call fails
 * and the instance stops accepting calls. If either kind of error occurs while the function is loading, the instance
 * fails to start.
 *
 * Invariants: F1 (every call ends exactly once), F2 (an error affects only the function that threw it). */
import process from "node:process"
import * as StackTraces from "../StackTraces.ts"
import * as LogCapture from "./LogCapture.ts"

export interface Owner {
  /** Reports the error as a startup failure. Returns false if the function has already loaded. */
  readonly failStart: (error: unknown) => boolean
  /** Stops the instance once its calls have finished. */
  readonly retire: (cause: string) => void
  /** Whether an unhandled rejection outside a call should stop the instance. */
  readonly isRejectionFatal?: () => boolean
}

const isOnly = (event: "unhandledRejection" | "uncaughtException"): boolean => process.listenerCount(event) === 1

export const onRejection = ({ failStart, isRejectionFatal, retire }: Owner, error: unknown): void => {
  if (failStart(error)) return
  console.error(`unhandled promise rejection: ${StackTraces.describe(error)}`)
  const call = LogCapture.currentCall.getStore()
  call?.onLost?.(error)
  if (call === undefined && isRejectionFatal?.() === true) retire(StackTraces.describe(error))
}

export const onException = ({ failStart, retire }: Owner, error: unknown): void => {
  if (failStart(error)) return
  LogCapture.currentCall.getStore()?.fail(error)
  retire(StackTraces.describe(error))
}

export const install = (owner: Owner): void => {
  process.on("unhandledRejection", (error) => isOnly("unhandledRejection") && onRejection(owner, error))
  process.on("uncaughtException", (error) => isOnly("uncaughtException") && onException(owner, error))
}
