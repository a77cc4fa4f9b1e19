/** An HTTP client for release servers, with limits on size, time and redirects.
 *
 * Every failure becomes a `SourceError` that contains no credentials. Credentials are not sent to another origin,
 * because Effect's client drops them on cross-origin redirects. */
import * as NodeHttpClient from "@effect/platform-node/NodeHttpClient"
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Headers from "effect/http/Headers"
import * as HttpClient from "effect/http/HttpClient"
import type * as HttpClientError from "effect/http/HttpClientError"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import type * as HttpClientResponse from "effect/http/HttpClientResponse"
import process from "node:process"
import * as HttpBody from "../../../os/net/HttpBody.ts"
import * as SystemError from "../../../os/SystemError.ts"
import { SourceError } from "../ReleaseSource.ts"
import * as ContentEncoding from "./ContentEncoding.ts"
import type { Network } from "./Network.ts"

const maxRedirects = 5

export interface Request {
  readonly url: string
  readonly network: Network
  readonly method?: "GET" | "HEAD"
  /** Form fields. If set, they are sent as the URL-encoded body of a POST request. */
  readonly form?: Readonly<Record<string, string>>
  /** Whether the response is a .tgz file, whose bytes must be returned exactly as the server stores them. */
  readonly isArchive?: boolean
  readonly headers?: Readonly<Record<string, string>>
  /** Maximum size of the response body. */
  readonly maxBytes: number
  /** Timeout for the whole request, including the response body. */
  readonly within: Duration.Input
}

export interface Response {
  readonly status: number
  readonly headers: Readonly<Record<string, string | undefined>>
  readonly bytes: Uint8Array<ArrayBuffer>
  /** The final URL after redirects. */
  readonly url: string
}

/** Formats a URL for display, omitting the credentials and query because they may be secret. */
export const redactUrl = (url: string): string => {
  const parsed = URL.parse(url)
  return parsed === null ? "an invalid URL" : `${parsed.origin}${parsed.pathname}`
}

const unreachable = (url: string, why: string): SourceError =>
  new SourceError({ reason: "unreachable", message: `${redactUrl(url)} ${why}` })

/** Returns the innermost error code in a chain of causes, because the HTTP client wraps system errors. */
const codeOf = (cause: unknown, depth = 0): string | undefined =>
  cause === undefined || cause === null || depth > 5
    ? undefined
    : codeOf(Reflect.get(Object(cause), "cause"), depth + 1) ?? SystemError.codeOf(cause)

const remedyOf = (code: string | undefined): string => {
  if (code === "ENOTFOUND" || code === "EAI_AGAIN") {
    return "the DNS lookup failed: check the host name and your DNS settings"
  }
  if (code !== undefined && /CERT|SIGNED|SIGNATURE|ISSUER|TLS|SSL/.test(code)) {
    return `its certificate was rejected (${code}): add its CA certificate to NODE_EXTRA_CA_CERTS`
  }
  return `the connection failed${code === undefined ? "" : ` (${code})`}: check the address and your firewall`
}

const isUsableProxy = (proxy: string | undefined): boolean => /^https?:$/.test(URL.parse(proxy ?? "")?.protocol ?? "")

const proxyHint = ({ network, url }: Request): string => {
  const variable = /^https:/i.test(url) ? "HTTPS_PROXY" : "HTTP_PROXY"
  const proxy = network.proxyEnv[variable]
  if (proxy === undefined) return `if this network requires a proxy, set ${variable}`
  if (!isUsableProxy(proxy)) return `the proxy in ${variable} or .npmrc was ignored because it is not an HTTP(S) URL`
  return `requests use the proxy ${redactUrl(proxy)} unless NO_PROXY lists the host`
}

const explain = (request: Request) => (error: HttpClientError.HttpClientError | SourceError): SourceError =>
  error._tag === "SourceError"
    ? error
    : unreachable(request.url, `cannot be reached because ${remedyOf(codeOf(error.reason))}; ${proxyHint(request)}`)

/** Creates a client based on `node:http`. `fetch` is unsuitable because it has no per-request proxy or CA options, and
 * it always decompresses the body. */
const clientFor = Effect.fnUntraced(function*({ ca, proxyEnv }: Network, within: Duration.Input) {
  const agent = yield* NodeHttpClient.makeAgent({
    // The socket needs its own timeout, because aborting a request does not close a socket that is still waiting for a
    // proxy tunnel.
    timeout: Duration.toMillis(within),
    proxyEnv: Object.fromEntries(
      Object.entries(proxyEnv).filter(([name, value]) => name === "NO_PROXY" || isUsableProxy(value))
    ),
    ...(ca === undefined ? {} : { ca: [...process.getBuiltinModule("node:tls").getCACertificates(), ca] })
  })
  return yield* Effect.provideService(NodeHttpClient.makeNodeHttp, NodeHttpClient.HttpAgent, agent)
})

