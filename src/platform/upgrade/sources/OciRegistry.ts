/** An OCI registry client that uses the credentials from `docker login` or `podman login` and caches tokens until
 * they expire. */
import * as Clock from "effect/Clock"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { isLoopback } from "../../../library/membership/Loopback.ts"
import type { SourceError } from "../ReleaseSource.ts"
import * as Http from "./Http.ts"
import * as Network from "./Network.ts"
import { malformed } from "./Package.ts"
import * as RegistryHeaders from "./RegistryHeaders.ts"
import * as RegistryLogin from "./RegistryLogin.ts"

/** Registries respond with 404 unless `Accept` includes the manifest's type. */
export const manifestTypes = [
  "application/vnd.oci.image.index.v1+json",
  "application/vnd.oci.image.manifest.v1+json",
  "application/vnd.docker.distribution.manifest.list.v2+json",
  "application/vnd.docker.distribution.manifest.v2+json"
]

const within = "30 seconds"
const maxToken = 1024 * 1024

/** The default and minimum token lifetime. Tokens are renewed `marginMs` early to allow for latency. */
const tokenForMs = 60_000
const marginMs = 5000

const Token = Schema.fromJsonString(Schema.Struct({
  token: Schema.optionalKey(Schema.String),
  access_token: Schema.optionalKey(Schema.String),
  expires_in: Schema.optionalKey(Schema.Finite)
}))

const basicOf = (login: RegistryLogin.Login | undefined): string | undefined =>
  login !== undefined && "password" in login
    ? `Basic ${Buffer.from(`${login.username}:${login.password}`).toString("base64")}`
    : undefined

/** Builds the request for an access token. A password is sent with Basic authentication in a GET request. An identity
 * token is sent in an OAuth 2 POST request. */
const tokenRequest = (
  realm: URL,
  parameters: Readonly<Record<string, string>>,
  login: RegistryLogin.Login | undefined
): Pick<Http.Request, "form" | "headers" | "url"> => {
  if (login !== undefined && "identitytoken" in login) {
    const grant = { grant_type: "refresh_token", refresh_token: login.identitytoken, client_id: "shoal" }
    return { url: realm.href, form: { ...parameters, ...grant } }
  }
  const url = new URL(realm)
  for (const [name, value] of Object.entries(parameters)) url.searchParams.set(name, value)
  const authorization = basicOf(login)
  return { url: url.href, headers: authorization === undefined ? {} : { authorization } }
}

export interface Registry {
  readonly ask: (
    request: {
      readonly path: string
      readonly method?: "GET" | "HEAD"
      readonly isArchive?: boolean
      readonly maxBytes: number
      readonly within?: Duration.Input
    }
  ) => Effect.Effect<Http.Response, SourceError>
}

export type Place = RegistryLogin.Repository

/** `host` is the registry part of an image name. Plain HTTP is used only for loopback addresses. */
export const make = ({ environment, host, repository }: Place): Registry => {
  const server = host === "docker.io" ? "registry-1.docker.io" : host
  const origin = `${isLoopback(URL.parse(`http://${server}`)?.hostname ?? "") ? "http" : "https"}://${server}`
  const login = `log in on this machine with \`podman login ${host}\` or \`docker login ${host}\``
  const network = Network.read(environment)
  let remedy = login
  let granted: { readonly header: string; readonly until: number } | undefined

  const token = (asked: RegistryHeaders.Challenge, credentials: RegistryLogin.Login | undefined) =>
    Effect.gen(function*() {
      const now = yield* Clock.currentTimeMillis
      const { realm = "", scope = `repository:${repository}:pull`, service } = asked.parameters
      const url = URL.parse(realm)
      if (url === null || url.protocol !== "https:" && !isLoopback(url.hostname)) {
        const excerpt = realm.slice(0, 100)
        return yield* malformed(
          `${origin} specifies an invalid or insecure token server, "${excerpt}": contact the registry's administrator`
        )
      }
      const request = tokenRequest(url, service === undefined ? { scope } : { service, scope }, credentials)
      const response = yield* Effect.flatMap(
        Http.execute({ ...request, network, maxBytes: maxToken, within }),
        (response) => Http.accept(response, remedy)
      )
      const found = Schema.decodeExit(Token)(Buffer.from(response.bytes).toString())
      const text = found._tag === "Success" ? found.value.token ?? found.value.access_token : undefined
      if (found._tag === "Failure" || text === undefined) {
        return yield* malformed(
          `${Http.redactUrl(url.href)} did not return a token: contact the registry's administrator`
        )
      }
      const forMs = Math.max(
        found.value.expires_in === undefined ? tokenForMs : found.value.expires_in * 1000,
        tokenForMs
      )
      return { header: `Bearer ${text}`, until: now + forMs - marginMs }
    })

  const grant = (response: Http.Response) =>
    Effect.gen(function*() {
      const asked = RegistryHeaders.parseChallenge(response.headers["www-authenticate"] ?? "")
      const found = yield* RegistryLogin.find({ environment, host, repository })
      remedy = found.problem ?? login
      if (asked?.scheme === "bearer") return yield* token(asked, found.login)
      const header = basicOf(found.login)
      return asked === undefined || header === undefined ? undefined : { header, until: Infinity }
    })

  const ask: Registry["ask"] = ({ path, ...request }) =>
    Effect.gen(function*() {
      const now = yield* Clock.currentTimeMillis
      if (granted !== undefined && granted.until < now) granted = undefined
      const once = Effect.suspend(() =>
        Http.execute({
          url: `${origin}${path}`,
          network,
          within,
          ...request,
          headers: {
            accept: [...manifestTypes, "*/*;q=0.1"].join(", "),
            ...(granted === undefined ? {} : { authorization: granted.header })
          }
        })
      )
      const first = yield* once
      if (first.status !== 401) return yield* Http.accept(first, remedy)
      granted = yield* grant(first)
      return yield* Http.accept(granted === undefined ? first : yield* once, remedy)
    })
  return { ask }
}
