/** One instance's access to the store: its namespaces, and its function's share of the node.
 *
 * Invariants: M5 (an operation holds its share from before its value is read until its response has been written). */
import type * as Net from "node:net"
import * as KvLink from "../../../contract/protocol/KvLink.ts"
import type * as Clock from "../../../os/Clock.ts"
import * as Commits from "../../../sdk/kv/Commits.ts"
import { KvError } from "../../../sdk/kv/KvError.ts"
import * as Operations from "../../../sdk/kv/Operations.ts"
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

export interface Options {
  readonly router: KvRouter
  readonly clock: Clock.Clock
  readonly share: Share
  /** The node's budget. */
  readonly largeBytes: Quota
  /** By binding. */
  readonly namespaces: ReadonlyMap<unknown, string>
  readonly hasTransactions: boolean
  readonly watches: KvWatches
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

  binds(namespace: string): boolean {
    return this.#options.namespaces.values().some((each) => each === namespace)
  }

  #namespaceOf(fields: Operations.Fields): string {
    const { namespaces } = this.#options
    const namespace = namespaces.get(fields["namespace"])
    if (namespace === undefined) throw Operations.unbound(namespaces.keys())
    return namespace
  }

  /** Calls `onAdmitted`, possibly at once, when the operation may use memory and the store. */
  admit(head: Operations.Head, size: number, onAdmitted: () => void): Release {
    const { largeBytes, reads, writes } = this.share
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
    const operation = Commits.assemble(head, value, Date.now)
    if (operation._tag !== "Failure") return this.#options.router.run(operation, done)
    done(operation)
    return undefined
  }

  limitTransfer(onTimeout: () => void): Clock.Cancel {
    return this.#options.clock.setTimer(transferMs, onTimeout, { ref: false })
  }
}
