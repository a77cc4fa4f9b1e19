/** Routes HTTP requests to functions, the admin API, the dashboard, health checks and metrics. A request body is not
 * read until its route is known.
 *
 * Invariants: F1 (every accepted call ends exactly once: it is either rejected here or handed on). */
import * as Copy from "../../contract/protocol/Copy.ts"
import * as HeaderBlock from "../../contract/protocol/HeaderBlock.ts"
import * as WorkflowJob from "../../contract/protocol/WorkflowJob.ts"
import * as Clock from "../../os/Clock.ts"
import type { Route } from "../../platform/domains/DomainRecord.ts"
import type * as AdminAccess from "./admin/AdminAccess.ts"
import { AdminRelay, type Options as AdminOptions } from "./admin/AdminRelay.ts"
import { CallAccess, type Options as AccessOptions } from "./admin/CallAccess.ts"
import * as Dashboard from "./admin/Dashboard.ts"
import type { Body } from "./dispatch/Body.ts"
import * as Canaries from "./dispatch/Canaries.ts"
import type { Dispatcher } from "./dispatch/Dispatcher.ts"
import * as DispatchState from "./dispatch/DispatchState.ts"
import * as FunctionIndex from "./dispatch/FunctionIndex.ts"
import * as Hop from "./forward/Hop.ts"
import * as Caller from "./http/Caller.ts"
import * as Cors from "./http/Cors.ts"
import type * as Exchange from "./http/Exchange.ts"
import * as Headers from "./http/Headers.ts"
import { HttpCall, type Options as CallOptions } from "./http/HttpCall.ts"
import * as HttpServer from "./http/HttpServer.ts"
import * as LocalAlias from "./http/LocalAlias.ts"
import * as TrustedProxies from "./http/TrustedProxies.ts"
import { WebSocketCall } from "./http/WebSocketCall.ts"
import * as Mount from "./ingress/Mount.ts"
import { type Match, mayBeDomain, RouteTable } from "./ingress/RouteTable.ts"
import * as StaticRequest from "./ingress/StaticRequest.ts"
import type { StaticSites } from "./ingress/StaticSites.ts"
import * as LazyJobs from "./jobs/LazyJobs.ts"
import type { GatewayMetrics } from "./metrics/GatewayMetrics.ts"
import { type Options as RequestLogOptions, RequestLog } from "./metrics/RequestLog.ts"
import type { Tracing } from "./metrics/Telemetry.ts"
import type { ValueFeed } from "./ValueFeed.ts"

/** Operator settings for the HTTP listener. */
export interface Settings extends AdminAccess.Settings {
  /** Idle connection timeout. Defaults to 620,000 ms. */
  readonly keepAliveMs?: number | undefined
  /** Whether simple calls bypass `node:http`. Defaults to true. */
  readonly fastHttp?: boolean | undefined
  /** Whether the request log has successful requests too. Defaults to false. */
  readonly logsAllRequests?: boolean | undefined
  /** Where large bodies are buffered. Defaults to the temporary directory. */
  readonly spoolDirectory?: string | undefined
  /** Proxies whose forwarding headers are trusted. See `TrustedProxies.trust` for the default. */
  readonly trustProxy?: TrustedProxies.Trusted | undefined
}

export interface Options
  extends
    Settings,
    Omit<AdminOptions, "server">,
    Omit<AccessOptions, "access">,
    Pick<RequestLogOptions, "masks" | "onRequests">
{
  readonly self: string
  readonly metrics: GatewayMetrics
  readonly bootId: number
  readonly dispatcher: Dispatcher
  readonly values: ValueFeed
  readonly tracing?: Tracing | undefined
  readonly gauges: () => Parameters<GatewayMetrics["text"]>[0]
  /** Explains why the node is not ready, or returns undefined if it is. */
  readonly explainNotReady: () => string | undefined
  /** Whether the node knows its peers and functions. It can then forward calls, even before it can run any. */
  readonly canRoute: () => boolean
  readonly explainRejection?: (() => string | undefined) | undefined
  /** Whether another process has taken over the listening socket. */
  readonly isYielded: () => boolean
  /** If set, calls are queued until the node is ready, but no later than this time. */
  readonly holdUntil?: number | undefined
  readonly resolveMs: number
  /** Overrides the fast path parser in tests. */
  readonly read?: HttpServer.Options["read"]
}

