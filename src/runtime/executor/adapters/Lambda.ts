/** Runs AWS Lambda handlers whose type is not declared. Request and response bodies are buffered. */
import { Buffer } from "node:buffer"
import * as LambdaPayload from "../../../contract/LambdaPayload.ts"
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import * as KvNames from "../../../contract/protocol/KvNames.ts"
import type * as Control from "../channel/Control.ts"
import * as Bindings from "../guest/Bindings.ts"
import type { Call } from "../guest/Call.ts"
import type { Handler } from "../guest/Handler.ts"
import * as ResponseWriter from "../guest/ResponseWriter.ts"
import * as StackTraces from "../StackTraces.ts"

type Method = (...values: ReadonlyArray<unknown>) => unknown
type Fields = Readonly<Record<string, unknown>>

const isObject = (value: unknown): value is Fields => typeof value === "object" && value !== null

const readBody = (call: Call): Promise<Buffer> => {
  const { promise, reject, resolve } = Promise.withResolvers<Buffer>()
  const { body } = call
  if (body === undefined) return Promise.resolve(Buffer.alloc(0))
  const chunks: Array<Uint8Array> = []
  const next = (chunk: Uint8Array | undefined): void => {
    if (chunk === undefined) return resolve(Buffer.concat(chunks))
    chunks.push(chunk)
    body.read(next)
  }
  call.onAbort(reject)
  body.read(next)
  return promise
}

/** A handler that takes a callback often returns something incidental, such as a timer. Its return value is used as the
 * result only if it is clearly a response, or if the handler never uses the callback. */
const isResult = (handler: Method, returned: unknown): boolean => {
  if (isObject(returned) && "statusCode" in returned) return true
  const source = Function.prototype.toString.call(handler)
  // Middleware passes on all of its arguments, so its length says nothing about the handler inside it.
  if (handler.length < 3 && /^[^()]*\([^()]*\.\.\.[\w$]+\s*\)|\barguments\b/.test(source)) {
    return returned !== undefined && !(isObject(returned) && ("unref" in returned || "emit" in returned))
  }
  if (returned === undefined) return handler.length < 2
  if (handler.length < 3) return true
  const callback = /^[^()]*,\s*([\w$]+)\s*\)/.exec(source.slice(source.indexOf("(") + 1))?.[1]
  return source.split(/[^\w$]+/).filter((word) => word === callback).length === 1
}

/** Settles with the handler's return value or callback result, whichever comes first. */
const resultOf = (
  handler: Method,
  call: Call,
  values: { readonly event: Fields; readonly about: Control.StartHead }
) => {
  const { promise, reject, resolve } = Promise.withResolvers<unknown>()
  let answered = false
  const answer: LambdaPayload.Callback = (error, result) => {
    if (answered) return console.error("the handler responded twice; the second response was ignored")
    answered = true
    if (error === undefined || error === null) resolve(result)
    else reject(error)
  }
  // A callback-style handler may fail with an unhandled rejection and never call back.
  call.onLost = (error) => answered || answer(error)
  const context = LambdaPayload.contextOf(call.context, values.about, answer)
  const returned = handler(values.event, KvNames.withEnv(context, Bindings.envOf(values.about)), answer)
  if (isObject(returned) && typeof returned["then"] === "function") {
    Promise.resolve(returned).then(
      (result) => result === undefined && answered ? undefined : answer(null, result),
      answer
    )
  } else if (isResult(handler, returned)) answer(null, returned)
  return promise
}

export const make = (handler: Method, about: Control.StartHead): Handler => async (call) => {
  call.awaits = "the handler's promise or callback"
  const { callId, client, headers, method, origin, url } = call.head
  const request = { callId, client, method, origin, url, headers: HeaderBlock.toPairs(headers) }
  const event = LambdaPayload.eventOf(request, await readBody(call))
  const response = LambdaPayload.responseOf(await resultOf(handler, call, { event, about }))
  if (typeof response === "string") throw new StackTraces.UsageError(response)
  call.respondLate(response)
  await ResponseWriter.send(call, response)
}
