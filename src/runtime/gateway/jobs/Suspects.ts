/** Keeps a job that crashes its instance from taking other jobs with it into the dead letters.
 *
 * A crash fails every job in the instance, and Shoal cannot tell which one caused it. All of them become suspects. A
 * suspect's last attempt never overlaps with the attempts of the function's other suspects on this node. */
import type * as JobLink from "../../../contract/protocol/JobLink.ts"
import type * as CallError from "../dispatch/CallError.ts"

const maxSuspects = 10_000
const crashes: ReadonlySet<CallError.Reason> = new Set(["crashed", "out-of-memory", "over-cpu", "host-crash"])

export class Suspects {
  readonly #ids = new Set<string>()
  /** The suspects that are running, by function. Each maps to whether it is on its last attempt. */
  readonly #running = new Map<string, Map<string, boolean>>()

  /** Returns false if the attempt has to wait. */
  begin({ function: name, id }: JobLink.Job, isLast: boolean): boolean {
    if (!this.#ids.has(id)) return true
    const running = this.#running.get(name) ?? new Map<string, boolean>()
    if (running.values().some((isOtherLast) => isLast || isOtherLast)) return false
    this.#running.set(name, running.set(id, isLast))
    return true
  }

  end({ function: name, id }: JobLink.Job, outcome: JobLink.Outcome, reason: CallError.Reason | undefined): void {
    const running = this.#running.get(name)
    if (running?.delete(id) === true && running.size === 0) this.#running.delete(name)
    if (outcome._tag === "Done" || outcome._tag === "Dead") this.#ids.delete(id)
    else if (reason !== undefined && crashes.has(reason)) this.#ids.add(id)
    if (this.#ids.size > maxSuspects) this.#ids.delete(this.#ids.values().next().value ?? id)
  }
}
