/** One replay of an execution, under its lock. It answers the workflow's steps from its entries, and records new ones.
 *
 * A failure of the platform must never become the workflow's result, or run its compensations. It therefore does not
 * fail a step. The step waits, and `Replay` interrupts the whole run, which Effect then treats as abandoned. */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Data from "effect/Data"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import type * as WorkflowEngine from "effect/workflow/WorkflowEngine"
import { KvError } from "../kv/KvError.ts"
import type { Transaction } from "../kv/Namespace.ts"
import type * as Execution from "./Execution.ts"
import type { Executions } from "./Executions.ts"
import * as History from "./History.ts"
import type { Loaded } from "./Records.ts"
import { Revisits } from "./Revisits.ts"

/** A run must be repeated. Its job is retried, and nothing is lost. `message` is stored, so it quotes no data. */
export class Abandoned extends /* @__PURE__ */ Data.TaggedError("WorkflowAbandoned")<{
  readonly message: string
  readonly cause?: unknown
}> {}

/** Runs an operation on the store or the queue. */
export const attempt = <A>(operation: () => Promise<A>): Effect.Effect<A, Abandoned> =>
  Effect.tryPromise({
    try: operation,
    catch: (cause) => {
      const message = cause instanceof KvError ? cause.message : "the store or the job queue failed"
      return cause instanceof Abandoned ? cause : new Abandoned({ message, cause })
    }
  })

export const lostLock = (): Abandoned => new Abandoned({ message: "another attempt has taken over the execution" })

/** Throws unless the lock is still that of the run that `began`. */
export const requireLock = (
  began: Execution.Execution,
  current: Execution.Execution | undefined
): Execution.Execution => {
  if (current === undefined || current.lock?.token !== began.lock?.token) throw lostLock()
  return current
}

export interface Options {
  readonly executions: Executions
  readonly address: Execution.Address
  /** The record with the run's lock. */
  readonly began: Execution.Execution
  readonly loaded: Loaded
  readonly instance: WorkflowEngine.WorkflowInstance["Service"]
  readonly deferreds: WorkflowEngine.DeferredState
  readonly scope: Scope.Scope
  readonly yieldAt: number
  /** Shortly before the call's timeout. */
  readonly stopAt: number
  /** How long activities may run before an overdue signal or timer preempts them. */
  readonly graceMs: number
}

/** The run that the fiber belongs to. */
export const CurrentRun = /* @__PURE__ */ Context.Reference<Run | undefined>("shoal/functions/CurrentRun", {
  defaultValue: () => undefined
})

export class Run {
  readonly options: Options
  /** Completes when the run must stop without a result. */
  readonly halted: Deferred.Deferred<Execution.Pause, Abandoned> = Deferred.makeUnsafe()
  /** The names of the activities that are running. */
  readonly active: Array<string> = []
  /** The children whose results it has missed. */
  readonly children = new Set<string>()
  /** The children that an earlier run has started without recording them. */
  readonly unrecorded: Array<Execution.Address> = []
  readonly revisits: Revisits
  interrupt: Execution.Execution["interrupt"]
  /** The execution's count of signals, as of the run's last commit. */
  signals = 0
  /** Whether it waits for a timer that is due, but beyond the horizon. */
  isCatchingUp = false
  /** After this time, new activities are left to the next job, so that this one ends before its timeout. */
  yieldAt: number
  /** Whether the body has ended, so that only finalizers and compensations remain. */
  isEnding = false
  /** Whether it has completed a deferred that another of its branches has missed. */
  isStale = false
  /** Whether an activity is waiting for the next job. */
  isYielding = false
  hasProgressed = false
  /** Whether only the release of its resources remains, which nothing interrupts. */
  isOver = false
  /** Branches with the same name share one write. */
  readonly #writes = new Map<string, Promise<void>>()
  readonly #horizon: number

