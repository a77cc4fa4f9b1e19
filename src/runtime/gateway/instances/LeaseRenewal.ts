/** Renews the start leases of the versions that are starting on this node.
 *
 * Each renewal is a message for the cluster manager, so a burst of starts renews only those that the executor serves
 * first. Another node may then start one of the others too, which is harmless.
 *
 * Invariants: M5 (at most `maxRenewals` per interval). */
import type { ControlLink } from "../../../contract/LinkApi.ts"
import * as Clock from "../../../os/Clock.ts"
import type { RoomRequest } from "./InstanceStart.ts"

const renewMs = 100
const maxRenewals = 8

type Start = Pick<RoomRequest, "manifest" | "waiting">

export class LeaseRenewal {
  readonly #clock: Clock.Clock
  readonly #link: Pick<ControlLink, "notify">
  readonly #starts = new Set<Start>()
  #cancel: Clock.Cancel | undefined

  constructor(clock: Clock.Clock, link: Pick<ControlLink, "notify">) {
    this.#clock = clock
    this.#link = link
  }

  /** Renews a start's lease until the result is called. */
  add(start: Start): () => void {
    if (this.#starts.size === 0) this.#cancel = Clock.repeat(this.#clock, renewMs, () => this.#renew())
    this.#starts.add(start)
    return () => {
      this.#starts.delete(start)
      if (this.#starts.size === 0) this.#cancel?.()
    }
  }

  #renew(): void {
    const versions = [...this.#starts].sort((a, b) => b.waiting() - a.waiting()).map(({ manifest }) => manifest.version)
    for (const version of new Set(versions).values().take(maxRenewals)) this.#link.notify("leaseRenew", version)
  }
}
