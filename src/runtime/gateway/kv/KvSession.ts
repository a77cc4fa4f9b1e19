/** One instance's access to the store: its namespaces, and its function's share of the node.
 *
 * Invariants: M5 (an operation holds its share from before its value is read until its response has been written). */
import type * as Net from "node:net"
import type * as Clock from "../../../os/Clock.ts"
import { KvError } from "../../../platform/functions/kv/KvError.ts"
import * as Operations from "../../../platform/functions/kv/Operations.ts"
import type { ControlLink } from "../../../platform/functions/LinkApi.ts"
import * as KvLink from "../../../platform/functions/protocol/KvLink.ts"
import { Quota, type Release } from "./Quota.ts"

/** Each function may have this many reads in flight, and as many writes. */
export const maxOperations = 256
/** One function may use half of the node's budget for large values. */
export const nodeLargeBytes = 2 * KvLink.maxValueBytes
/** How long a client may take to send a value, or to read a response. */
export const transferMs = 30_000
/** The limit on a function's connections, and on its HTTP requests. */
export const maxConnections = 1024

const unanswered = KvLink.failure("unavailable", "the node is shutting down or overloaded")

/** The share that all of a function's instances on this node have in common. */
export class Share {
  readonly name: string
  readonly reads = new Quota(maxOperations)
  readonly writes = new Quota(maxOperations)
  readonly largeBytes = new Quota(KvLink.maxValueBytes)
  /** The session that last used each connection. */
  readonly sockets = new Map<Net.Socket, KvSession>()
  requests = 0
  sessions = 0

  constructor(name: string) {
    this.name = name
  }
}

export interface Options {
  readonly link: ControlLink
  readonly clock: Clock.Clock
  readonly share: Share
  /** The node's budget. */
  readonly largeBytes: Quota
  /** By binding. */
  readonly namespaces: ReadonlyMap<unknown, string>
}

export class KvSession {
  readonly share: Share
  readonly #options: Options

  constructor(options: Options) {
    this.#options = options
    this.share = options.share
  }

  /** Validates an operation, and replaces its binding with the namespace. Throws `KvError`. */
  authorize(fields: Operations.Fields, size: number): Operations.Head {
    const { namespaces } = this.#options
    const namespace = namespaces.get(fields["namespace"])
    if (namespace !== undefined) return Operations.parse(fields, namespace, size)
    const known = [...namespaces.keys()].join(", ")
    throw new KvError("unbound", `the function has no such binding, only ${known}: add it to "kv" in function.json`)
  }

  /** Calls `onAdmitted`, possibly at once, when the operation may use memory and the store. */
  admit(head: Operations.Head, size: number, onAdmitted: () => void): Release {
    const { largeBytes, reads, writes } = this.share
    const bytes = Operations.bytesOf(head, size)
    if (bytes <= Operations.smallBytes) {
      return (Operations.isRead(head) ? reads : writes).take(Operations.unitsOf(head), onAdmitted)
    }
    let releaseNode: Release | undefined
    const releaseOwn = largeBytes.take(bytes, () => {
      releaseNode = this.#options.largeBytes.take(bytes, () => queueMicrotask(onAdmitted))
    })
    return () => {
      releaseNode?.()
      releaseOwn()
    }
  }

  /** `value` must fill its `ArrayBuffer`, because the link takes all of that. Returns a function that tells the
   * store that the caller has gone. `done` runs even then. */
  run(head: Operations.Head, value: Uint8Array, done: (result: Operations.Result) => void): () => void {
    const isBatched = Operations.bytesOf(head, value.length) <= Operations.smallBytes
    const operation = head._tag === "Put" ? Object.assign(head, { value }) : head
    const transfer = !isBatched && value.length > 0 && value.buffer instanceof ArrayBuffer ? [value.buffer] : undefined
    return this.#options.link.request("kv", operation, { isBatched, transfer }, (result) => done(result ?? unanswered))
      .stop
  }

  limitTransfer(onTimeout: () => void): Clock.Cancel {
    return this.#options.clock.setTimer(transferMs, onTimeout, { ref: false })
  }
}
