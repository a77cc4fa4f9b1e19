/** Errors that no code of the function caught.
 *
 * A rejected promise that nobody awaited undoes nothing: it becomes an error in the log, with the id of its call, and the
 * calls of the instance continue. An exception that reached the event loop has cut through code that may have been at
 * work for other calls, a parser or a pool of connections: its own call fails, the others finish, and the instance ends.
 * Boundary: a function with listeners of its own for these events decides by itself. Until the function has loaded, both
 * end the start.
 * Invariants: F1, F2. */
import process from "node:process"
import * as LogCapture from "./LogCapture.ts"
import * as StackTraces from "./StackTraces.ts"

export interface Owner {
  /** The function is loading: this is why it does not start. False when it has loaded. */
  readonly failStart: (error: unknown) => boolean
  /** The instance must end once its calls have. */
  readonly retire: (cause: string) => void
}

const isOnly = (event: "unhandledRejection" | "uncaughtException"): boolean => process.listenerCount(event) === 1

export const install = ({ failStart, retire }: Owner): void => {
  process.on("unhandledRejection", (error) => {
    if (!isOnly("unhandledRejection") || failStart(error)) return
    console.error(`an error was not caught: ${StackTraces.describe(error)}`)
    LogCapture.currentCall.getStore()?.onLost?.(error)
  })
  process.on("uncaughtException", (error) => {
    if (!isOnly("uncaughtException") || failStart(error)) return
    LogCapture.currentCall.getStore()?.fail(error)
    retire(StackTraces.describe(error))
  })
}
