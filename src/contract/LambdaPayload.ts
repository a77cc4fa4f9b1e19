/** Converts requests to API Gateway's events, and the results of AWS Lambda handlers to responses.
 *
 * Account and log stream names are placeholders. */

type Fields = Readonly<Record<string, unknown>>
type Lists = Record<string, Array<string>>
type Pairs = Iterable<readonly [name: string, value: string]>

export type Callback = (error?: unknown, result?: unknown) => void

export interface Request {
  readonly callId: string
  readonly client: string | undefined
  readonly method: string
  readonly origin: string | undefined
  /** The path and the query. */
  readonly url: string
  readonly headers: Pairs
}

/** The route that a request matched. */
export interface Route {
  /** The method, or `ANY`. */
  readonly method: string
  /** The path in API Gateway's syntax, such as `/users/{id}`. */
  readonly resource: string
  readonly parameters: Readonly<Record<string, string>>
}

const isObject = (value: unknown): value is Fields => typeof value === "object" && value !== null

const group = (pairs: Pairs): Lists => {
  const lists = new Map<string, Array<string>>()
  for (const [name, value] of pairs) {
    if (!lists.has(name)) lists.set(name, [])
    lists.get(name)?.push(value)
  }
  return Object.fromEntries(lists)
}

const mapValues = (lists: Lists, pick: (values: Array<string>) => string | undefined): Fields =>
  Object.fromEntries(Object.entries(lists).map(([name, values]) => [name, pick(values)]))

const joinValues = (lists: Lists): Fields => mapValues(lists, (values) => values.join(","))

const orNull = (fields: Fields): Fields | null => Object.keys(fields).length === 0 ? null : fields

const bodyOf = (bytes: Buffer): { readonly body?: string; readonly isBase64Encoded: boolean } => {
  if (bytes.length === 0) return { isBase64Encoded: false }
  const isText = process.getBuiltinModule("node:buffer").isUtf8(bytes)
  return { body: bytes.toString(isText ? "utf8" : "base64"), isBase64Encoded: !isText }
}

/** Formats a date as `12/Mar/2020:19:03:58 +0000`. */
const timeOf = (date: Date): string =>
  date.toUTCString().replace(/^.{5}(\S+) (\S+) (\S+) (\S+) GMT/, "$1/$2/$3:$4 +0000")

/** Returns what both payload formats are made of. */
const partsOf = (request: Request) => {
  const [path = "/", query = ""] = request.url.split(/\?(.*)/s)
  const headers = group(request.headers)
  const domainName = URL.parse(request.origin ?? "")?.hostname ?? headers["host"]?.[0] ?? "function"
  const identity = { sourceIp: request.client ?? "127.0.0.1", userAgent: headers["user-agent"]?.[0] ?? "" }
  const context = {
    accountId: "anonymous",
    apiId: "shoal",
    domainName,
    domainPrefix: domainName.split(".")[0],
    identity,
    requestId: request.callId,
    stage: "$default"
  }
  return { path, query, headers, parameters: group(new URLSearchParams(query)), context, now: new Date() }
}

/** Builds an event in payload format 2.0, plus the compatible fields of 1.0. */
export const eventOf = (request: Request, bytes: Buffer, route?: Route): Fields => {
  const { context, headers, now, parameters, path, query } = partsOf(request)
  const cookies = (headers["cookie"] ?? []).flatMap((line) => line.split(/;\s*/)).filter((cookie) => cookie !== "")
  const { method } = request
  const routeKey = route === undefined ? "$default" : `${route.method} ${route.resource}`
  return {
    version: "2.0",
    routeKey,
    rawPath: path,
    rawQueryString: query,
    ...cookies.length > 0 && { cookies },
    headers: joinValues(headers),
    ...query !== "" && { queryStringParameters: joinValues(parameters), multiValueQueryStringParameters: parameters },
    ...route && orNull(route.parameters) && { pathParameters: route.parameters },
    requestContext: {
      ...context,
      http: { method, path, protocol: "HTTP/1.1", ...context.identity },
      routeKey,
      time: timeOf(now),
      timeEpoch: now.getTime()
    },
    ...bodyOf(bytes),
    httpMethod: method,
    path,
    multiValueHeaders: headers
  }
}

/** Format 1.0 spells header names as the client did. The gateway does not keep that spelling, so any spelling works. */
const ignoringCase = (headers: Fields): Fields => {
  const keyOf = (name: string | symbol): string | symbol =>
    typeof name === "string" && !(name in headers) ? name.toLowerCase() : name
  return new Proxy(headers, {
    get: (target, name) => Reflect.get(target, keyOf(name)),
    has: (target, name) => keyOf(name) in target
  })
}

/** Builds an event in payload format 1.0, which REST APIs use. */
export const restEventOf = (
  request: Request,
  bytes: Buffer,
  route: Route,
  stage?: { readonly name: string; readonly isInPath: boolean }
): Fields => {
  const { context, headers, now, parameters, path } = partsOf(request)
  const httpMethod = request.method
  const last = (values: Array<string>) => values.at(-1)
  return {
    resource: route.resource,
    path,
    httpMethod,
    headers: ignoringCase(mapValues(headers, last)),
    multiValueHeaders: ignoringCase(headers),
    queryStringParameters: orNull(mapValues(parameters, last)),
    multiValueQueryStringParameters: orNull(parameters),
    pathParameters: orNull(route.parameters),
    stageVariables: null,
    requestContext: {
      ...context,
      ...stage && { stage: stage.name },
      httpMethod,
      path: stage?.isInPath === true ? `/${stage.name}${path}` : path,
      protocol: "HTTP/1.1",
      resourcePath: route.resource,
      requestTime: timeOf(now),
      requestTimeEpoch: now.getTime()
    },
    body: null,
    ...bodyOf(bytes)
  }
}

/** Builds the Lambda context, including the legacy `done`, `fail` and `succeed` callbacks. */
export const contextOf = (
  { callId, deadline }: { readonly callId: string; readonly deadline: number },
  { memoryMb, name, version }: { readonly name: string; readonly version: string; readonly memoryMb: number },
  answer: Callback
): Fields => ({
  callbackWaitsForEmptyEventLoop: true,
  functionName: name,
  functionVersion: version,
  invokedFunctionArn: `arn:aws:lambda:local:000000000000:function:${name}`,
  memoryLimitInMB: String(memoryMb),
  awsRequestId: callId,
  logGroupName: `/aws/lambda/${name}`,
  logStreamName: version,
  getRemainingTimeInMillis: () => Math.max(0, deadline - Date.now()),
  done: answer,
  fail: (error: unknown) => answer(error ?? new Error("the handler called context.fail()")),
  succeed: (result: unknown) => answer(null, result)
})

const entriesOf = (fields: unknown): ReadonlyArray<[string, unknown]> =>
  isObject(fields) ? Object.entries(fields).filter(([, value]) => value !== undefined && value !== null) : []

/** Returns the response, or the reason why the result is invalid. A result without `statusCode` becomes the body. */
export const responseOf = (result: unknown): Response | string => {
  if (!isObject(result) || !("statusCode" in result)) {
    if (result === undefined) return "the handler returned nothing: is a `return` missing?"
    const text = typeof result === "string" ? result : JSON.stringify(result)
    return new Response(text, { headers: { "content-type": "application/json" } })
  }
  const { body, cookies, headers, isBase64Encoded, multiValueHeaders, statusCode } = result
  const status = Number(statusCode)
  if (!Number.isInteger(status) || status < 200 || status > 599) {
    return `the handler returned statusCode ${String(statusCode)}; expected an integer from 200 to 599`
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
