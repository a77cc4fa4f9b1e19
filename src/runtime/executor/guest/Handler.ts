/** Runs a function's handler for each call. Errors are logged and never sent to the client. Invariants: F1 (every
 * stream ends or fails). */
import type { Context } from "../../../sdk/Handler.ts"
import * as Mux from "../../mux/Mux.ts"
import { Call } from "./Call.ts"
import * as FunctionScope from "./FunctionScope.ts"
import * as LazyRequest from "./LazyRequest.ts"
import * as LogCapture from "./LogCapture.ts"
import * as ResponseWriter from "./ResponseWriter.ts"

/** Resolves when the response is complete. A rejection fails the call. */
export type Handler = (call: Call) => Promise<void>

export type Fetch = (request: Request, context: Context) => unknown

/** What detection has learned about the current function. A serial one expects one call at a time, as on AWS Lambda. */
export const traits: () => { isSerial: boolean } = FunctionScope.local(() => ({ isSerial: false }))

/** Runs a call, unless it was canceled while it was queued. */
export const start = (handler: Handler, call: Call): void => {
  if (call.stream.finished) call.end()
  else void LogCapture.currentCall.run(call, run, handler, call)
}

const run = async (handler: Handler, call: Call): Promise<void> => {
  try {
    await handler(call)
    call.end()
  } catch (error) {
    call.fail(error)
  }
  LogCapture.end()
}

export const fetchStyle = (fetch: Fetch): Handler => async (call) => {
  const response = await fetch(LazyRequest.make(call), call.context)
  if (call.stream.finished) call.respondLate(response)
  else await ResponseWriter.send(call, response)
}

/** Runs a dummy call, so that the first real call finds the code loaded and compiled. */
export const warm = async (): Promise<void> => {
  const { promise, resolve } = Promise.withResolvers<void>()
  const stream = { ...Mux.makeNullStream(), end: () => resolve(), error: () => resolve() }
  const head = { callId: "", method: "POST", url: "/", headers: "\r\na: b", timeoutMs: 1000, depth: 0 }
  const handler = fetchStyle(async (request, { signal }) =>
    new Response(signal.aborted ? null : await request.text(), { headers: { a: new URL(request.url).pathname } })
  )
  start(handler, new Call(stream, head))
  stream.onData?.(Buffer.from("x"))
  stream.onEnd?.(Buffer.alloc(0))
  await promise
}
