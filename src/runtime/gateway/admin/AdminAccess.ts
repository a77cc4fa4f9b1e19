/** Authenticates requests to `/system/*`.
 *
 * Three kinds of token give full access: a token derived from a cluster key, the node's local token, and a dashboard
 * token. An access token gives only what its grant allows. Local programs that connect directly need no token, unless
 * the node runs with `--admin-auth required`. */
import * as Crypto from "node:crypto"
import type { Socket } from "node:net"
import * as Grant from "../../../contract/protocol/Grant.ts"
import * as LocalToken from "../../../platform/config/LocalToken.ts"
import type { Credential } from "../../../platform/tokens/TokenRecord.ts"
import * as TokenText from "../../../platform/tokens/TokenText.ts"
import type { Exchange } from "../http/Exchange.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import * as AdminGuard from "./AdminGuard.ts"
import * as DashboardAccess from "./DashboardAccess.ts"

export interface Settings {
  /** The secret from which dashboard tokens are derived. Defaults to a random value. */
  readonly pageToken?: string | undefined
  /** Set if the node runs with `--admin-auth required`, in which case every request needs a token. */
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

/** The maximum number of connections that can be queued for the reverse proxy check. */
const maxLookups = 256

const bearer = ({ request }: Exchange): string | undefined =>
  /^Bearer ([A-Za-z0-9_-]{1,100})$/i.exec(request.headers.authorization ?? "")?.[1]

const accessTokenOf = (exchange: Exchange): string | undefined => {
  const token = bearer(exchange)
  return token !== undefined && TokenText.isToken(token) ? token : undefined
}

const equals = (given: string | undefined, own: string | undefined): boolean =>
  given !== undefined && given.length === own?.length && Crypto.timingSafeEqual(Buffer.from(given), Buffer.from(own))

export class AdminAccess {
  readonly #options: Options
  readonly #seed: string
  readonly #proxies = new WeakMap<Socket, Promise<string | undefined>>()
  #lastLookup: Promise<unknown> = Promise.resolve()
  #lookups = 0
  #hasBeenReady = false

  constructor(options: Options) {
    this.#options = options
    this.#seed = options.pageToken ?? DashboardAccess.make()
  }

  /** Calls `proceed` if the request is allowed, and responds with an error otherwise. */
  check(exchange: Exchange, proceed: (grant?: Grant.Grant) => void): void {
    const rejection = this.#explainRejection(exchange)
    if (rejection !== undefined) {
      return exchange.error("unavailable", { message: `only this node's local token is accepted: ${rejection}` })
    }
    const accessToken = accessTokenOf(exchange)
    if (accessToken !== undefined) return this.#checkAccessToken(exchange, accessToken, proceed)
    if (this.hasValidToken(exchange)) return proceed()
    if (this.isRevoked(exchange)) return this.#reject(exchange, "the supplied token does not match any cluster key")
    const { bound, localToken } = this.#options
    if (localToken !== undefined) return this.#demand(exchange, localToken)
    const { authority, request } = exchange
    const headers = authority === undefined ? request.headers : { ...request.headers, host: authority }
    const refusal = AdminGuard.refusal({ remote: request.socket.remoteAddress ?? "", headers, bound })
    if (refusal !== undefined) return this.#reject(exchange, refusal)
    this.#ifDirect(exchange, proceed)
  }

  /** A node that the cluster rejects cannot know which keys and tokens have been revoked. */
  #explainRejection(exchange: Exchange): string | undefined {
    const token = bearer(exchange)
    const { explainRejection, localToken } = this.#options
    return token === undefined || equals(token, localToken?.token) ? undefined : explainRejection?.()
  }

  /** A starting node accepts no access tokens until it has synced with the cluster. Its stored records may be stale, so
   * a revoked token could still look valid. */
  #checkAccessToken(exchange: Exchange, token: string, proceed: (grant: Grant.Grant) => void): void {
    const delay = this.#hasBeenReady ? undefined : this.#options.explainNotReady?.()
    if (delay !== undefined) return exchange.error("unavailable", { message: `cannot verify the token yet: ${delay}` })
    this.#hasBeenReady = true
    const grant = this.#verify(token)
    return typeof grant === "string" ? this.#reject(exchange, grant) : proceed(grant)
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
    return isChecked && exchange.request.headers.authorization !== undefined && !this.hasValidToken(exchange)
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
    const { keyTokens, localToken } = this.#options
    const token = bearer(exchange)
    if (token === undefined) return false
    if (TokenText.isToken(token)) return typeof this.#verify(token) !== "string"
    return equals(token, localToken?.token) ||
      (keyTokens === undefined ? equals(token, this.#seed) : this.#keyOf(token) !== undefined)
  }

  /** Responds that a token is required. The CLI's normal handshake also triggers this response, so that case is not
   * counted in the rejection metric. */
  #demand(exchange: Exchange, localToken: LocalToken.LocalToken): void {
    const { request } = exchange
    const cause = request.headers.authorization === undefined
      ? "the node is running with --admin-auth required"
      : "the supplied token is not valid for this node"
    const offer = AdminGuard.indirection(request.headers) === undefined ? LocalToken.offer(localToken, request) : []
    this.#reject(exchange, cause, offer)
  }

  #reject(exchange: Exchange, cause: string, offer: ReadonlyArray<string> = []): void {
    if (offer.length === 0) this.#options.metrics.reject("guard")
    exchange.error("forbidden", { message: `the admin API needs a token: ${cause}` }, offer)
  }

  #ifDirect(exchange: Exchange, proceed: () => void): void {
    const { request: { socket }, response } = exchange
    const known = this.#proxies.get(socket)
    if (known === undefined && this.#lookups >= maxLookups) return exchange.error("no-capacity")
    const lookup = known ?? this.#lookUp(socket)
    this.#proxies.set(socket, lookup)
    lookup.then((proxy) => {
      if (proxy !== undefined) this.#reject(exchange, `the request came through a proxy (${proxy})`)
      else if (!socket.destroyed && !response.destroyed && !response.headersSent) proceed()
    }, (cause: unknown) => {
      this.#proxies.delete(socket)
      exchange.error("unavailable", { message: `cannot determine whether the client is a proxy: ${String(cause)}` })
    })
  }

  /** Checks whether a proxy owns the connection. Checks run one at a time, so that a flood of connections cannot
   * exhaust the thread pool. */
  #lookUp({ localAddress, localPort, remoteAddress, remotePort }: Socket): Promise<string | undefined> {
    this.#lookups++
    const lookup = this.#lastLookup.then(async () => {
      const { findProxy } = await import("./SocketOwner.ts")
      return findProxy({ localAddress, localPort, remoteAddress, remotePort })
    })
    const done = () => this.#lookups--
    this.#lastLookup = lookup.then(done, done)
    return lookup
  }
}
