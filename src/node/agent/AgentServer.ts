/** Serves an agent's admin API. An agent has no gateway thread, so the gateway's `AdminRelay` runs on the main thread.
 * Reusing the relay gives agents the same authentication and limits as full nodes. */
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Redacted from "effect/Redacted"
import * as Fs from "node:fs/promises"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import type { ControlApi, GatewayApi } from "../../contract/LinkApi.ts"
import type { Ring } from "../../library/membership/Keyring.ts"
import * as Channel from "../../os/Channel.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as AgentAdmin from "../../platform/admin/AgentAdmin.ts"
import { maxBodyBytes } from "../../platform/admin/GossipRoutes.ts"
import type { AdminHandler } from "../../platform/api/AdminHandler.ts"
import type { NodeConfig } from "../../platform/config/NodeConfig.ts"
import { AdminRelay } from "../../runtime/gateway/admin/AdminRelay.ts"
import type { Exchange } from "../../runtime/gateway/http/Exchange.ts"
import * as HttpServer from "../../runtime/gateway/http/HttpServer.ts"
import * as Listeners from "../../runtime/gateway/http/Listeners.ts"
import * as ResponseStreams from "../gateway/ResponseStreams.ts"
import * as NodeSecurity from "../NodeSecurity.ts"

export interface Options extends AgentAdmin.Options, Pick<NodeConfig, "http" | "adminAuth"> {
  readonly dataDir?: string | undefined
}

const maxConnections = 512
const ignore = (): void => {}

/** Connects `AdminRelay` to the admin handler on the same thread. */
const connect = Effect.fnUntraced(function*({ handle }: AdminHandler["Service"]) {
  const runFork = yield* FiberSet.makeRuntime()
  const [link, control] = Channel.pair<ControlApi, GatewayApi>(queueMicrotask)
  control.handle({
    admin: (request, reply) =>
      runFork(Effect.flatMap(handle(request), (response) => ResponseStreams.send(reply, response, Effect.never)))
  })
  yield* Effect.addFinalizer(() => Effect.sync(() => link.close()))
  return link
})

const route = (relay: AdminRelay, exchange: Exchange): void => {
  const [path = ""] = exchange.url.split("?", 1)
  if (path.startsWith("/system/")) return relay.accept(exchange, path, exchange.url.slice(path.length + 1))
  if (path === "/healthz") return exchange.answer(200, "application/json", `{"status":"ok"}`)
  if (path === "/readyz") return exchange.answer(200, "application/json", `{"status":"ready"}`)
  if (path !== "/metrics") {
    return exchange.error("not-found", {
      message: "this node is an agent, so it does not serve functions or the dashboard"
    })
  }
  relay.measure(exchange, (text) => exchange.answer(200, "text/plain; version=0.0.4; charset=utf-8", text))
}

/** Holds the admin token of an agent that has no data directory. */
const temporaryDirectory = Effect.acquireRelease(
  Effect.tryPromise({
    try: () => Fs.mkdtemp(Path.join(tmpdir(), "shoal-agent-")),
    catch: (cause) =>
      new NodeSecurity.TokenFileError({ file: tmpdir(), detail: SystemError.explainFile(cause, tmpdir()) })
  }),
  (path) => Effect.promise(() => Fs.rm(path, { recursive: true, force: true }))
)

const tokensOf = (ring: Ring): ReadonlyArray<string> =>
  Array.from(new Set([ring.primary(), ...ring.keys()]), ({ token }) => Redacted.value(token))

/** Listens until the scope closes, and returns the bound address. */
export const start = Effect.fnUntraced(function*(options: Options) {
  const { adminAuth, dataDir, http, keyring, membership } = options
  const directory = dataDir ?? (adminAuth === "off" ? "" : yield* temporaryDirectory)
  const metrics = { reject: ignore }
  const relay = new AdminRelay({
    link: yield* connect(yield* AgentAdmin.make(options)),
    localToken: yield* NodeSecurity.localToken(options, directory),
    keyTokens: keyring && (() => tokensOf(keyring.ring)),
    bound: new Set([http.host]),
    adminMs: 30_000,
    maxBodyBytes,
    metrics
  })
  const server = HttpServer.createServer({
    bootId: (yield* membership.self).bootId,
    metrics,
    state: { draining: false },
    keepAliveMs: undefined,
    accept: (exchange) => route(relay, exchange)
  })
  server.maxConnections = maxConnections
  server.setTimeout(HttpServer.keepAliveMs)
  const close = Effect.callback<void>((resume) => void server.close(() => resume(Effect.void))).pipe(
    Effect.timeoutOption("200 millis"),
    Effect.ensuring(Effect.sync(() => server.closeAllConnections()))
  )
  return yield* Effect.acquireRelease(
    Effect.tryPromise({
      try: () => Listeners.listen(server, "http", http),
      catch: (cause) => ({ _tag: "ListenError", message: SystemError.messageOf(cause) })
    }),
    () => close
  )
})
