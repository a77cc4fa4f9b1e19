/** Routes requests from the internet. These requests can reach only function domains and ACME challenges. On the admin
 * domain, they can reach the admin API and the dashboard. */
import { checkAnswer, checkPath } from "../../../platform/domains/DomainPattern.ts"
import type { CertificateStore } from "../certificates/CertificateStore.ts"
import * as Caller from "../http/Caller.ts"
import { type Exchange, type Ingress, Response, type ResponseSink } from "../http/Exchange.ts"
import * as Headers from "../http/Headers.ts"
import { hostName, mayBeDomain } from "../ingress/RouteTable.ts"
import type { GatewayMetrics, PublicProtocol } from "../metrics/GatewayMetrics.ts"
import type { Router } from "../Router.ts"
import * as CompressedResponse from "./CompressedResponse.ts"

export interface Options {
  readonly router: Router
  readonly certificates: Pick<CertificateStore, "has" | "challenge">
  readonly metrics: GatewayMetrics
  readonly adminDomain?: string | undefined
  readonly trust: Caller.Trust
  /** The port of the TLS listener, if there is one. */
  readonly tlsPort: () => number | undefined
}

const challengePrefix = "/.well-known/acme-challenge/"

/** The paths served on the admin domain. `/metrics` is excluded, because it requires no token. */
const adminPath = /^\/(?:system\/|(?:ui\/?|healthz|readyz)(?:\?|$))/

/** Matches the headers that name a host, except `X-Forwarded-Host`, which `Mount` replaces. */
const namesHost = /\r\n(?:x-forwarded-server: |forwarded: [^\r]*host[ \t\xa0]*=)[^\r]*/gi

const hostOf = ({ authority, request }: Exchange<ResponseSink>): string => authority ?? request.headers.host ?? ""

/** Prometheus scrapes each machine at its IP address, and can name the admin domain only in the TLS handshake. */
const isForAdmin = (exchange: Exchange<ResponseSink>, adminDomain: string): boolean =>
  hostName(hostOf(exchange)) === adminDomain || (exchange.url === "/system/metrics" && !mayBeDomain(hostOf(exchange)))

const isNodeHttp = (exchange: Exchange<ResponseSink>): exchange is Exchange => exchange.response instanceof Response

export class PublicRouter implements Ingress {
  readonly #options: Options
  readonly #protocol: PublicProtocol
  readonly #scheme: "http" | "https"
  readonly #trust: Caller.Trust

  constructor(protocol: PublicProtocol, options: Options) {
    this.#options = options
    this.#protocol = protocol
    this.#scheme = protocol === "http" ? "http" : "https"
    this.#trust = options.trust
  }

  accept(exchange: Exchange<ResponseSink>): void {
    const { adminDomain, certificates, metrics, router } = this.#options
    const { url } = exchange
    if (url === checkPath) {
      return exchange.answer(router.routes.hasHost(hostOf(exchange)) ? 200 : 404, "text/plain", checkAnswer)
    }
    metrics.publicRequests[this.#protocol]++
    router.requests.watch(exchange)
    const proof = url.startsWith(challengePrefix)
      ? certificates.challenge(url.slice(challengePrefix.length))
      : undefined
    if (proof !== undefined) return exchange.answer(200, "text/plain", proof, ["Cache-Control", "no-store"])
    const isSecure = this.#scheme === "https" || this.#isForwardedHttps(exchange)
    if (!isSecure && this.#redirect(exchange)) return
    if (adminDomain !== undefined && isForAdmin(exchange, adminDomain)) return this.#admin(exchange, isSecure)
    router.acceptCall(CompressedResponse.wrap(exchange, metrics))
  }

  identify(exchange: Exchange<ResponseSink>): ReturnType<Ingress["identify"]> {
    const peer = exchange.connection?.peer ?? ""
    const host = hostOf(exchange)
    const received = exchange.request.headers
    const trusted = this.#trust.proxy(peer)
    const headers = Headers.request(received, { address: peer, trusted, isStranger: !trusted }, host)
    const caller = Caller.of({ headers: received, host, peer, scheme: this.#scheme }, this.#trust)
    return { caller, headers: trusted && !this.#trust.host ? headers.replace(namesHost, "") : headers }
  }

  /** Whether a trusted proxy has terminated TLS for this request. */
  #isForwardedHttps(exchange: Exchange<ResponseSink>): boolean {
    return this.#trust.proxy(exchange.connection?.peer ?? "") &&
      this.identify(exchange).caller?.origin.startsWith("https:") === true
  }

  /** Redirects to HTTPS if the host has a certificate, and returns whether it did. */
  #redirect(exchange: Exchange<ResponseSink>): boolean {
    const { adminDomain, certificates, metrics, router, tlsPort } = this.#options
    const port = tlsPort()
    const host = hostOf(exchange)
    const { url } = exchange
    if (port === undefined || !url.startsWith("/")) return false
    const name = hostName(host)
    // A wildcard certificate matches any first label, so reject characters that could redirect to a different host.
    if (!/^[\w.-]+$/.test(name) || !certificates.has(name)) return false
    if (name !== adminDomain && !router.routes.hasHost(name)) return false
    // A client that used port 80 expects port 443, even if a firewall or container maps both to other ports.
    const suffix = port === 443 || !/:(?!80$)\d+$/.test(host) ? "" : `:${port}`
    const { method } = exchange.request
    metrics.publicRedirects++
    exchange.answer(method === "GET" || method === "HEAD" ? 301 : 308, "text/plain", "", [
      "Location",
      `https://${name}${suffix}${url}`
    ])
    return true
  }

  /** Functions are never served on the admin domain, where their pages would share an origin with the dashboard. */
  #admin(exchange: Exchange<ResponseSink>, isSecure: boolean): void {
    if (!isSecure) {
      return exchange.error("forbidden", { message: "the admin domain requires HTTPS, but has no certificate yet" })
    }
    if (exchange.url === "/") return exchange.answer(302, "text/plain", "", ["Location", "/ui"])
    if (!adminPath.test(exchange.url)) {
      const message = "the admin domain serves only the admin API and the dashboard"
      return exchange.error("not-found", { message, cause: "admin-domain" })
    }
    // A browser may reuse another domain's HTTP/2 connection. Status 421 makes it reconnect, this time over HTTP/1.1.
    if (this.#protocol === "h2") return exchange.answer(421, "text/plain", "Misdirected Request")
    exchange.response.parts() // leaves the fast path
    if (isNodeHttp(exchange)) this.#options.router.acceptOperator(exchange)
  }
}
