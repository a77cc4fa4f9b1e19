/** One instance's access to the store: its namespaces, and its function's share of the node.
 *
 * Invariants: M5 (an operation holds its share from before its value is read until its response has been written). */
import type * as Net from "node:net"
import * as KvLink from "../../../contract/protocol/KvLink.ts"
import * as KvNames from "../../../contract/protocol/KvNames.ts"
import * as SqlLink from "../../../contract/protocol/SqlLink.ts"
import type * as Clock from "../../../os/Clock.ts"
import * as Commits from "../../../sdk/kv/Commits.ts"
import { KvError } from "../../../sdk/kv/KvError.ts"
import * as Operations from "../../../sdk/kv/Operations.ts"
import type { Runner } from "./InlineRuns.ts"
import type { KvRouter } from "./KvRouter.ts"
import type { KvWatches } from "./KvWatches.ts"
import { Quota, type Release } from "./Quota.ts"

/** Each function may have this many reads in flight, and as many writes. */
export const maxOperations = 256
/** One function may use half of the node's budget for large values. */
export const nodeLargeBytes = 2 * KvLink.maxValueBytes
/** How long a client may take to send a value, or to read a response. */
export const transferMs = 30_000
/** The limit on a function's connections, and on its HTTP requests. */
export const maxConnections = 1024

export const unauthorized: Operations.Failure = {
  _tag: "Failure",
  reason: "unauthorized",
  message: `send the header "Authorization: Bearer $SHOAL_KV_TOKEN" from a running instance`
}

/** The share that all of a function's instances on this node have in common. */
export class Share {
  readonly name: string
  readonly reads = new Quota(maxOperations)
  readonly writes = new Quota(maxOperations)
  readonly largeBytes = new Quota(KvLink.maxValueBytes)
  /** Apart from the others, because a query waits for its database's own operations. */
  readonly queryBytes = new Quota(maxOperations * Operations.smallBytes)
  /** The session that last used each connection. A shared connection outlives the session that opened it, and has none. */
  readonly sockets = new Map<Net.Socket, KvSession | undefined>()
  /** The operations from shared connections that have been read, but not admitted. */
  parked = 0
  requests = 0
  /** The HTTP requests that wait for a change. They do not count toward `maxConnections`. */
  waitingRequests = 0
  watches = 0
  sessions = 0

  constructor(name: string) {
    this.name = name
  }
}

export interface Access {
  /** By binding. */
  readonly namespaces: ReadonlyMap<unknown, string>
  readonly hasTransactions: boolean
  /** Set for the process of a database. No other session may use a database's keys. */
  readonly isOwner: boolean
}

export type Head = Operations.Head | SqlLink.Query
export type Result = Operations.Result | SqlLink.Failure

export interface Options extends Access {
  readonly query: (request: SqlLink.Request) => Promise<SqlLink.Done | SqlLink.Failure>
  readonly router: KvRouter
  readonly clock: Clock.Clock
  readonly share: Share
  /** The node's budget. */
  readonly largeBytes: Quota
  readonly watches: KvWatches
  /** Undefined for the process of a database. */
  readonly runner?: Runner | undefined
}

export class KvSession {
  readonly share: Share
  readonly watches: KvWatches
  isRevoked = false
  readonly #options: Options

  constructor(options: Options) {
    this.#options = options
    this.share = options.share
    this.watches = options.watches
  }

  /** Validates an operation, and replaces its binding with the namespace. Throws `KvError`. */
  authorize(fields: Operations.Fields, size: number): Operations.Head {
    const isUnrequested = fields["_tag"] === "Commit" && !this.#options.hasTransactions
    if (isUnrequested) throw new KvError("invalid", Commits.unrequested.message)
    return Operations.parse(fields, this.#namespaceOf(fields), size)
  }

  /** Like `authorize`, for a request that waits for a change. */
  authorizeAwait(fields: Operations.Fields): KvLink.Await {
    return Operations.parseAwait(fields, this.#namespaceOf(fields))
  }

  /** Like `authorize`, for a request to a database. */
  authorizeQuery(fields: Operations.Fields, size: number): SqlLink.Query {
    const namespace = this.#options.namespaces.get(fields["namespace"]) ?? ""
    if (!KvNames.isDatabase(namespace)) {
      throw new KvError("unbound", `the function has no such database: add it to "sql"`)
    }
    Operations.checkSize("the request", size, SqlLink.maxRequestBytes)
    return { _tag: "Query", namespace }
  }

  binds(namespace: string): boolean {
    return this.#options.namespaces.values().some((each) => each === namespace)
  }

  #namespaceOf(fields: Operations.Fields): string {
    const { isOwner, namespaces } = this.#options
    const namespace = namespaces.get(fields["namespace"])
    if (namespace === undefined) throw Operations.unbound(namespaces.keys())
    if (KvNames.isDatabase(namespace) && !isOwner) throw new KvError("unbound", "the binding is a SQL database")
    return namespace
  }

  /** Calls `onAdmitted`, possibly at once, when the operation may use memory and the store. */
  admit(head: Head, size: number, onAdmitted: () => void): Release {
    const { largeBytes, queryBytes, reads, writes } = this.share
    if (head._tag === "Query") return queryBytes.take(Math.max(size, Operations.smallBytes), onAdmitted)

    const bytes = Operations.bytesOf(head, size)
    if (bytes <= Operations.smallBytes) {
      return (Operations.isRead(head) ? reads : writes).take(Operations.unitsOf(head), onAdmitted)
    }

    // A large value needs room in its function's share, and then in the node's budget.
    let releaseNode: Release | undefined
    const releaseOwn = largeBytes.take(bytes, () => {
      releaseNode = this.#options.largeBytes.take(bytes, () => queueMicrotask(onAdmitted))
    })
    return () => {
      releaseNode?.()
      releaseOwn()
    }
  }

  /** See `KvRouter.run`. */
  run(head: Operations.Head, value: Uint8Array, done: (result: Operations.Result) => void): (() => void) | undefined {
    const { router, runner } = this.#options
    const assembled = Commits.assemble(head, value, Date.now)
    const operation = assembled._tag === "Commit" ? runner?.admit(assembled) ?? assembled : assembled
    if (operation._tag === "Failure") return void done(operation)
    if (operation._tag !== "Commit") return router.run(operation, done)

    return router.run(operation, (result) => {
      runner?.settle(operation, result)
      done(result)
    })
  }

  query({ namespace }: SqlLink.Query, body: Uint8Array, done: (result: Result) => void): void {
    void this.#options.query({ namespace, kind: "query", body }).then((reply) =>
      done(reply._tag === "Done" ? { _tag: "Found", value: reply.value, version: "" } : reply)
    )
  }

  limitTransfer(onTimeout: () => void): Clock.Cancel {
    return this.#options.clock.setTimer(transferMs, onTimeout, { ref: false })
  }
}
