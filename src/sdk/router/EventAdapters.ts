/** Calls the handlers that take an event: AWS Lambda, Netlify's Lambda-compatible functions, and OpenFaaS. */
import * as LambdaPayload from "../../contract/LambdaPayload.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as Adapter from "./Adapter.ts"

type MakeEvent = (call: Adapter.Call, request: LambdaPayload.Request, body: Buffer) => unknown

/** A handler that answers through a callback often returns something incidental, such as a timer or a request. */
const isResult = (handler: Adapter.Method, returned: unknown): boolean => {
  if (Adapter.methodOf(returned, "then") ?? Adapter.fieldOf(returned, "statusCode")) return true
  if (typeof returned === "string" || Array.isArray(returned)) return true
  if (Adapter.fieldOf(Adapter.fieldOf(returned, "constructor"), "name") === "Object") return true
  // Middleware passes on all of its arguments, so its length says nothing about the handler inside it.
  return handler.length < 2 && !/^[^()]*\([^()]*\.\.\.|\barguments\b/.test(Function.prototype.toString.call(handler))
}

/** Settles with the handler's result or callback, whichever comes first. */
const invoke = (handler: Adapter.Method, event: unknown, { about, context, env }: Adapter.Call): Promise<unknown> =>
  new Promise((resolve, reject) => {
    const answer: LambdaPayload.Callback = (error, result) =>
      error === undefined || error === null ? resolve(result) : reject(error)
    const fields = { name: "function", memoryMb: 128, ...about, version: "$LATEST" }
    const returned = handler(event, KvNames.withEnv(LambdaPayload.contextOf(context, fields, answer), env), answer)
    if (isResult(handler, returned)) Promise.resolve(returned).then(resolve, reject)
  })

const scheduledEvent = ({ context, run }: Adapter.Call): object => ({
  version: "0",
  id: context.callId,
  "detail-type": "Scheduled Event",
  source: "aws.events",
  account: "000000000000",
  time: run?.time.replace(/\.\d+Z$/, "Z"),
  region: "local",
  resources: [],
  detail: {}
})

const adapt = (
  { module, route }: Adapter.Source,
  makeEvent: MakeEvent,
  { defaultType, takesRuns }: { readonly defaultType?: string; readonly takesRuns: boolean }
): Adapter.Handler | undefined => {
  const handler = Adapter.exportOf(module, route.export ?? "handler")
  if (!Adapter.isFunction(handler)) return undefined
  const run: Adapter.Handler = async (call) => {
    const { context: { callId, client }, request: { headers, method }, url } = call
    const request = { callId, client, method, headers, origin: url.origin, url: url.pathname + url.search }
    const event = route.path === undefined && takesRuns
      ? structuredClone(route.input) ?? scheduledEvent(call)
      : makeEvent(call, request, await Adapter.bodyOf(call.request))
    const result = await invoke(handler, event, call)
    if (route.path === undefined) return new Response(null, { status: 204 })
    const response = LambdaPayload.responseOf(result)
    if (typeof response === "string") throw new Error(response)
    if (defaultType !== undefined && !response.headers.has("content-type")) {
      response.headers.set("content-type", defaultType)
    }
    return response
  }
  return Object.assign(run, { isSerial: true })
}

const binaryType = /^(?:image|audio|video|font|multipart)\/|^application\/(?:octet-stream|pdf|zip|gzip)$/

/** HTTP APIs and Netlify encode these types whatever their bytes, so parsers of uploads always decode them. */
const encodedBody = ({ request }: Adapter.Call, body: Buffer, encodesForms = false): object | false => {
  const type = Adapter.mediaTypeOf(request.headers)
  return body.length > 0 && (binaryType.test(type) || (encodesForms && type === "application/x-www-form-urlencoded")) &&
    { body: body.toString("base64"), isBase64Encoded: true }
}

const routeOf = ({ methods, path = "/" }: Adapter.Route, call: Adapter.Call, params: Adapter.Call["params"]) => {
  const { splat, ...named } = params
  const resource = path.replace(/\/\*$/, "/:proxy+")
    .replace(/(?<=\/):([\w-]+)(?:([+*])|\?)?/g, (_, name: string, rest?: string) => `{${name}${rest ? "+" : ""}}`)
  const parameters = { ...named, ...splat !== undefined && { proxy: splat } }
  return { method: methods === undefined ? "ANY" : call.request.method, resource, parameters }
}

export const lambda: Adapter.Adapter = (source) => {
  const isDefault = source.route.path === "/*" && source.route.methods === undefined
  return adapt(
    source,
    (call, request, body) => ({
      ...LambdaPayload.eventOf(request, body, isDefault ? undefined : routeOf(source.route, call, call.params)),
      ...encodedBody(call, body, true)
    }),
    { defaultType: "text/plain; charset=utf-8", takesRuns: true }
  )
}

const isListed = ({ binaryTypes = [] }: Adapter.Route, { request }: Adapter.Call): boolean => {
  const type = Adapter.mediaTypeOf(request.headers)
  return binaryTypes.some((each) => ["*/*", type, type.replace(/\/.*/, "/*")].includes(each.toLowerCase()))
}

/** A REST API does not decode path parameters. */
export const lambdaRest: Adapter.Adapter = (source) =>
  adapt(
    source,
    (call, request, body) => ({
      ...LambdaPayload.restEventOf(request, body, routeOf(source.route, call, call.rawParams), call.stage),
      ...body.length > 0 && isListed(source.route, call) && { body: body.toString("base64"), isBase64Encoded: true }
    }),
    { defaultType: "application/json", takesRuns: true }
  )

export const netlifyLambda: Adapter.Adapter = (source) =>
  adapt(source, (call, request, body) => {
    Adapter.setClient(call, "x-nf-client-connection-ip", "client-ip")
    const { headers } = call.request
    const event = LambdaPayload.restEventOf({ ...request, headers }, body, routeOf(source.route, call, {}))
    const query = [call.url.search.slice(1), call.addedQuery].filter((each) => each !== "").join("&")
    const lists = Object.entries(Adapter.parseQuery(query)).map(([name, value]) => [name, [value].flat()] as const)
    return {
      ...event,
      rawUrl: call.url.href,
      rawQuery: query,
      queryStringParameters: Object.fromEntries(lists.map(([name, values]) => [name, values.join(",")])),
      multiValueQueryStringParameters: Object.fromEntries(lists),
      ...encodedBody(call, body)
    }
  }, { defaultType: "text/plain; charset=utf-8", takesRuns: false })

/** Parses a body as OpenFaaS's Node.js templates do. Throws if it is invalid. */
const parseBody = (type: string, bytes: Buffer | undefined, isRaw: boolean): unknown => {
  if (bytes === undefined) return {}
  if (isRaw || process.env["RAW_BODY"] === "true") return bytes
  if (type.startsWith("text/")) return bytes.toString()
  if (type === "application/x-www-form-urlencoded") return Adapter.parseQuery(bytes.toString())
  return type !== "application/json" || bytes.length === 0 ? {} : Adapter.parseJsonBody(bytes)
}

/** The templates send arrays and plain objects as text, so only other objects are labeled as JSON. */
const faasResponse = (status: number, fields: object, value: unknown): Response => {
  const headers = new Headers(
    Object.entries(fields).flatMap(([name, each]) => [each].flat().map((one): [string, string] => [name, String(one)]))
  )
  if (value === undefined || value === null || [204, 205, 304].includes(status)) {
    return new Response(null, { status, headers })
  }
  if (value instanceof Uint8Array) {
    if (!headers.has("content-type")) headers.set("content-type", "application/octet-stream")
    return new Response(Buffer.from(value), { status, headers })
  }
  const isText = typeof value === "string" || Array.isArray(value) || Adapter.fieldOf(value, "constructor") === Object
  const type = headers.get("content-type") ?? (isText ? "text/html" : "application/json")
  headers.set("content-type", `${type.replace(/;\s*charset=[^;]*/i, "")}; charset=utf-8`)
  return new Response(typeof value === "string" ? value : JSON.stringify(value), { status, headers })
}

const invokeFaas = (handler: Adapter.Method, env: object, event: object): Promise<Response> => {
  const { promise, resolve } = Promise.withResolvers<() => Response>()
  const state = { status: 200, headers: {} }
  const answer: LambdaPayload.Callback = (error, result) => {
    const { headers, status } = state
    if (!error) return resolve(() => faasResponse(status, headers, result))
    console.error(error)
    resolve(() => faasResponse(status, {}, Adapter.methodOf(error, "toString")?.() ?? error))
  }
  const context = {
    status: (code?: number): unknown => {
      if (!code) return state.status
      state.status = code
      return context
    },
    headers: (fields?: object): unknown => {
      if (!fields) return state.headers
      state.headers = fields
      return context
    },
    succeed: (result: unknown): void => answer(undefined, result),
    fail: (error: unknown): void => {
      if (state.status === 200) state.status = 500
      answer(error)
    }
  }
  const run = async (): Promise<void> => {
    const returned = handler(event, KvNames.withEnv(context, env), answer)
    // In the older templates, a handler that returns nothing answers later.
    if (returned !== undefined) answer(undefined, await Promise.resolve(returned))
  }
  return Promise.race([promise, run().then(() => promise)]).then((respond) => respond())
}

export const openFaas: Adapter.Adapter = ({ module, route }) => {
  const handler = Adapter.exportOf(module, route.export ?? "default")
  if (!Adapter.isFunction(handler)) return undefined
  return async (call) => {
    const { request, url } = call
    const { headers, method } = request
    const bytes = await Adapter.bodyOf(request)
    const hasBody = bytes.length > 0 || headers.has("content-length")
    let body: unknown
    try {
      body = parseBody(
        Adapter.mediaTypeOf(headers),
        hasBody ? bytes : undefined,
        isListed(route, call)
      )
    } catch {
      return new Response("Invalid JSON\n", { status: 400 })
    }
    return invokeFaas(handler, call.env, {
      body,
      headers: { "content-type": "text/plain", ...Object.fromEntries(headers) },
      method,
      query: Adapter.parseQuery(url.search),
      path: Adapter.pathWithin(route, url)
    })
  }
}

/** The classic template passes the body as text, and prints the result. Its watchdog repeats the request's type. */
export const openFaasClassic: Adapter.Adapter = ({ module, route }) => {
  const handler = Adapter.exportOf(module, route.export ?? "default")
  if (!Adapter.isFunction(handler)) return undefined
  return async ({ request }) => {
    const input = await request.text()
    const result = await new Promise((resolve, reject) => {
      const answer: LambdaPayload.Callback = (error, value) => error ? reject(error) : resolve(value)
      const returned = handler(input, answer)
      // An asynchronous handler that returns nothing may still use its callback.
      const settle = (value: unknown): unknown => (value !== undefined || handler.length < 2) && resolve(value)
      Promise.resolve(returned instanceof Promise ? returned : undefined).then(settle, reject)
    })
    const type = process.env["content_type"] ?? request.headers.get("content-type") ?? "text/plain; charset=utf-8"
    const text = typeof result === "string" ? result : result ? `${JSON.stringify(result)}\n` : ""
    return new Response(result instanceof Uint8Array ? Buffer.from(result) : text, {
      headers: { "content-type": type }
    })
  }
}
