/** Extends the votes that a holder already has. This is all that a calm cluster's leases do, so it takes one datagram
 * each way, and no fiber, timer or acknowledgment. A voter that does not confirm gets a full request next time. */
import * as Arr from "effect/Array"
import type { MemberId, Run } from "../../swim/Member.ts"
import type { Listener } from "../Messages.ts"
import type { Renewal } from "./Voter.ts"

/** Unacknowledged messages between members. */
export interface Datagrams {
  readonly sendOnce: (to: Run, kind: string, payload: Uint8Array) => void
  readonly listen: (kind: string, listener: Listener) => void
}

interface Handlers {
  /** Returns whether this member has extended its vote. */
  readonly renew: (renewal: Renewal) => boolean
  readonly onRenewed: (by: Run, renewal: Renewal) => void
}

const kinds = { request: "shoal/lease/renew", response: "shoal/lease/renewed" }
/** Each renewal is three doubles. */
const renewalBytes = 24
/** Fits in the smallest datagram. */
const batchSize = 8

const encode = (renewals: ReadonlyArray<Renewal>): Uint8Array => {
  const view = new DataView(new ArrayBuffer(renewals.length * renewalBytes))
  renewals.forEach(({ at, candidate, election }, index) => {
    view.setFloat64(index * renewalBytes, election)
    view.setFloat64(index * renewalBytes + 8, candidate)
    view.setFloat64(index * renewalBytes + 16, at)
  })
  return new Uint8Array(view.buffer)
}

const decode = (payload: Uint8Array): ReadonlyArray<Renewal> => {
  const view = new DataView(payload.buffer, payload.byteOffset, payload.length)
  const renewals: Array<Renewal> = []
  for (let start = 0; start + renewalBytes <= payload.length; start += renewalBytes) {
    const at = view.getFloat64(start + 16)
    if (Number.isFinite(at)) {
      renewals.push({ election: view.getFloat64(start), candidate: view.getFloat64(start + 8), at })
    }
  }
  return renewals
}

export class Renewals {
  readonly #self: Run
  readonly #datagrams: Datagrams
  readonly #handlers: Handlers
  readonly #outgoing = new Map<MemberId, { readonly to: Run; readonly renewals: Array<Renewal> }>()

  constructor(self: Run, datagrams: Datagrams, handlers: Handlers) {
    this.#self = self
    this.#datagrams = datagrams
    this.#handlers = handlers

    datagrams.listen(kinds.request, (from, payload) => {
      const renewed = decode(payload).filter(handlers.renew)
      if (renewed.length > 0) datagrams.sendOnce(from, kinds.response, encode(renewed))
    })
    datagrams.listen(kinds.response, (from, payload) => {
      for (const renewal of decode(payload)) handlers.onRenewed(from, renewal)
    })
  }

  /** This member's own vote is renewed at once. The others wait for `flush`. */
  post(to: Run, renewal: Renewal): void {
    if (to.id !== this.#self.id) this.#outgoing.getOrInsert(to.id, { to, renewals: [] }).renewals.push(renewal)
    else if (this.#handlers.renew(renewal)) this.#handlers.onRenewed(to, renewal)
  }

  flush(): void {
    for (const { renewals, to } of this.#outgoing.values()) {
      for (const batch of Arr.chunksOf(renewals, batchSize)) this.#datagrams.sendOnce(to, kinds.request, encode(batch))
    }
    this.#outgoing.clear()
  }
}
