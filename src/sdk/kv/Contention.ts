/** Sends the commits of a transaction, or of those that have lost together, and claims their keys if they keep losing.
 *
 * Invariants: M5 (the wait for another transaction's claim is bounded). */
import * as KvLink from "../../contract/protocol/KvLink.ts"
import * as Commits from "./Commits.ts"
import * as Operations from "./Operations.ts"

export interface Store {
  readonly send: (fields: Operations.Fields, value?: Uint8Array) => Promise<Operations.Result>
  /** In Unix milliseconds. */
  readonly now: () => number
}

/** The version that a commit has written, or the key whose check has failed. */
export type Verdict =
  | { readonly _tag: "Committed"; readonly version: string }
  | { readonly _tag: "Conflict"; readonly key: string }

interface Circumstances {
  /** How long the attempt has taken so far. */
  readonly readMs: number
  readonly isInLine: boolean
}

/** After this many conflicts, a commit asks the store to hold its keys. A claim costs a synced write. */
const claimAfter = 2
const claimSlackMs = 50
const claimPollMs = 10
const maxClaimPolls = 1500

const findContended = ({ checks, writes }: Pick<KvLink.Commit, "checks" | "writes">): string | undefined => {
  const written = new Set(writes.map(({ key }) => key))
  return checks.find(({ key }) => written.has(key))?.key
}

export class Contention {
  readonly #store: Store
  readonly #startedAt: number
  #claimId: string | undefined
  #conflicts = 0
  #commitMs = 0

  constructor(store: Store) {
    this.#store = store
    this.#startedAt = store.now()
  }

  /** Whether it has met a claim or made one. Another instance is then likely to write next. */
  get hasClaimed(): boolean {
    return this.#claimId !== undefined
  }

  #claim(readMs: number): KvLink.Claim | undefined {
    const id = this.#claimId
    // The next attempt takes about as long as the last. A holder reads its own copy, however far away the primary is.
    const ms = Math.min(KvLink.maxClaimMs, claimSlackMs + 2 * Math.max(0, readMs + this.#commitMs))
    return id === undefined ? undefined : { id, ms, ageMs: Math.max(0, this.#store.now() - this.#startedAt) }
  }

  /** Waits while another transaction has claimed a key, and then asks for a claim too, or those that have one would
   * always go first. */
  async commit(
    content: Pick<KvLink.Commit, "checks" | "writes">,
    { isInLine, readMs }: Circumstances
  ): Promise<Verdict> {
    const { now, send } = this.#store
    if (content.checks.length + content.writes.length === 0) return { _tag: "Committed", version: "" }

    for (let polls = 0;; polls++) {
      if (polls > 0 || this.#conflicts >= claimAfter) this.#claimId ??= crypto.randomUUID()
      const sentAt = now()
      const result = await send({ _tag: "Commit" }, Commits.encode({ ...content, claim: this.#claim(readMs) }))
      this.#commitMs = now() - sentAt

      if (result._tag === "Written") return { _tag: "Committed", version: result.version }
      if (result._tag === "Failure" && result.check !== undefined) {
        this.#conflicts++
        return { _tag: "Conflict", key: content.checks[result.check]?.key ?? "" }
      }
      if (result._tag !== "Failure" || result.isClaimed !== true || polls === maxClaimPolls) Operations.reject(result)

      // A transaction that has read the claimed keys will lose anyway, so it waits in their line, with the others.
      const contended = isInLine ? undefined : findContended(content)
      if (contended !== undefined) return { _tag: "Conflict", key: contended }
      await new Promise((resolve) => setTimeout(resolve, claimPollMs))
    }
  }
}
