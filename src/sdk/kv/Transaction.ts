/** Runs a function against a binding, and commits its writes if nothing that it has read has changed.
 *
 * Its reads may be stale, or come from different moments. The primary therefore confirms every outcome, even a result
 * without writes or an error.
 *
 * Invariants: M5 (the attempts, and the wait for another transaction's claim, are bounded). */
import * as KvLink from "../../contract/protocol/KvLink.ts"
import { Attempt } from "./Attempt.ts"
import * as Commits from "./Commits.ts"
import { Confirmed } from "./Confirmed.ts"
import { KvError } from "./KvError.ts"
import type * as Namespace from "./Namespace.ts"
import * as Operations from "./Operations.ts"
import * as TransactionOwner from "./TransactionOwner.ts"
import { Turns } from "./Turns.ts"

export interface Store {
  readonly send: (fields: Operations.Fields, value?: Uint8Array) => Promise<Operations.Result>
  /** In Unix milliseconds. */
  readonly now: () => number
}

type Body<A> = (tx: Namespace.Transaction) => A | Promise<A>

const maxConflicts = 100
/** After this many conflicts, a transaction asks the store to hold its keys. A claim costs a synced write. */
const claimAfter = 2
const claimSlackMs = 50
const claimPollMs = 10
const maxClaimPolls = 1500
/** A turn begins with the values of the turn before it, unless they are older than this. */
const handoffMs = 50

/** The version that a commit has written, or the index of the check that has failed. */
type Verdict = { readonly version: string } | { readonly check: number }

/** Waits while another transaction has claimed a key, and then
 * asks for a claim too, or those that have one would always go first. */
const commit = async (
  send: Store["send"],
  content: Omit<Parameters<typeof Commits.encode>[0], "claim">,
  claimOf: (wasBlocked: boolean) => KvLink.Claim | undefined
): Promise<Verdict> => {
  if (content.checks.length + content.writes.length === 0) return { version: "" }

  for (let polls = 0;; polls++) {
    const result = await send({ _tag: "Commit" }, Commits.encode({ ...content, claim: claimOf(polls > 0) }))
    if (result._tag === "Written") return { version: result.version }
    if (result._tag === "Failure" && result.check !== undefined) return { check: result.check }
    if (result._tag !== "Failure" || result.isClaimed !== true || polls === maxClaimPolls) Operations.reject(result)
    await new Promise((resolve) => setTimeout(resolve, claimPollMs))
  }
}

/** The state that an instance's transactions on one binding share. */
interface Shared {
  readonly store: Store
  readonly turns: Turns
  readonly confirmed: Confirmed
}

const run = async <A>({ confirmed, store, turns }: Shared, body: Body<A>): Promise<A> => {
  const startedAt = store.now()
  let turn: Promise<() => void> | undefined
  let id: string | undefined
  let beganAt = 0
  let commitMs = 0
  const send: Store["send"] = (fields, value) => {
    const sentAt = store.now()
    return store.send(fields, value).finally(() => commitMs = store.now() - sentAt)
  }
  const joinLine = async (key: string): Promise<void> => {
    turn ??= turns.take(key).finally(() => beganAt = store.now())
    await turn
  }
  const read = async (key: string, maxAgeMs: number | undefined): Promise<Operations.Result> => {
    if (turn !== undefined || turns.isContended(key)) await joinLine(key)
    const ageMs = maxAgeMs ?? (turn === undefined ? undefined : handoffMs)
    const guess = ageMs === undefined ? undefined : confirmed.find(key, store.now() - ageMs)
    return guess ?? store.send({ _tag: "Get", key, allowsStale: true })
  }

  try {
    for (let conflicts = 0; conflicts < maxConflicts; conflicts++) {
      beganAt = store.now()
      const attempt = new Attempt({ read, now: store.now })
      const [outcome] = await Promise.allSettled([(async () => body(attempt.tx))()])
      attempt.close()
      const { failure } = attempt
      if (failure?.isOfStore === true) throw failure.error

      const readMs = store.now() - beganAt
      const claimOf = (wasBlocked: boolean): KvLink.Claim | undefined => {
        if (wasBlocked || conflicts >= claimAfter) id ??= crypto.randomUUID()
        // The next attempt takes about as long as the last. A holder reads its own copy, however far away the primary is.
        const ms = Math.min(KvLink.maxClaimMs, claimSlackMs + 2 * Math.max(0, readMs + commitMs))
        return id === undefined ? undefined : { id, ms, ageMs: Math.max(0, store.now() - startedAt) }
      }
      const checks = [...attempt.checks]
      const writes = outcome.status === "fulfilled" && failure === undefined ? attempt.writes : []
      for (const { key } of [...checks, ...writes]) confirmed.forget(key)
      const verdict = await commit(send, { checks, writes }, claimOf)
      if ("check" in verdict) {
        await joinLine(checks[verdict.check]?.key ?? "")
        continue
      }

      if (outcome.status === "rejected") throw outcome.reason
      if (failure !== undefined) throw failure.error
      // If it has met a claim, another instance is likely to write next.
      const values = id === undefined ? attempt.valuesAfter(verdict.version) : []
      for (const [key, value] of values) confirmed.set(key, value, store.now())
      return outcome.value
    }
    throw new KvError(
      "condition-failed",
      `the transaction's keys changed under it ${maxConflicts} times: write a busy key only in transactions, which take turns`
    )
  } finally {
    // A failure to join the line has been thrown already.
    void turn?.then((end) => end(), () => {})
  }
}

export const make = (store: Store): Namespace.Transactional["transaction"] => {
  const shared = { store, turns: new Turns(), confirmed: new Confirmed() }
  const transaction: Namespace.Transactional["transaction"] = async (body, ...rest: ReadonlyArray<unknown>) => {
    if (typeof body !== "function") Operations.invalid("a transaction must be a function")
    // Calling a generator does not run its body, so the transaction would succeed without its writes.
    if (Object.prototype.toString.call(body).endsWith("GeneratorFunction]")) {
      Operations.invalid("a transaction cannot be a generator: use an async function, or KvNamespace.transaction")
    }
    // An ignored idempotency key would let a retry apply twice.
    if (rest.some((value) => value !== undefined)) {
      Operations.invalid("a transaction takes no options. To retry it safely, have it read and write a key for its ID")
    }
    return run(shared, (tx) => body(TransactionOwner.mark(tx, transaction)))
  }
  return transaction
}
