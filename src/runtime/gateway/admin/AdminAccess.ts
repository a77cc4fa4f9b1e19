/** Authenticates requests to `/system/*`, and the calls that `CallAccess` restricts.
 *
 * Three kinds of token give full access: a token derived from a cluster key, the node's local token, and a dashboard
 * token. An access token gives only what its grant allows. Every request needs a token, unless the node runs with
 * `--admin-auth off`. */
import * as Crypto from "node:crypto"
import * as Grant from "../../../contract/protocol/Grant.ts"
import * as Target from "../../../contract/protocol/Target.ts"
import * as LocalToken from "../../../platform/config/LocalToken.ts"
import type { Credential } from "../../../platform/tokens/TokenRecord.ts"
import * as TokenText from "../../../platform/tokens/TokenText.ts"
import type * as Http from "../http/Exchange.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import * as AdminGuard from "./AdminGuard.ts"
import * as DashboardAccess from "./DashboardAccess.ts"

export interface Settings {
  /** The secret from which dashboard tokens are derived. Defaults to a random value. */
  readonly pageToken?: string | undefined
  /** Undefined only if the node runs with `--admin-auth off`. */
  readonly localToken?: LocalToken.LocalToken | undefined
}

export interface Options extends Settings {
  readonly bound: ReadonlySet<string>
  /** Returns the admin token of each cluster key, starting with the primary key. Undefined if the cluster has no
   * key. */
  readonly keyTokens?: (() => ReadonlyArray<string>) | undefined
  /** A live view of the access tokens, by record name. Undefined on agents, which do not accept access tokens. */
  readonly accessTokens?: ReadonlyMap<string, Credential> | undefined
  /** Explains why the node is not ready, or returns undefined if it is. */
  readonly explainNotReady?: (() => string | undefined) | undefined
  /** Explains why the cluster rejects this node, or returns undefined if it does not. */
  readonly explainRejection?: (() => string | undefined) | undefined
  readonly metrics: Pick<GatewayMetrics, "reject">
}

type Exchange = Http.Exchange<Http.ResponseSink>

/** A request that may go ahead. Without a grant, it has full access. */
export interface Allowed {
  readonly grant?: Grant.Grant | undefined
}

const bearerOf = ({ request }: Exchange): string | undefined =>
  /^Bearer ([A-Za-z0-9_-]{1,100})$/i.exec(request.headers.authorization ?? "")?.[1]

const bearer = (exchange: Exchange): string | undefined => {
  const own = exchange.request.headers[Target.tokenHeader]
  return own === undefined ? bearerOf(exchange) : /^[A-Za-z0-9_-]{1,100}$/.exec(String(own))?.[0]
}

const hasCredentials = ({ request: { headers } }: Exchange): boolean =>
  (headers[Target.tokenHeader] ?? headers.authorization) !== undefined

const accessTokenOf = (exchange: Exchange): string | undefined => {
  const token = bearer(exchange)
  return token !== undefined && TokenText.isToken(token) ? token : undefined
}

const equals = (given: string | undefined, own: string | undefined): boolean =>
  given !== undefined && given.length === own?.length && Crypto.timingSafeEqual(Buffer.from(given), Buffer.from(own))

export class AdminAccess {
  readonly #options: Options
  readonly #seed: string
  #hasBeenReady = false

  constructor(options: Options) {
    this.#options = options
    this.#seed = options.pageToken ?? DashboardAccess.make()
  }

  /** Returns undefined once it has responded with an error. `subject` names what the request has asked for. */
  check(exchange: Exchange, subject: string): Allowed | undefined {
    const delay = this.#explainDelay(exchange)
    if (delay !== undefined) {
      exchange.error("unavailable", { message: delay })
      return undefined
    }

    const verdict = this.#authenticate(exchange)
    if (typeof verdict !== "string") return verdict

    // The CLI asks for the local token's file with a request that fails, which is not counted as a rejection.
    const { localToken, metrics } = this.#options
    const offer = localToken === undefined ? [] : LocalToken.offer(localToken, exchange.request)
    if (offer.length === 0) metrics.reject("guard")
    exchange.error("forbidden", { message: `${subject} needs a token: ${verdict}` }, offer)
    return undefined
  }