interface Routed extends FunctionIndex.Chosen {
  readonly target: Match
  readonly arrivedAt: number
}

const readyPollMs = 20
const startWait = { everyMs: 100, withinMs: 30_000 }
const adminPrefix = "/system/"
const unknownSite = { message: "no domain matches this host" }

const isEventSource = ({ request: { headers, method } }: Exchange.Exchange<Exchange.ResponseSink>): boolean =>
  method === "GET" && headers.accept === "text/event-stream"

export class Router {
  readonly server: HttpServer.Server
  readonly functions: FunctionIndex.FunctionIndex
  readonly values: ValueFeed
  readonly routes = new RouteTable()
  readonly withJobs: LazyJobs.LazyJobs
  readonly requests: RequestLog
  /** Set once the listeners are open. */
  hosts: LocalAlias.Hosts | undefined
  readonly #options: Options
  readonly #trust: Caller.Trust
  readonly #grants = Cors.make()
  readonly #admin: AdminRelay
  readonly #access: CallAccess
  #sites: Promise<StaticSites> | undefined
  /** Calls waiting for the node to become ready. Undefined when calls are dispatched immediately. */
  #held: Array<Exchange.Exchange<Exchange.ResponseSink>> | undefined

  constructor(options: Options) {
    this.#options = options
    this.functions = options.dispatcher.functions
    this.values = options.values
    this.withJobs = LazyJobs.make(options)

    this.#admin = new AdminRelay({
      ...options,
      answerMetrics: (exchange) => this.#metrics(exchange),
      accessTokens: this.values.view("token"),
      server: () => options.dispatcher.local.env["SHOAL_SERVER"] ?? ""
    })
    this.#access = new CallAccess({ ...options, access: this.#admin.access })
    this.requests = new RequestLog({
      ...options,
      clock: options.dispatcher,
      clientOf: (exchange) => this.#identifyCaller(exchange).caller?.client
    })
    this.#trust = TrustedProxies.trust(
      options.trustProxy,
      ({ fields, message }) => options.dispatcher.local.log("warn", message, fields)
    )
    this.values.subscribe<Route>("domain", (record, route) => this.routes.update(record, route))

    const { bootId, fastHttp = true, keepAliveMs, metrics, dispatcher, read } = options
    const accept = (exchange: Exchange.Exchange) => this.#accept(exchange)
    const acceptCall = (exchange: Exchange.Exchange<Exchange.ResponseSink>) => this.acceptCall(exchange)
    this.server = HttpServer.createServer({
      bootId,
      metrics,
      state: dispatcher,
      keepAliveMs,
      accept,
      onTooLarge: (request) => this.requests.tooLarge(request),
      read,
      isCall: ({ headers, url }) =>
        !url.startsWith(adminPrefix) && this.routes.resolve(headers["host"] ?? "", url) !== undefined,
      acceptCall: fastHttp ? acceptCall : undefined
    })
    this.server.on("connection", () => dispatcher.admission.accepted())
    if (options.holdUntil !== undefined) this.#hold(options.holdUntil)
  }

  /** Queues calls until the node can route them, starts draining, or reaches the deadline. */
  #hold(until: number): void {
    const { canRoute, dispatcher } = this.#options
    const held: Array<Exchange.Exchange<Exchange.ResponseSink>> = []
    this.#held = held

    const cancel = Clock.repeat(dispatcher, readyPollMs, () => {
      const keepsHolding = !canRoute() && !dispatcher.draining && dispatcher.now() < until
      if (keepsHolding) return

      cancel()
      this.#held = undefined
      dispatcher.local.catchUp()
      for (const exchange of held) if (!exchange.response.destroyed) this.#invoke(exchange, exchange.url)
    })
    this.server.once("close", cancel)
  }

  /** The entry point for function calls. A call passes `#invoke`, `#admit`, `#serve` and `#call`, in that order. */
  acceptCall(exchange: Exchange.Exchange<Exchange.ResponseSink>): void {
    LocalAlias.apply(exchange, this.hosts)
    if (this.#held === undefined) this.#invoke(exchange, exchange.url)
    else this.#held.push(exchange)
  }

  #accept(exchange: Exchange.Exchange): void {
    const { url } = exchange
    const host = hostOf(exchange)
    // A function's domain may match this node's host name. Never send admin requests or their tokens to a function.
    const isOperator = url.startsWith(adminPrefix) && this.#admin.access.hasValidToken(exchange)
    if (!isOperator && this.routes.resolve(host, url) !== undefined) return this.acceptCall(exchange)
    this.acceptOperator(exchange)
  }

  /** Serves the node's own routes. */
  acceptOperator(exchange: Exchange.Exchange): void {
    const { url } = exchange
    const query = url.indexOf("?")
    const path = query === -1 ? url : url.slice(0, query)
    if (path.startsWith(adminPrefix)) {
      return this.#admin.accept(exchange, path, query === -1 ? "" : url.slice(query + 1))
    }

    switch (path) {
      case "/healthz":
        return exchange.answer(200, "application/json", "{\"status\":\"ok\"}")
      case "/readyz":
        return this.#ready(exchange)
      case "/metrics":
        return this.#metrics(exchange)
      case "/ui":
        return Dashboard.answer(exchange)
      case "/ui/":
        return exchange.answer(308, "text/plain", "", ["Location", "../ui"])
      case "*":
        return exchange.answer(200, "text/plain", "", ["Allow", HttpServer.methods])
      default:
        // `#invoke` tells an unknown domain from one that this node has not received yet.
        if (mayBeDomain(hostOf(exchange))) return this.acceptCall(exchange)
        return exchange.error("not-found", {
          message: "no such route; functions are at /function/NAME and the dashboard is at /ui"
        })
    }
  }

  #ready(exchange: Exchange.Exchange): void {
    const { isYielded, explainNotReady, dispatcher } = this.#options
    // Once a successor has the listening socket, the address stays ready although this process drains.
    if (dispatcher.draining && !isYielded()) return exchange.error("draining")
    const message = dispatcher.draining ? undefined : explainNotReady()
    if (message !== undefined) return exchange.error("unavailable", { message })
    exchange.answer(200, "application/json", "{\"status\":\"ready\"}")
  }

  /** Resolves a request to a function, and then to a version. */
  #invoke(exchange: Exchange.Exchange<Exchange.ResponseSink>, url: string): void {
    const arrivedAt = this.#options.dispatcher.now()
    const { headers, method } = exchange.request
    this.requests.watch(exchange, arrivedAt)

    const isPublic = exchange.connection?.ingress !== undefined
    const host = hostOf(exchange)
    const resolution = isPublic ? this.routes.resolveDomain(host, url) : this.routes.resolve(host, url)
    const target = resolution === "not-found" ? undefined : this.#inCopy(exchange, resolution)
    if (headers.origin !== undefined) {
      exchange.readable = Cors.headers(this.#grants, { name: target?.name ?? "", origin: headers.origin })
    }

    if (method === "TRACE") {
      return this.#reject(exchange, arrivedAt, "method-not-allowed", {}, ["Allow", HttpServer.methods])
    }
    if (resolution === undefined) return this.#rejectUnknownHost(exchange, arrivedAt, isPublic)
    if (target === undefined) return this.#reject(exchange, arrivedAt, "not-found", { message: "no such function" })
    if (!this.#access.admit(exchange, target)) return

    const chosen = this.#choose(exchange, target)
    if (chosen !== undefined) return this.#admit(exchange, { target, arrivedAt, ...chosen })
    this.#resolveRemotely(exchange, target, arrivedAt)
  }

  #rejectUnknownHost(exchange: Exchange.Exchange<Exchange.ResponseSink>, arrivedAt: number, isPublic: boolean): void {
    // A node that is still starting may not have received the domain yet.
    const delay = this.#options.explainNotReady()
    if (isPublic) return this.#reject(exchange, arrivedAt, delay ? "unavailable" : "not-found", unknownSite)

    this.#reject(exchange, arrivedAt, delay === undefined ? "not-found" : "unavailable", {
      message: delay ?? "no domain matches this host; functions are at /function/NAME and the dashboard is at /ui"
    })
  }

  /** Asks the control plane for a version that the index lacks, because a recent deploy may not have reached it. */
  #resolveRemotely(exchange: Exchange.Exchange<Exchange.ResponseSink>, target: Match, arrivedAt: number): void {
    const { link, resolveMs } = this.#options
    link.request("resolve", { name: target.name, ref: target.ref }, { timeoutMs: resolveMs }, (manifest) => {
      if (exchange.response.destroyed) return
      if (manifest === undefined || manifest === "unavailable") {
        return this.#reject(exchange, arrivedAt, "unavailable", {
          message: "could not confirm whether the function exists"
        })
      }
      if (manifest !== "not-found") return this.#admit(exchange, { target, manifest, counted: undefined, arrivedAt })

      const copy = exchange.connection?.copy
      const message = copy === undefined
        ? "no such function"
        : `no such function in ${Copy.describe(copy)}; deploy it there, or call production by its URL`
      this.#reject(exchange, arrivedAt, "not-found", { message })
    })
  }

  /** Keeps the calls of a preview or an environment away from production. */
  #inCopy({ connection }: Exchange.Exchange<Exchange.ResponseSink>, target: Match | undefined): Match | undefined {
    const copy = connection?.copy
    if (copy === undefined || target === undefined) return target
    return { ...target, name: Copy.resolve(copy, target.name, (name) => this.functions.entries.get(name)?.live) }
  }

  #choose(
    { request: { headers } }: Exchange.Exchange<Exchange.ResponseSink>,
    { isAsync, name, ref }: Match
  ): FunctionIndex.Chosen | undefined {
    // A job's version is chosen when it runs, so enqueueing it must not count toward a rollout's traffic split.
    if (ref === undefined && !isAsync) {
      return FunctionIndex.choose(this.functions, name, keyOf(headers))
    }

    const manifest = FunctionIndex.resolve(this.functions, name, ref)
    return manifest && { manifest, counted: undefined }
  }

  /** Lets a call start in this turn of the event loop or a later one, so that a flood cannot stall other functions. */
  #admit(exchange: Exchange.Exchange<Exchange.ResponseSink>, routed: Routed): void {
    const { admission } = this.#options.dispatcher
    if (exchange.visit !== undefined) exchange.visit.name = routed.manifest.name

    if (admission.admit(routed.manifest)) this.#serve(exchange, routed)
    else if (admission.isFull) this.#reject(exchange, routed.arrivedAt, "no-capacity")
    else admission.defer(routed.manifest, () => exchange.response.destroyed || this.#serve(exchange, routed))
  }

  #serve(exchange: Exchange.Exchange<Exchange.ResponseSink>, routed: Routed): void {
    const { arrivedAt, manifest, target } = routed
    // An async call only stores a job, so it needs neither a running function nor a static file.
    if (target.isAsync) return this.#call(exchange, routed)

    const message = this.#options.dispatcher.stopped.get(target.name)
    if (message !== undefined) return this.#reject(exchange, arrivedAt, "unavailable", { message })

    if (StaticRequest.mayBeFile(manifest, exchange)) this.#serveFile(exchange, routed)
    else this.#call(exchange, routed)
  }

  /** Passes a request to the static file server, which is loaded on first use, and may call the function after all. */
  #serveFile(exchange: Exchange.Exchange<Exchange.ResponseSink>, routed: Routed): void {
    const { arrivedAt, counted, manifest, target } = routed
    const rollout = counted === undefined ? undefined : this.functions.entries.get(target.name)
    const peer = manifest === rollout?.live ? rollout.next : rollout?.live
    const base = () => {
      const proxyPrefix = this.#identifyCaller(exchange).caller?.prefix
      return Mount.apply({ match: target, url: "", origin: "", keepPrefix: false, proxyPrefix }, "").base ?? ""
    }
    const call = (make?: MakeCall) => this.#call(exchange, routed, make)
    const keepsPrefix = Mount.keepsPrefix(manifest.options, target)

    this.#sites ??= import("./ingress/StaticSites.ts").then(({ StaticSites }) => new StaticSites(this.#options))
    this.#sites.then(
      (sites) =>
        sites.serve({ exchange, manifest, peer, url: target.url, keepsPrefix, base, counted, arrivedAt, call }),
      () => {
        // The next request tries the import again.
        this.#sites = undefined
        this.#reject(exchange, arrivedAt, "unavailable", { message: "cannot load the static file server" })
      }
    )
  }

  /** Validates a request, and hands it to the dispatcher or to the job queue. */
  #call(exchange: Exchange.Exchange<Exchange.ResponseSink>, wanted: Routed, make: MakeCall = makeCall): void {
    const { dispatcher, self } = this.#options
    const { arrivedAt, counted, manifest, target } = wanted
    const { request, response } = exchange

    const depth = Headers.depth(request.headers["x-shoal-depth"]?.toString())
    if (DispatchState.detectLoop({ self, hops: 0, depth, path: [] }) !== undefined) {
      return this.#reject(exchange, arrivedAt, "loop", {
        path: [self],
        message: `function calls are nested more than ${DispatchState.maxDepth} levels deep`
      })
    }
    if (exchange.hasBody && !this.#takeBody(exchange, wanted, make)) return

    const { headers: received, caller } = this.#identifyCaller(exchange)
    const sent = this.#access.removeToken(exchange, target, received)
    if (exchange.visit !== undefined) exchange.visit.client = caller?.client
    if (caller === undefined) {
      return this.#reject(exchange, arrivedAt, "bad-request", { message: "the Host header is invalid" })
    }
    if (HeaderBlock.exceeds(sent, Hop.maxHeaders - (request.upgrade === true ? 2 : 0))) {
      const message = `the request has more than ${Hop.maxHeaders - 1} headers`
      return this.#reject(exchange, arrivedAt, "headers-too-large", { message })
    }

    if (target.isAsync) {
      return this.withJobs(({ intake }) => intake.accept({ exchange, target, manifest, headers: sent, caller }))
    }
    if (dispatcher.isFull) return this.#reject(exchange, arrivedAt, "no-capacity")

    const { base, headers, url } = Mount.apply({
      match: target,
      url: exchange.url,
      origin: caller.origin,
      keepPrefix: Mount.keepsPrefix(manifest.options, target),
      proxyPrefix: caller.prefix
    }, sent)
    const pool = dispatcher.pool(manifest)
    const { canaries } = dispatcher.forwarder
    const call = make({
      info: {
        callId: exchange.callId,
        method: request.method ?? "GET",
        url,
        headers,
        depth,
        hops: 0,
        path: none,
        entry: true,
        upgrade: request.upgrade,
        ref: target.ref,
        isDomain: target.isDomain,
        requestUrl: exchange.url,
        origin: caller.origin,
        base,
        client: caller.client,
        counted,
        canaries,
        wantsCanary: canaries !== undefined && Canaries.takes(canaries, keyOf(request.headers), pool.routing.local)
      },
      exchange,
      pool,
      arrivedAt,
      self,
      driver: dispatcher,
      grants: this.#grants
    })

    response.driver = dispatcher
    dispatcher.begin(call)
  }

  /** Returns whether the call can go ahead. Otherwise, it has been rejected, or it starts over with a buffered body. */
  #takeBody(exchange: Exchange.Exchange<Exchange.ResponseSink>, wanted: Routed, make: MakeCall): boolean {
    const { dispatcher } = this.#options
    const { arrivedAt, manifest, target } = wanted
    // The job queue has its own limit for a workflow's jobs.
    if (target.isAsync && target.url === WorkflowJob.path) return true

    if ((exchange.bodyLength ?? 0) > manifest.limits.bodyBytes) {
      dispatcher.rejections.tooLarge(manifest, exchange.callId)
      const message = `the request body exceeds the limit of ${manifest.limits.bodyBytes} bytes`
      this.#reject(exchange, arrivedAt, "body-too-large", { message })
      return false
    }

    // The job queue reads the body of an async call itself.
    const isBuffered = exchange.request.body !== undefined || exchange.body !== undefined
    if (isBuffered || target.isAsync) return true

    if (dispatcher.isFull) {
      this.#reject(exchange, arrivedAt, "no-capacity")
      return false
    }

    const onRelease = (body: Body): void => {
      exchange.body = body
      if (exchange.response.headersSent || exchange.response.destroyed) return
      // A deploy may have replaced the version during the upload.
      if (!FunctionIndex.selects(this.functions, manifest, target.ref)) return this.#invoke(exchange, exchange.url)
      this.#call(exchange, { ...wanted, arrivedAt: dispatcher.now() }, make)
    }
    dispatcher.beginUpload({ exchange, manifest, arrivedAt, onRelease })
    return false
  }

  /** Responds with an error to a request that was never dispatched, and records a trace span for the request. */
  #reject(
    exchange: Exchange.Exchange<Exchange.ResponseSink>,
    arrivedAt: number,
    ...error: Parameters<Exchange.Exchange["error"]>
  ): void {
    if (error[0] === "unavailable" && this.#isStarting() && isEventSource(exchange)) {
      return void this.#awaitStart(exchange)
    }

    const { callId, request: { headers: { traceparent }, method = "GET" }, url } = exchange
    this.#options.tracing?.rejected({
      reason: error[0],
      callId,
      arrivedAt,
      method,
      origin: this.#identifyCaller(exchange).caller?.origin,
      url,
      traceparent: typeof traceparent === "string" ? traceparent : undefined
    })
    exchange.error(...error)
  }

  #isStarting(): boolean {
    const { canRoute, explainRejection } = this.#options
    return !canRoute() && explainRejection?.() === undefined
  }

  /** An `EventSource` gives up for good after an error status, but reconnects if its connection is closed. */
  async #awaitStart(exchange: Exchange.Exchange<Exchange.ResponseSink>): Promise<void> {
    const { dispatcher } = this.#options
    const { response } = exchange
    await Clock.poll(dispatcher, () => response.destroyed || dispatcher.draining || !this.#isStarting(), startWait)

    if (response.destroyed || this.#isStarting()) response.destroy()
    else this.#invoke(exchange, exchange.url)
  }

  /** Builds the headers passed to the function and identifies the caller. */
  #identifyCaller(exchange: Exchange.Exchange<Exchange.ResponseSink>) {
    const { authority, connection, request } = exchange
    if (connection?.ingress !== undefined) return connection.ingress.identify(exchange)

    const { headers, socket } = request
    const peer = connection?.peer ?? ""
    const trusted = headers["x-forwarded-for"] !== undefined && this.#trust.proxy(peer)
    const block = Headers.request(headers, { address: peer, trusted }, authority)
    const host = authority ?? headers.host ?? Caller.hostOf(socket.localAddress, socket.localPort)
    return { headers: block, caller: Caller.of({ headers, host, peer }, this.#trust) }
  }

  #metrics(exchange: Exchange.Exchange): void {
    const { gauges, metrics } = this.#options
    this.#admin.measure(
      exchange,
      (control) => exchange.answer(200, "text/plain; version=0.0.4; charset=utf-8", metrics.text(gauges()) + control)
    )
  }
}

type MakeCall = (options: CallOptions) => HttpCall

const makeCall: MakeCall = (options) => new (options.info.upgrade === true ? WebSocketCall : HttpCall)(options)

const none: ReadonlyArray<string> = []

const hostOf = ({ authority, request }: Exchange.Exchange<Exchange.ResponseSink>): string =>
  authority ?? request.headers.host ?? ""

/** Returns the affinity key. Calls with the same key reach the same function version and Shoal release. */
const keyOf = (headers: Exchange.Exchange["request"]["headers"]): string | undefined => {
  const key = headers["x-shoal-version-key"] ?? headers["x-call-id"]
  return typeof key === "string" && key !== "" ? key : undefined
}
