/** Sends the requests of this node's instances and operators to each database's owner, and serves those that this node
 * owns. It loads with the first request. */
import { randomBytes } from "node:crypto"
import * as SqlLink from "../../../contract/protocol/SqlLink.ts"
import { LogThrottle } from "../../../library/actor/LogThrottle.ts"
import * as Bounded from "../../../os/Bounded.ts"
import * as Format from "../../../sdk/sql/Format.ts"
import type { PeerPool } from "../forward/PeerPool.ts"
import type { KvAccess } from "../kv/KvAccess.ts"
import type { Log } from "../Log.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import { Caller } from "./Caller.ts"
import * as Owners from "./Owners.ts"
import * as Processes from "./Processes.ts"
import * as SqlHop from "./SqlHop.ts"

export interface Options
  extends Pick<Processes.Options, "clock" | "executor">, Pick<Owners.Options, "hasLeft" | "self">
{
  readonly peers: PeerPool
  readonly log: Log
  readonly metrics: GatewayMetrics
  readonly kv: Pick<KvAccess, "get" | "issueOwner">
}

const maxTroubles = 64
/** A failure is reported for this long. An outage also ends with the next success. */
const troubleMs = 15 * 60_000
const outages: ReadonlySet<SqlLink.Reason | undefined> = new Set(["damaged", "overloaded", "unavailable"])

export class SqlRouter {
  readonly #options: Options
  readonly #owners: Owners.Owners
  readonly #processes: Processes.Processes
  readonly #caller: Caller
  readonly #sender: SqlHop.Sender
  readonly #troubles = new Map<string, SqlLink.Trouble & { readonly at: number }>()

  constructor(options: Options) {
    const { clock, log } = options
    const throttle = new LogThrottle()
    const warn = (database: string, cause: string): void => {
      const fields = { database, cause: cause.slice(0, 500) }
      if (throttle.due(`${database} ${cause.slice(0, 20)}`, clock.now())) {
        log({ level: "warn", message: "a database had a problem", fields })
      }
    }
    this.#options = options
    this.#sender = new SqlHop.Sender(options.peers)
    this.#owners = new Owners.Owners({ ...options, now: clock.now })
    this.#processes = new Processes.Processes({
      ...options,
      warn,
      issue: (namespace) => options.kv.issueOwner(namespace)
    })
    this.#caller = new Caller({
      clock,
      prefix: randomBytes(9).toString("base64url"),
      send: this.#send,
      readSeq: this.#readSeq
    })
  }

  get processes(): number {
    return this.#processes.size
  }

  get troubles(): ReadonlyArray<SqlLink.Trouble> {
    const since = this.#options.clock.now() - troubleMs
    return [...this.#troubles.values()].filter(({ at }) => at > since).map(({ at: _, ...trouble }) => trouble)
  }

  /** Never rejects. */
  async run(request: SqlLink.Request, signal?: AbortSignal): Promise<SqlLink.Done | SqlLink.Failure> {
    const { clock, metrics } = this.#options
    const { namespace } = request
    const reply = await this.#caller.run(request, signal)
    if (signal?.aborted === true) return reply

    metrics.countSql(reply._tag === "Done" ? "done" : reply.reason)
    if (reply._tag === "Failure") {
      const { message, reason } = reply
      Bounded.set(this.#troubles, namespace, { namespace, reason, message, at: clock.now() }, maxTroubles)
    } else if (outages.has(this.#troubles.get(namespace)?.reason)) this.#troubles.delete(namespace)
    return reply
  }

  /** Runs a forwarded attempt locally, even if this node would have chosen another owner. */
  readonly serve: SqlHop.Handle = (request, attempt) => this.#processes.send(request, attempt)

  onMembers(): void {
    this.#owners.reset()
  }

  onSilent(node: string): void {
    this.#sender.abandon(node)
  }

  close(): Promise<void> {
    return this.#processes.close()
  }

  readonly #readSeq = async (namespace: string): Promise<number | SqlLink.Failure> => {
    const result = await this.#options.kv.get(namespace, Format.keys.head)
    if (result._tag === "Failure") return SqlLink.failure("overloaded", result.message)
    const head: Format.Head = result._tag === "Found" ? JSON.parse(Buffer.from(result.value).toString()) : Format.empty
    return head.seq
  }

  readonly #send = async (request: SqlLink.Request, attempt: SqlLink.Attempt): Promise<SqlLink.Reply> => {
    const owner = this.#owners.pick(request.namespace)
    const reply =
      await (owner === undefined ? this.serve(request, attempt) : this.#sender.send(owner, request, attempt))
    if (reply._tag === "Failure" && reply.isOwnersFault === true) this.#owners.avoid(request.namespace, owner)
    return reply
  }
}