  /** Returns the reason if the request is refused. */
  #authenticate(exchange: Exchange): Allowed | string {
    const accessToken = accessTokenOf(exchange)
    if (accessToken !== undefined) {
      const grant = this.#verify(accessToken)
      return typeof grant === "string" ? grant : { grant }
    }
    if (this.hasValidToken(exchange)) return {}
    if (this.isRevoked(exchange)) return "the supplied token does not match any cluster key"

    const { bound, localToken } = this.#options
    if (localToken !== undefined) {
      return hasCredentials(exchange)
        ? "the supplied token is not valid for this node"
        : "send one from `shoal token create` or `shoal key token` as a bearer token"
    }

    const { authority, request } = exchange
    const headers = authority === undefined ? request.headers : { ...request.headers, host: authority }
    return AdminGuard.refusal({ headers, bound }) ?? {}
  }

  /** A node that the cluster rejects cannot know which keys and tokens have been revoked. */
  #explainRejection(exchange: Exchange): string | undefined {
    const token = bearer(exchange)
    const { explainRejection, localToken } = this.#options
    return token === undefined || equals(token, localToken?.token) ? undefined : explainRejection?.()
  }

  /** A starting node accepts no access tokens until it has synced with the cluster. Its stored records may be stale, so
   * a revoked token could still look valid. */
  #explainDelay(exchange: Exchange): string | undefined {
    const rejection = this.#explainRejection(exchange)
    if (rejection !== undefined) return `only this node's local token is accepted: ${rejection}`
    if (this.#hasBeenReady || accessTokenOf(exchange) === undefined) return undefined

    const delay = this.#options.explainNotReady?.()
    this.#hasBeenReady = delay === undefined
    return delay && `cannot verify the token yet: ${delay}`
  }

  /** Returns an access token's grant, or the reason why the token is invalid. */
  #verify(token: string): Grant.Grant | string {
    const { accessTokens } = this.#options
    if (accessTokens === undefined) return "agents do not accept access tokens"
    const hash = Crypto.hash("sha256", token)
    const credential = accessTokens.get(TokenText.recordNameOf(hash))
    if (credential === undefined || !equals(hash, credential.hash)) {
      return "this cluster does not recognize the supplied token"
    }
    const { grant, revokedAt } = credential
    if (revokedAt !== undefined) return `the token ${grant.name} has been revoked`
    return Grant.isExpired(grant, Date.now()) ? `the token ${grant.name} has expired` : grant
  }

  /** Whether the request's token is no longer valid, for example because its cluster key has been removed. A node
   * without a cluster key checks only access tokens. */
  isRevoked(exchange: Exchange): boolean {
    if (this.#explainRejection(exchange) !== undefined) return true
    const isChecked = this.#options.keyTokens !== undefined || accessTokenOf(exchange) !== undefined
    return isChecked && hasCredentials(exchange) && !this.hasValidToken(exchange)
  }

  /** Issues a dashboard token, which is valid until the cluster key that authorized the request is removed. If no
   * cluster key authorized the request, the token is tied to the primary key. If the request used an access token, that
   * token is returned instead, so that the dashboard gets the same scope and expiry. */
  pageToken(exchange: Exchange): string {
    return accessTokenOf(exchange) ??
      DashboardAccess.derive(this.#seed, this.#keyOf(bearer(exchange)) ?? this.#options.keyTokens?.()[0])
  }

  #keyOf(token: string | undefined): string | undefined {
    return this.#options.keyTokens?.().find((key) =>
      equals(token, key) || equals(token, DashboardAccess.derive(this.#seed, key))
    )
  }

  hasValidToken(exchange: Exchange): boolean {
    return this.#isValid(bearer(exchange))
  }

  /** Whether the `Authorization` header holds one of the cluster's tokens, rather than a function's own credentials. */
  isAuthorizationOurs(exchange: Exchange): boolean {
    return this.#isValid(bearerOf(exchange))
  }

  #isValid(token: string | undefined): boolean {
    const { keyTokens, localToken } = this.#options
    if (token === undefined) return false
    if (TokenText.isToken(token)) return typeof this.#verify(token) !== "string"
    return equals(token, localToken?.token) ||
      (keyTokens === undefined ? equals(token, this.#seed) : this.#keyOf(token) !== undefined)
  }
}