const bodyOf = Effect.fnUntraced(function*(
  response: HttpClientResponse.HttpClientResponse,
  { isArchive = false, maxBytes, url }: Request
): Effect.fn.Return<Uint8Array<ArrayBuffer>, HttpClientError.HttpClientError | SourceError> {
  const malformed = (why: string) => new SourceError({ reason: "malformed", message: `${redactUrl(url)} ${why}` })
  const tooLarge = () => malformed(`sent more than ${Math.ceil(maxBytes / 1024 / 1024)} MB: check the URL`)
  if (Number(response.headers["content-length"]) > maxBytes) return yield* tooLarge()
  const body = yield* HttpBody.read(response.stream, { maxBytes, tooLarge })
  const encoding = response.headers["content-encoding"] ?? ""
  return yield* Effect.tryPromise({
    try: () => ContentEncoding.decode(body, { encoding, isArchive, maxBytes }),
    catch: (cause) =>
      cause instanceof RangeError
        ? tooLarge()
        : malformed(`sent a body that does not match its Content-Encoding, ${encoding}: check the server's settings`)
  })
})

const send = Effect.fnUntraced(
  function*({ form, headers, isArchive = false, method = "GET", network, url, within }: Request) {
    const client = yield* clientFor(network, within)
    const options = {
      headers: { "user-agent": "shoal", accept: "*/*", "accept-encoding": isArchive ? "identity" : "gzip", ...headers }
    }
    // Do not follow redirects when posting a form, because the form contains a secret.
    return yield* form === undefined
      ? HttpClient.followRedirects(client, maxRedirects).execute(HttpClientRequest.make(method)(url, options))
      : client.execute(HttpClientRequest.bodyUrlParams(HttpClientRequest.post(url, options), form))
  },
  // `node:http` throws on an unsupported scheme or a control character in a header.
  (effect, { url }) =>
    Effect.catchDefect(effect, (cause) => {
      const code = codeOf(cause) ?? "invalid request"
      const advice = "check the URL, its redirects, the credentials and the proxy settings"
      return Effect.fail(unreachable(url, `could not be fetched (${code}): ${advice}`))
    })
)

/** Sends a request and reads the response. Use `accept` to reject error statuses. */
export const execute = (request: Request): Effect.Effect<Response, SourceError> => {
  const { method, url, within } = request
  return Effect.gen(function*() {
    const response = yield* send(request)
    const last = response.request.url
    if (response.status >= 300 && response.status < 400 && response.status !== 304) {
      return yield* unreachable(
        url,
        `redirects more than ${maxRedirects} times, or to an invalid location: use the final URL instead`
      )
    }
    if (url.startsWith("https:") && !last.startsWith("https:")) {
      return yield* unreachable(
        url,
        `redirects to the insecure URL ${redactUrl(last)}: use a server that only redirects to HTTPS URLs`
      )
    }
    const bytes = method === "HEAD" ? new Uint8Array() : yield* bodyOf(response, request)
    return {
      status: response.status,
      headers: response.headers,
      bytes,
      url: last
    }
  }).pipe(
    Effect.scoped,
    Effect.timeoutOrElse({
      duration: within,
      orElse: () =>
        Effect.fail(unreachable(url, `did not respond within ${Duration.format(Duration.fromInputUnsafe(within))}`))
    }),
    Effect.mapError(explain(request)),
    Effect.withTracerEnabled(false)
  )
}

/** Reads the delay from the `Retry-After` header. */
const waitOf = (response: Response, now: number): { readonly waitMs?: number } => {
  const asked = Headers.parseRetryAfter(response.headers["retry-after"] ?? "")
  return asked._tag === "Success" ? { waitMs: Duration.toMillis(Headers.retryAfterDelay(asked.success, now)) } : {}
}

/** Fails unless the status is 2xx. `remedy` is the advice to show if access is denied. */
export const accept = (response: Response, remedy: string): Effect.Effect<Response, SourceError> =>
  Effect.gen(function*() {
    const { status, url } = response
    if (status >= 200 && status < 300) return response
    const place = redactUrl(url)
    const wait = waitOf(response, yield* Clock.currentTimeMillis)
    // GitHub, among others, reports its rate limit as 403 with Retry-After.
    const isRateLimited = status === 429 || status === 403 && wait.waitMs !== undefined
    if (status === 401 || status === 403 && !isRateLimited) {
      return yield* new SourceError({
        reason: "unauthorized",
        message: `${place} denied access (${status}): ${remedy}`,
        ...wait
      })
    }
    if (isRateLimited) {
      return yield* new SourceError({
        reason: "rate-limited",
        message: `${place} is rate limiting requests (${status}); Shoal will retry later`,
        ...wait
      })
    }
    if (status === 404 || status === 410) {
      return yield* new SourceError({
        reason: "not-found",
        message: `${place} does not exist (${status}): check the address`,
        ...wait
      })
    }
    return yield* new SourceError({
      reason: "unreachable",
      message: `${place} responded with status ${status}; Shoal will retry later`,
      ...wait
    })
  })

/** Returns a client for polling one URL. The client caches the last response and revalidates it by ETag. */
export const makeCachingClient = (): (request: Request) => Effect.Effect<Response, SourceError> => {
  let last: Response | undefined
  return (request) => {
    const tag = last?.headers["etag"]
    const headers = tag === undefined ? request.headers : { ...request.headers, "if-none-match": tag }
    return Effect.map(execute(headers === undefined ? request : { ...request, headers }), (response) => {
      if (response.status === 304 && last !== undefined) return last
      last = response.status === 200 ? response : undefined
      return response
    })
  }
}
