/** Decides which workflow executions may run in the instances that start them, and reports the runs that are lost.
 *
 * It needs no messages of its own: a run begins with the commit that writes its `WorkflowTicket`, and ends with the one
 * that deletes it. Only the master can notice the loss of this whole node, so each ticket gets the node's stamp.
 *
 * Invariants: F1 (each admitted ticket is deleted by its run, or reported), M5 (a function's tickets are bounded). */
import type { Manifest } from "../../../contract/Manifest.ts"
import * as OptionDefaults from "../../../contract/options/OptionDefaults.ts"
import type * as KvLink from "../../../contract/protocol/KvLink.ts"
import * as WorkflowTicket from "../../../contract/protocol/WorkflowTicket.ts"
import type * as Clock from "../../../os/Clock.ts"
import * as Operations from "../../../sdk/kv/Operations.ts"

export interface Settings extends Pick<Manifest, "limits" | "options"> {
  readonly name: string
}

export interface Options {
  readonly clock: Pick<Clock.Clock, "setTimer">
  readonly stamp: WorkflowTicket.Stamp
  readonly onLost: (lost: WorkflowTicket.Lost) => void
}

/** One instance's part. */
export interface Runner {
  /** Returns the commit with its tickets stamped, or a refusal, after which the engine enqueues a job instead. */
  readonly admit: (commit: KvLink.Commit) => KvLink.Commit | Operations.Failure
  /** Call it with the result of each commit that it has admitted. */
  readonly settle: (commit: KvLink.Commit, result: Operations.Result) => void
  /** Call it once the instance's code has stopped. */
  readonly close: () => void
}

interface Run {
  readonly runner: Runner
  readonly name: string
  readonly namespace: string
  readonly cancelTimer: Clock.Cancel
}

/** The default of `--concurrency`. This thread does not load `Manifest`. */
const defaultConcurrency = 100
/** A run's own timeout begins slightly earlier than its ticket's, so it has normally ended by then. */
const marginMs = 1000

const refusal = Operations.failure("overloaded", "the execution needs a job")

/** Only the queue can enforce a limit that the function has chosen. */
const isUnlimited = ({ limits, options }: Settings): boolean =>
  options?.jobs?.concurrency === undefined && limits.concurrency >= defaultConcurrency

export class InlineRuns {
  readonly #options: Options
  readonly #metadata: string
  /** By function, and by the key of the ticket. */
  readonly #runs = new Map<string, Map<string, Run>>()
  #idle: PromiseWithResolvers<void> | undefined

  constructor(options: Options) {
    this.#options = options
    this.#metadata = JSON.stringify(options.stamp)
  }

  /** `takesJobs` says whether every new job of the function could run in this instance at the moment. */
  open(settings: Settings, takesJobs: () => boolean): Runner {
    const { limits, name } = settings
    const prefix = WorkflowTicket.prefixOf(name)
    const isNew = ({ _tag, key }: KvLink.Change): boolean => _tag === "Put" && key.startsWith(prefix)
    let isClosed = false
    const hasRoomFor = (count: number): boolean =>
      !isClosed && isUnlimited(settings) && takesJobs() &&
      (this.#runs.get(name)?.size ?? 0) + count <= OptionDefaults.jobs.concurrency

    const runner: Runner = {
      admit: (commit) => {
        const tickets = commit.writes.filter(isNew)
        if (tickets.length === 0) return commit
        if (!hasRoomFor(tickets.length)) return refusal

        for (const { key } of tickets) this.#add(key, { runner, name, namespace: commit.namespace }, limits.timeoutMs)
        const writes = commit.writes.map((write) => isNew(write) ? { ...write, metadata: this.#metadata } : write)
        return { ...commit, writes }
      },
      settle: ({ writes }, result) => {
        // After `unavailable`, the ticket may exist, whether the commit was to write or to delete it.
        if (result._tag === "Failure" && result.reason === "unavailable") return
        const isGone = (write: KvLink.Change): boolean =>
          result._tag === "Failure" ? isNew(write) : write._tag === "Delete"
        for (const { key } of writes.filter(isGone)) this.#remove(name, key)
      },
      close: () => {
        isClosed = true
        this.#report(name, (run) => run.runner === runner)
      }
    }
    return runner
  }

  async whenIdle(): Promise<void> {
    if (this.#runs.size === 0) return
    this.#idle ??= Promise.withResolvers()
    await this.#idle.promise
  }

  #add(key: string, run: Omit<Run, "cancelTimer">, timeoutMs: number): void {
    const expire = (): void => this.#report(run.name, (_, each) => each === key)
    const runs = this.#runs.getOrInsertComputed(run.name, () => new Map())
    runs.get(key)?.cancelTimer()
    runs.set(key, { ...run, cancelTimer: this.#options.clock.setTimer(timeoutMs + marginMs, expire, { ref: false }) })
  }

  #remove(name: string, key: string): void {
    const runs = this.#runs.get(name)
    runs?.get(key)?.cancelTimer()
    runs?.delete(key)
    if (runs?.size === 0) this.#runs.delete(name)
    if (this.#runs.size > 0) return
    this.#idle?.resolve()
    this.#idle = undefined
  }

  #report(name: string, isLost: (run: Run, key: string) => boolean): void {
    const lost = [...this.#runs.get(name) ?? []].filter(([key, run]) => isLost(run, key))
    for (const [namespace, runs] of Map.groupBy(lost, ([, run]) => run.namespace)) {
      this.#options.onLost({ name, namespace, keys: runs.map(([key]) => key) })
    }
    for (const [key] of lost) this.#remove(name, key)
  }
}
