/** Sends HTTP requests to an ACME CA, with a timeout and a size limit but without retries. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Https from "node:https"
import * as Tls from "node:tls"
import * as HttpRequest from "../../../os/net/HttpRequest.ts"
import { NodeHttp } from "../../../os/net/NodeHttp.ts"
import * as SystemError from "../../../os/SystemError.ts"
import * as AcmeError from "./AcmeError.ts"

export interface Settings {
  readonly directory: string
  /** PEM certificates to trust in addition to Node's built-in root certificates. */
  readonly ca?: string | undefined
  readonly proxyEnv?: Https.AgentOptions["proxyEnv"]
}

export interface Request {
  readonly url: string
  readonly method: string
  /** The signed body. */
  readonly data?: unknown
}

const timeout = "30 seconds"
const maxBytes = 1024 * 1024
const headers = { "content-type": "application/jose+json", "user-agent": "shoal" }

const decodeJson = Schema.decodeUnknownOption(Schema.fromJsonString(Schema.Unknown))

/** Converts a failure that did not come from the CA, such as a network error, to an `AcmeError`. */
export const unavailable = (directory: string) => (cause: unknown): AcmeError.AcmeError => {
  const code = SystemError.codeOf(cause) ?? ""
  const detail = AcmeError.clean(SystemError.messageOf(cause)).split("; ", 1)[0] || code
  const advice = /SELF_SIGNED|UNABLE_TO_(GET_ISSUER|VERIFY)/.test(code)
    ? "; to trust a private CA, pass its root certificate with --acme-ca"
    : ""
  const message = `cannot use the CA at ${directory} (${detail})${advice}`
  return new AcmeError.AcmeError({ reason: "unavailable", message, type: code })
}

/** Returns a function that sends a request. It succeeds with any response, including an error. */
export const make = Effect.fnUntraced(function*({ ca, directory, proxyEnv }: Settings) {
  const toError = unavailable(directory)
  // The agent accepts only URLs with the directory's scheme, so an HTTPS directory cannot send this client to a plain
  // HTTP URL.
  const { Agent } = directory.startsWith("http:") ? NodeHttp : Https
  const options = { keepAlive: true, proxyEnv, ca: ca && [ca, ...Tls.getCACertificates()] }
  const agent = yield* Effect.acquireRelease(
    Effect.try({ try: () => new Agent(options), catch: toError }),
    (agent) => Effect.sync(() => agent.destroy())
  )
  return ({ data, method, url }: Request): Effect.Effect<AcmeError.Response, AcmeError.AcmeError> =>
    HttpRequest.send(
      { url, method, headers, agent, body: data === undefined ? undefined : Formatter.formatJson(data) },
      { maxBytes, within: timeout }
    ).pipe(Effect.mapBoth({
      onFailure: ({ cause }) => toError(cause),
      onSuccess: ({ body, ...rest }) => ({
        ...rest,
        data: Option.getOrElse(decodeJson(String(body)), () => String(body))
      })
    }))
})
