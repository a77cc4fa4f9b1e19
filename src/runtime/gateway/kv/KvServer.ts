/** The loopback listener through which a node's instances reach the key-value store. Sandboxes share the network, so
 * every request needs an instance's token. Tokens, keys and values must never be logged.
 *
 * Invariants: M5 (connections are bounded, and a token is forgotten after its instance). */
import { hash, randomBytes } from "node:crypto"
import type * as Http from "node:http"
import type * as Net from "node:net"
import { fileURLToPath } from "node:url"
import type { ControlLink } from "../../../contract/LinkApi.ts"
import type * as KvLink from "../../../contract/protocol/KvLink.ts"
import * as KvNames from "../../../contract/protocol/KvNames.ts"
import type * as WorkflowTicket from "../../../contract/protocol/WorkflowTicket.ts"
import { LogThrottle } from "../../../library/actor/LogThrottle.ts"
import type * as Clock from "../../../os/Clock.ts"
import { NodeHttp } from "../../../os/net/NodeHttp.ts"
import * as PackageFile from "../../../os/PackageFile.ts"
import * as SystemError from "../../../os/SystemError.ts"
import * as Operations from "../../../sdk/kv/Operations.ts"
import * as Wire from "../../../sdk/kv/Wire.ts"
import { listen } from "../http/Listeners.ts"
import type { Log } from "../Log.ts"
import type { Pass } from "../secrets/SecretInjector.ts"
import * as CopyPort from "./CopyPort.ts"
import { InlineRuns, type Settings } from "./InlineRuns.ts"
import * as KvHttp from "./KvHttp.ts"
import { KvRouter } from "./KvRouter.ts"
import {
  type Access,
  KvSession,
  maxConnections,
  nodeLargeBytes,
  type Options as SessionOptions,
  Share,
  transferMs,
  unauthorized
} from "./KvSession.ts"
import { KvSocket } from "./KvSocket.ts"
import { httpUnits, KvWatches, maxNodeWatches } from "./KvWatches.ts"
import { Quota } from "./Quota.ts"

export interface Version extends Settings {
  readonly version: string
}

export interface Options extends Pick<SessionOptions, "query"> {
  readonly link: ControlLink
  readonly clock: Clock.Clock
  readonly log: Log
  readonly stamp: WorkflowTicket.Stamp
  /** Whether a version gets all of its function's new jobs, and every node could rescue its inline runs. */
  readonly mayRunInline: (version: Version) => boolean
  readonly listen?: typeof listen | undefined
}

const host = "127.0.0.1"
const maxNodeConnections = 8 * maxConnections + maxNodeWatches / httpUnits

const clientMain = () => new URL("../../executor/KvClientMain.ts", import.meta.url)

const overloaded: Operations.Failure = {
  _tag: "Failure",
  reason: "overloaded",
  message: `the function has reached its limit of ${maxConnections} key-value connections or requests`
}

/** A lookup by digest takes no time that depends on the token. */
const digestOf = (token: string): string => hash("sha256", token)

/** Ignores other upgrades, such as the `h2c` that Java's client offers. */
const isHandshake = ({ headers, method }: Http.IncomingMessage): boolean =>
  method === "GET" && headers.upgrade === Wire.protocol

export class KvServer {
  readonly inlineRuns: InlineRuns
  readonly #options: Options
  readonly #server: Http.Server
  readonly #router: KvRouter
  readonly #upgraded = new Set<Net.Socket>()
  readonly #sessions = new Map<string, KvSession>()
  readonly #shares = new Map<string, Share>()
  readonly #largeBytes = new Quota(nodeLargeBytes)
  readonly #usage = { watches: 0 }
  readonly #clientPath = fileURLToPath(PackageFile.find("runtime/executor/KvClientMain", clientMain))
  readonly #throttle = new LogThrottle()
  #url = ""