  constructor(options: Options) {
    this.options = options
    this.interrupt = options.began.interrupt
    this.yieldAt = options.yieldAt
    this.#horizon = History.horizonOf(options.began, options.loaded.entries)
    this.revisits = new Revisits(options.loaded.entries, this.isUnwinding)

    // Effect runs the next compensation when one suspends, so intercept this flag and stop the run first.
    let isSuspended = false
    Object.defineProperty(options.instance, "suspended", {
      get: () => isSuspended,
      set: (value: boolean) => {
        isSuspended = value
        if (value && this.isEnding) this.stop(this.toWaiting())
      }
    })
  }

  get failure(): History.Entry | undefined {
    return this.find({ kind: "failure", name: "" })
  }

  /** Whether the body is replayed only to find its compensations, and so must start nothing. */
  get isUnwinding(): boolean {
    return !this.isEnding && (this.interrupt !== undefined || this.failure !== undefined)
  }

  /** The time up to which it sees signals and timers. A body that has failed sees what it saw then. */
  get horizon(): number {
    return (this.isEnding ? undefined : this.failure?.until) ?? this.#horizon
  }

  get isHalted(): boolean {
    return Deferred.isDoneUnsafe(this.halted)
  }

  /** Ends the run without a result. The first reason stands. */
  stop(reason: Execution.Pause | Abandoned): void {
    this.options.instance.abandoned = true
    Deferred.doneUnsafe(this.halted, reason instanceof Abandoned ? Exit.fail(reason) : Exit.succeed(reason))
  }

  /** Finalizers cannot be interrupted from outside, so their steps have to end themselves when the run stops. */
  untilHalted<A, R>(step: Effect.Effect<A, never, R>): Effect.Effect<A, never, R> {
    if (!this.isEnding) return step
    return Effect.raceFirst(step, Effect.andThen(Effect.ignore(Deferred.await(this.halted)), Effect.interrupt))
  }

  /** Stops the run from inside. The body never continues, so it cannot catch anything. */
  halt(reason: Execution.Pause | Abandoned): Effect.Effect<never> {
    return Effect.suspend(() => {
      this.stop(reason)
      return this.isOver || this.isEnding ? Effect.interrupt : Effect.interruptible(Effect.never)
    })
  }

  /** Runs an operation, and stops the run if that fails. A value that is too large is the caller's defect. */
  guard<A>(operation: () => Promise<A>): Effect.Effect<A> {
    return Effect.suspend(() => {
      if (this.isHalted) return this.halt({ _tag: "Yielded" })
      return Effect.catch(attempt(operation), (error) => {
        const isMisuse = error.cause instanceof KvError && error.cause.code === "too-large"
        return isMisuse ? Effect.die(error.cause) : this.halt(error)
      })
    })
  }

  /** Stops the run if its code cannot read what an earlier version has stored. A rollback then lets it continue. */
  decode<A>(subject: string, decoded: Effect.Effect<A, Schema.SchemaError>): Effect.Effect<A> {
    const message = `${subject} does not match its schema: deploy a version that can read it`
    return Effect.catch(decoded, (cause) => this.halt(new Abandoned({ message, cause })))
  }

  /** Changes the execution while the run has its lock. */
  update(change: (old: Execution.Execution, tx: Transaction) => Promise<Execution.Execution>): Promise<unknown> {
    const { address, began, executions } = this.options
    return executions.update(address, (old, tx) => {
      const current = requireLock(began, old)
      this.interrupt ??= current.interrupt
      this.signals = current.signals
      return change(current, tx)
    }, { hasLock: true })
  }

  find(entry: Pick<History.Entry, "attempt" | "kind" | "name">): History.Entry | undefined {
    return this.options.loaded.entries.get(History.idOf(entry))
  }

  /** Returns the result of a deferred or a child, unless it is beyond the horizon. A child that has finished may need
   * its compensation, whenever that was. */
  findResult(name: string): History.Entry | undefined {
    const entry = this.find({ kind: "signal", name })
    if (entry === undefined || !History.isBeyond(this.horizon, entry)) return entry
    return this.isUnwinding && History.isResultOfChild(this.options.loaded.entries, entry) ? entry : undefined
  }

