/** Runs AWS Lambda handlers, using API Gateway payload format 2.0 plus the compatible fields of 1.0.
 *
 * Request and response bodies are buffered. Account, stage and log stream names are placeholders. */
import { Buffer, isUtf8 } from "node:buffer"
import type * as Executor from "../../../platform/functions/protocol/Executor.ts"
import * as HeaderBlock from "../../../platform/functions/protocol/HeaderBlock.ts"
import type * as Control from "../channel/Control.ts"
import type { Call } from "../guest/Call.ts"
import type { Handler } from "../guest/Handler.ts"
import * as ResponseWriter from "../guest/ResponseWriter.ts"
import * as StackTraces from "../StackTraces.ts"

type Method = (...values: ReadonlyArray<unknown>) => unknown
type Fields = Readonly<Record<string, unknown>>
type Lists = Record<string, Array<string>>

const isObject = (value: unknown): value is Fields => typeof value === "object" && value !== null

const add = (lists: Lists, name: string, value: string): void => {
  if (Object.hasOwn(lists, name)) lists[name]?.push(value)
  // Plain assignment would mishandle `__proto__`.
  else Object.defineProperty(lists, name, { value: [value], enumerable: true, configurable: true, writable: true })
}

const joinValues = (lists: Lists): Record<string, string> =>
  Object.fromEntries(Object.entries(lists).map(([name, values]) => [name, values.join(",")]))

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

const bodyOf = (bytes: Buffer): { readonly body?: string; readonly isBase64Encoded: boolean } => {
  if (bytes.length === 0) return { isBase64Encoded: false }
  const isText = isUtf8(bytes)
  return { body: bytes.toString(isText ? "utf8" : "base64"), isBase64Encoded: !isText }
}

const months = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]

/** Formats a date as `12/Mar/2020:19:03:58 +0000`. */
const timeOf = (date: Date): string => {
  const [day = "", time = ""] = date.toISOString().split("T")
  const [year, month, dayOfMonth] = day.split("-")
  return `${dayOfMonth}/${months[Number(month) - 1]}/${year}:${time.slice(0, 8)} +0000`
}

const eventOf = (head: Executor.CallHead, bytes: Buffer): Fields => {
  const [rawPath = "/", ...query] = head.url.split("?")
  const rawQueryString = query.join("?")
  const headers: Lists = {}
  for (const [name, value] of HeaderBlock.toPairs(head.headers)) add(headers, name, value)
  const cookies = (headers["cookie"] ?? []).flatMap((line) => line.split(/;\s*/)).filter((cookie) => cookie !== "")
  const parameters: Lists = {}
  for (const [name, value] of new URLSearchParams(rawQueryString)) add(parameters, name, value)
  const domainName = URL.parse(head.origin ?? "")?.hostname ?? headers["host"]?.[0] ?? "function"
  const now = new Date()
  const { method } = head
  const sourceIp = head.client ?? "127.0.0.1"
  const userAgent = headers["user-agent"]?.[0] ?? ""
  const hasQuery = rawQueryString !== ""
  return {
    version: "2.0",
    routeKey: "$default",
    rawPath,
    rawQueryString,
    ...(cookies.length === 0 ? {} : { cookies }),
    headers: joinValues(headers),
    ...(hasQuery ? { queryStringParameters: joinValues(parameters) } : {}),
    requestContext: {
      accountId: "anonymous",
      apiId: "shoal",
      domainName,
      domainPrefix: domainName.split(".")[0],
      http: { method, path: rawPath, protocol: "HTTP/1.1", sourceIp, userAgent },
      identity: { sourceIp, userAgent },
      requestId: head.callId,
      routeKey: "$default",
      stage: "$default",
      time: timeOf(now),
      timeEpoch: now.getTime()
    },
    ...bodyOf(bytes),
    httpMethod: method,
    path: rawPath,
    multiValueHeaders: headers,
    ...(hasQuery ? { multiValueQueryStringParameters: parameters } : {})
  }
}

/** Builds the Lambda context, including the legacy `done`, `fail` and `succeed` callbacks. */
const contextOf = (call: Call, about: Control.StartHead, answer: Callback): Fields => ({
  callbackWaitsForEmptyEventLoop: true,
  functionName: about.name,
  functionVersion: about.version,
  invokedFunctionArn: `arn:aws:lambda:local:000000000000:function:${about.name}`,
  memoryLimitInMB: String(about.memoryMb),
  awsRequestId: call.head.callId,
  logGroupName: `/aws/lambda/${about.name}`,
  logStreamName: about.version,
  getRemainingTimeInMillis: () => Math.max(0, call.context.deadline - Date.now()),
  done: answer,
  fail: (error: unknown) => answer(error ?? new StackTraces.UsageError("the handler called context.fail()")),
  succeed: (result: unknown) => answer(null, result)
})

type Callback = (error?: unknown, result?: unknown) => void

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
  const answer: Callback = (error, result) => {
    if (answered) return console.error("the handler responded twice; the second response was ignored")
    answered = true
    if (error === undefined || error === null) resolve(result)
    else reject(error)
  }
  // A callback-style handler may fail with an unhandled rejection and never call back.
  call.onLost = (error) => answered || answer(error)
  const returned = handler(values.event, contextOf(call, values.about, answer), answer)
  if (isObject(returned) && typeof returned["then"] === "function") {
    Promise.resolve(returned).then(
      (result) => result === undefined && answered ? undefined : answer(null, result),
      answer
    )
  } else if (isResult(handler, returned)) answer(null, returned)
  return promise
}

/** A result without `statusCode` becomes the response body. */
const responseOf = (result: unknown): Response => {
  if (!isObject(result) || !("statusCode" in result)) {
    if (result === undefined) throw new StackTraces.UsageError("the handler returned nothing: is a `return` missing?")
    const text = typeof result === "string" ? result : JSON.stringify(result)
    return new Response(text, { headers: { "content-type": "application/json" } })
  }
  const { body, cookies, headers, isBase64Encoded, multiValueHeaders, statusCode } = result
  const status = Number(statusCode)
  if (!Number.isInteger(status) || status < 200 || status > 599) {
    throw new StackTraces.UsageError(
      `the handler returned statusCode ${String(statusCode)}; expected an integer from 200 to 599`
    )
  }
  const all = new Headers()
  for (const [name, value] of entriesOf(headers)) all.set(name, String(value))
  for (const [name, values] of entriesOf(multiValueHeaders)) {
    const list = (Array.isArray(values) ? values : [values]).map(String)
    // API Gateway merges `headers` and `multiValueHeaders`. A value that appears in both is sent only once.
    if (list.some((value) => value === all.get(name))) all.delete(name)
    for (const value of list) all.append(name, value)
  }
  for (const cookie of Array.isArray(cookies) ? cookies : []) all.append("set-cookie", String(cookie))
  const text = typeof body === "string" || body === undefined || body === null ? body ?? "" : JSON.stringify(body)
  const bytes = Buffer.from(text, isBase64Encoded === true ? "base64" : "utf8")
  const isEmpty = bytes.length === 0 || status === 204 || status === 205 || status === 304
  return new Response(isEmpty ? null : bytes, { status, headers: all })
}

const entriesOf = (fields: unknown): ReadonlyArray<[string, unknown]> =>
  isObject(fields) ? Object.entries(fields).filter(([, value]) => value !== undefined && value !== null) : []

export const make = (handler: Method, about: Control.StartHead): Handler => async (call) => {
  call.awaits = "the handler's promise or callback"
  const event = eventOf(call.head, await readBody(call))
  await ResponseWriter.send(call, responseOf(await resultOf(handler, call, { event, about })))
}
