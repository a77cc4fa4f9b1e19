/** Runs a function's own work as a call that no gateway has sent, such as a workflow that needs no job.
 *
 * Like a job, it has its own ID and the function's whole timeout, and inherits nothing from the call that has started it.
 * Like a `waitUntil` task, it keeps its instance alive. */
import { AsyncLocalStorage } from "node:async_hooks"
import { makeNullStream } from "../../../contract/protocol/MuxStream.ts"
import type * as RouterLink from "../../../contract/protocol/RouterLink.ts"
import * as Target from "../../../contract/protocol/Target.ts"
import type { Context } from "../../../sdk/Handler.ts"
import { Call } from "./Call.ts"
import * as Handler from "./Handler.ts"
import * as LogCapture from "./LogCapture.ts"

export interface Settings {
  readonly name: string
  readonly timeoutMs?: number | undefined
}

/** Call it in the function's scope, before its code loads. `begin` lets a test's instance follow each call. */
export const make = (
  { name, timeoutMs }: Settings,
  begin = (_: Call, run: () => void): void => run()
): NonNullable<RouterLink.Instance<Context>["detach"]> => {
  const inEmptyContext = AsyncLocalStorage.snapshot()
  return (work) => {
    // Outside a call, the instance may be loading or stopping.
    const isInCall = LogCapture.currentCall.getStore() !== undefined
    if (timeoutMs === undefined || !isInCall || Handler.traits().isSerial) return false

    const base = Target.prefix + name
    const head = { callId: crypto.randomUUID(), method: "POST", url: "/", headers: "", timeoutMs, depth: 0, base }
    const stream = makeNullStream()
    // An uncaught exception fails the call, and no gateway would cancel it then.
    stream.error = () => stream.onCancel?.()
    const call = new Call(stream, head)
    const run = async (): Promise<void> => {
      await work(call.context).finally(() => call.end())
      LogCapture.end()
    }
    inEmptyContext(begin, call, () => LogCapture.currentCall.run(call, () => call.context.waitUntil(run())))
    return true
  }
}
