/** Translates a request of the key-value HTTP API into an operation. Invalid input throws `KvError`. */
import { isUtf8 } from "node:buffer"
import type * as Http from "node:http"
import { checkJson, type Fields, invalid, lifetime, list, noVersion } from "../../../sdk/kv/Operations.ts"

type Request = Pick<Http.IncomingMessage, "headers" | "method" | "url">

const lifetimes = ["expirationTtl", "expiration"]
const routes: ReadonlyMap<string, readonly [tag: string, ...parameters: ReadonlyArray<string>]> = new Map([
  ["GET /BINDING", ["List", "prefix", "limit", "cursor", "consistent", "after", "reverse", "values"]],
  ["POST /BINDING", ["Commit"]],
  ["GET /BINDING/KEY", ["Get", "consistent", "wait"]],
  ["PUT /BINDING/KEY", ["Put", ...lifetimes, "keepTtl"]],
  ["PATCH /BINDING/KEY", ["Touch", ...lifetimes]],
  ["POST /BINDING/KEY", ["Increment", "increment", ...lifetimes]],
  ["DELETE /BINDING/KEY", ["Delete"]]
])

const decode = (text: string): string => {
  try {
    return /^[!-~]*$/.test(text) ? decodeURIComponent(text) : invalid("")
  } catch {
    return invalid("the URL must be percent-encoded UTF-8")
  }
}

const headerOf = ({ headers }: Request, name: string): string | undefined => {
  if (headers[name] === undefined) return undefined
  const bytes = Buffer.from(String(headers[name]), "latin1")
  return isUtf8(bytes) ? bytes.toString() : invalid(`the ${name} header must be UTF-8`)
}

/** Undoes the escapes that a header needs, so that they do not count toward the limit. Numbers keep their digits. */
const metadataOf = (request: Request): string | undefined =>
  checkJson(headerOf(request, "x-metadata"))?.replace(/"(?:\\.|[^"\\])*"/g, (text) => JSON.stringify(JSON.parse(text)))

/** Rejects the conditions that the store cannot check, so that none is ever ignored. */
const conditionOf = ({ headers }: Request): string | null | undefined => {
  const { "if-match": match, "if-none-match": noneMatch } = headers
  if (noneMatch !== undefined) {
    return noneMatch === "*" && match === undefined ? null : invalid("If-None-Match must be *, without If-Match")
  }
  return match === undefined ? undefined : /^("?)([\w.-]+)\1$/.exec(match)?.[2] ?? invalid("If-Match must be one ETag")
}

const maxWaitSeconds = 300

/** A missing key has an ETag too, so that a client can wait for its creation. */
const toAwait = ({ headers }: Request, seconds: number): Fields => {
  if (!(seconds > 0 && seconds <= maxWaitSeconds)) {
    invalid(`wait must be more than 0 and at most ${maxWaitSeconds} seconds`)
  }

  const known = headers["if-none-match"]
  const version = known && (/^(?:W\/)?("?)([\w.-]+)\1$/.exec(known)?.[2] ?? invalid("If-None-Match must be one ETag"))
  return { _tag: "Await", waitMs: 1000 * seconds, version: version === noVersion ? null : version || undefined }
}

/** The path is not normalized, because slashes and dots are ordinary characters of a key. */
export const parse = (request: Request): Fields => {
  const [, namespace, key, search = ""] = /^\/([^/?]*)(?:\/([^?]*))?(?:\?(.*))?$/s.exec(request.url ?? "") ?? []
  const route = `${request.method} /BINDING${key === undefined ? "" : "/KEY"}`
  const [_tag, ...allowed] = routes.get(route) ?? invalid(`expected one of ${[...routes.keys()].join(", ")}`)
  decode(search) // `URLSearchParams` would replace invalid bytes.
  const query = new URLSearchParams(search)
  if ([...query.keys()].some((name) => !allowed.includes(name))) {
    invalid(`${route} has an unknown parameter; it takes ${allowed.join(", ") || "none"}`)
  }
  const number = (name: string): number | undefined =>
    query.has(name) ? Number(query.get(name)?.trim() || invalid(`${name} must be a number`)) : undefined
  const toggle = (name: string): boolean => {
    const text = query.get(name) ?? "false"
    return text === "true" || (text !== "false" && invalid(`${name} must be true or false`))
  }

  if (_tag === "Commit") {
    const unsupported = ["idempotency-key", "if-match", "if-none-match", "x-metadata"].find((name) =>
      name in request.headers
    )
    return unsupported === undefined ? { _tag, namespace } : invalid(`a transaction takes no ${unsupported} header`)
  }

  const consistent = !query.has("consistent") || toggle("consistent")
  if (key === undefined) {
    const options = { consistent, prefix: query.get("prefix"), cursor: query.get("cursor"), limit: number("limit") }
    if ((query.get("values") ?? "text") !== "text") invalid("values must be text")
    const order = { after: query.get("after"), reverse: toggle("reverse") }
    return { ...list({ ...options, ...order, values: query.has("values") ? "text" : undefined }), namespace }
  }
  if (query.has("wait")) return { ...toAwait(request, number("wait") ?? 0), namespace, key: decode(key) }
  if (_tag === "Get") return { _tag, namespace, key: decode(key), allowsStale: !consistent }
  if (_tag === "Increment" && !query.has("increment")) invalid("POST needs ?increment=N; to store a value, use PUT")
  return {
    _tag,
    namespace,
    key: decode(key),
    by: number("increment"),
    keepsLifetime: toggle("keepTtl"),
    ifVersion: conditionOf(request),
    idempotencyKey: headerOf(request, "idempotency-key"),
    metadata: metadataOf(request),
    ...lifetime({ expiration: number("expiration"), expirationTtl: number("expirationTtl") })
  }
}