  constructor(options: Options) {
    this.#options = options
    this.inlineRuns = new InlineRuns({ ...options, onLost: (lost) => options.link.notify("lostRuns", lost) })
    this.#router = new KvRouter({ ...options, readCopy: CopyPort.make(options.link), defer: queueMicrotask })
    const timeouts = { headersTimeout: transferMs, requestTimeout: 0, keepAliveTimeout: 120_000 }
    this.#server = NodeHttp.createServer<typeof Http.IncomingMessage>({
      ...timeouts,
      noDelay: true,
      shouldUpgradeCallback: isHandshake
    }, this.#onRequest)
      .on("checkContinue", this.#onRequest)
      .on("upgrade", (request, _, rest) => this.#onUpgrade(request, rest))
    this.#server.maxConnections = maxNodeConnections
  }

  async open(): Promise<this> {
    const { port } = await (this.#options.listen ?? listen)(this.#server, "http", { host, port: 0 })
    this.#url = `http://${host}:${port}`
    return this
  }

  issue(version: Version): Pass {
    const hasTransactions = KvNames.hasTransactions(version)
    const access = { namespaces: KvNames.byBinding(version), hasTransactions, isOwner: false }
    return this.#issue(version.name, access, version)
  }

  issueOwner(namespace: string): Pass {
    return this.#issue(namespace, { namespaces: new Map([["DB", namespace]]), hasTransactions: true, isOwner: true })
  }

  get(namespace: string, key: string): Promise<KvLink.Result | KvLink.Oversized> {
    return new Promise((done) =>
      this.#router.run({ _tag: "Get", namespace, key, maxBytes: Operations.smallBytes }, done)
    )
  }

  #issue(name: string, access: Access & { readonly namespaces: ReadonlyMap<string, string> }, version?: Version): Pass {
    const token = randomBytes(24).toString("hex")
    const share = this.#shares.get(name) ?? new Share(name)
    const { clock, link, mayRunInline, query } = this.#options
    const watches = new KvWatches({ link, share, node: this.#usage })
    const runner = version && this.inlineRuns.open(version, () => !watches.isDraining && mayRunInline(version))
    const session = new KvSession({
      ...access,
      clock,
      query,
      router: this.#router,
      share,
      watches,
      runner,
      largeBytes: this.#largeBytes
    })
    share.sessions++
    this.#shares.set(name, share)
    this.#sessions.set(digestOf(token), session)
    const revoke = (): void => {
      session.isRevoked = true
      this.#sessions.delete(digestOf(token))
      for (const [socket, user] of share.sockets) if (user === session) socket.destroy()
      if (--share.sessions === 0) this.#shares.delete(name)
    }
    const env = {
      [KvNames.urlVariable]: this.#url,
      [KvNames.tokenVariable]: token,
      [KvNames.clientVariable]: this.#clientPath,
      ...KvNames.toVariables(access.namespaces)
    }
    return { token, env, revoke, watches, onUnloaded: () => runner?.close() }
  }

  hasWorkflowsOf(token: string, name: string): boolean {
    const session = this.#sessions.get(digestOf(token))
    return session !== undefined && (session.share.name === name || session.binds(KvNames.workflowPrefix + name))
  }

  close(): void {
    this.#server.close().closeAllConnections()
    for (const socket of this.#upgraded) socket.destroy()
  }

  #authenticate({ headers, socket }: Http.IncomingMessage): KvSession | Operations.Failure {
    const session = this.#sessions.get(digestOf(/^Bearer (\w+)$/i.exec(headers.authorization ?? "")?.[1] ?? ""))
    if (session === undefined) return unauthorized
    const { requests, sockets, waitingRequests } = session.share
    const isNew = !sockets.has(socket)
    const limit = maxConnections + waitingRequests
    if (requests >= limit || (isNew && sockets.size >= limit)) return overloaded
    // Each pipelined request adds a listener.
    if (isNew) socket.setMaxListeners(0).once("close", () => sockets.delete(socket))
    sockets.set(socket, session)
    return session
  }

  readonly #onRequest = (request: Http.IncomingMessage, response: Http.ServerResponse): void => {
    const { clock } = this.#options
    const session = this.#authenticate(request)
    if (!(session instanceof KvSession)) {
      return KvHttp.respond(response.setHeader("connection", "close"), session, clock)
    }
    KvHttp.serve(response, session, clock)
      .catch((error: unknown) => this.#drop(request.socket, session, SystemError.messageOf(error)))
  }

  #onUpgrade(request: Http.IncomingMessage, rest: Buffer): void {
    const { socket } = request
    socket.on("error", () => {}) // An instance may exit at any time, and a client that is alive reports the failure.
    const session = this.#authenticate(request)
    if (session instanceof KvSession) {
      this.#upgraded.add(socket.once("close", () => this.#upgraded.delete(socket)))
      return new KvSocket(socket, {
        session,
        find: (token) => this.#sessions.get(digestOf(token)),
        drop: (reason) => this.#drop(socket, session, reason)
      }).start(rest)
    }
    const { message, reason } = session
    socket.once("close", this.#options.clock.setTimer(transferMs, () => socket.destroy(), { ref: false }))
    socket.resume().end(`HTTP/1.1 ${KvHttp.statuses[reason]} Refused\r\nConnection: close\r\n\r\n${message}\n`)
  }

  #drop(socket: Net.Socket, { share: { name } }: KvSession, reason: string): void {
    socket.destroy()
    if (!this.#throttle.due(name, this.#options.clock.now())) return
    this.#options.log({ level: "warn", message: "closed a key-value connection", fields: { function: name, reason } })
  }
}