  /** Effect gives each activity and each race an instance of its own. */
  isInner(instance: WorkflowEngine.WorkflowInstance["Service"]): true | undefined {
    return instance === this.options.instance && !this.isEnding ? undefined : true
  }

  /** Whether a signal is stored that could make the next activity unnecessary, as by winning a race. */
  get hasUnseenSignal(): boolean {
    const isHidden = (name: string): boolean =>
      this.find({ kind: "signal", name }) !== undefined && this.findResult(name) === undefined
    return this.signals > this.options.began.signals || this.options.instance.awaitedDeferreds.keys().some(isHidden)
  }

  /** Ends the run if it waits for this deferred, so that a replay finds its result. */
  preempt(name: string): Effect.Effect<void> {
    const { address, deferreds, instance } = this.options
    return Effect.suspend(() => {
      if (this.isYielding || !instance.awaitedDeferreds.has(name)) return Effect.void
      return this.isEnding ? Effect.sync(() => this.stop(this.toWaiting())) : deferreds.deferredDone(address.id, name)
    })
  }

  /** Stores an entry, unless one has its name. Only the run writes these keys, so it reads none but a signal's. */
  record(fields: Omit<History.Entry, "callId" | "position">): Effect.Effect<void> {
    const { began, executions, loaded } = this.options
    const id = History.idOf(fields)
    const entry = { ...fields, callId: began.lock?.job, position: loaded.entries.size }
    const write = async (): Promise<void> => {
      let keys: ReadonlyArray<string> = []
      await this.update(async (current, tx) => {
        const isTaken = entry.kind === "signal" && await executions.hasEntry(tx, began.incarnation, id)
        keys = isTaken ? [] : executions.putEntry(tx, began.incarnation, entry)
        return current
      })
      loaded.keys.push(...keys)
      if (keys.length > 0) loaded.entries.set(id, entry)
      if (entry.kind === "activity" && entry.isInner !== true) this.revisits.expect(entry)
    }
    return Effect.uninterruptible(this.#once(id, write))
  }

  #once(id: string, write: () => Promise<void>): Effect.Effect<void> {
    return this.guard(() => {
      if (this.options.loaded.entries.has(id)) return Promise.resolve()
      const pending = this.#writes.get(id) ?? write().finally(() => this.#writes.delete(id))
      this.#writes.set(id, pending)
      return pending
    })
  }

  /** Describes what the run still waits for. */
  toWaiting(): Execution.Pause {
    const { instance, loaded } = this.options
    const horizon = this.#horizon
    if (this.isStale || this.isYielding) return { _tag: "Yielded" }

    const names = [...instance.awaitedDeferreds.keys(), ...this.children]
    const missing = names.filter((name) => this.findResult(name) === undefined)
    const untilOf = (name: string) => this.find({ kind: "timer", name })?.until
    const open = missing.filter((name) => (untilOf(name) ?? Infinity) > horizon)
    const wakeAt = open.reduce((earliest, name) => Math.min(earliest, untilOf(name) ?? Infinity), Infinity)
    const awaits = open.slice(0, 10).map((name) => name.slice(0, 100).toWellFormed())
    const isBehind = loaded.entries.values().some((entry) => History.isBeyond(horizon, entry))
    return { _tag: "Waiting", horizon, isBehind, awaits, wakeAt: wakeAt === Infinity ? undefined : wakeAt }
  }
}

const platformErrors: ReadonlyArray<unknown> = ["KvError", "NamespaceError", "EnqueueError"]

/** Finds a defect that only says that the cluster's store or queue was down. */
export const findOutage = (cause: Cause.Cause<unknown>): Abandoned | undefined => {
  const isOutage = (defect: unknown): boolean => {
    const { name, reason, retryable } = Object(defect)
    return platformErrors.includes(name) && (retryable === true || reason === "unavailable")
  }
  const found = cause.reasons.filter(Cause.isDieReason).find(({ defect }) => isOutage(defect))
  return found &&
    new Abandoned({ message: "an activity could not reach the store or the job queue", cause: found.defect })
}
