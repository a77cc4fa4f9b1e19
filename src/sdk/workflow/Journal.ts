/** Runs a body against an execution's entries, until it ends or has to wait. Every API for workflows is built on it.
 *
 * Invariants:
 * 1. An outcome is stored, with its position, before the body sees it. The exception is a lone step's success in an
 *    inline run, which may share the commit of the workflow's result. No step and no caller sees it any earlier.
 * 2. Outcomes are handed over one at a time, in that order, so a replay takes the path of the first run.
 * 3. A running step is never interrupted for a replay. A wait parks, and the run ends only when no step is running.
 * 4. The call that stores an error has logged it, because operators see only its name and that call's ID.
 *
 * After an outage, the execution's own time is behind the clock. Overdue signals and timers then keep their distance
 * from each other while steps are running, so the outage does not decide a race. */
import * as Execution from "./Execution.ts"
import * as History from "./History.ts"
import { Abandoned, type Ledger } from "./Ledger.ts"
import type { Loaded } from "./Records.ts"
import { type Demand, type Request, Requests } from "./Requests.ts"

export interface Ended extends Pick<History.Ending, "failedIn" | "result"> {
  readonly _tag: "Ended"
  readonly loaded: Loaded
  /** The count of the signals that `loaded` has. */
  readonly signals: number
  /** Whether `loaded` has an outcome that only the result's commit records. */
  readonly hasUnsaved: boolean
}

export type Verdict = Execution.Pause | Ended

/** A body's work outside the journal:
 * - `computing`: it resumes on the next turn of the event loop.
 * - `external`: it awaits a promise or a callback.
 * - `background`: it may go on, as after a lock that another execution holds. */
export type Work = "computing" | "external" | "background"

export interface Body {
  readonly work: () => Work | undefined
  /** Whether a step that waits for one of its own requests is also doing real work. */
  readonly hasActiveStep: () => boolean
  /** The number of compensations that it has registered. */
  readonly undoCount: () => number
  /** Stops the body, and runs its compensations. The failure has been stored. */
  readonly unwind: (failure: Execution.Outcome) => void
}

/** - `running`: the body runs. If the execution is being cancelled, or has a stored failure, it begins no new steps.
 * - `failing`: the body has failed. Running steps finish before that is stored, unless it `isUrgent`.
 * - `ending`: only finalizers and compensations remain.
 * - `over`: the run ends once its running steps have been stored. */
type Phase =
  | { readonly _tag: "running" | "ending" }
  | { readonly _tag: "failing"; readonly failure: Execution.Outcome; readonly isUrgent: boolean }
  | { readonly _tag: "over"; readonly verdict: Verdict | Error }

/** The end of the run, or the time until which nothing is left to do. */
type Next = Verdict | number

export const cancelled: Execution.Outcome = { reasons: [{ interrupted: true }] }

/** Most runs end sooner, and need no watch. */
export const watchAfterMs = 100
/** A shorter wait keeps its job. */
export const inMemoryMs = 1000
/** A step that keeps stopping its instance must not prevent a cancellation. */
const maxRecoveries = 3
/** Past the limit of its history, a body that has caught the error may still use this much to clean up. */
const reserveBytes = 4 * 1024 * 1024
/** A replay that a lock holds up may have an event to handle, so it does not back off. */
const stalledPollMs = 60_000
/** A long replay lets other calls run after this many passes. */
const passesPerTurn = 256
const again = -Infinity

const historyError = {
  name: "WorkflowLimitError",
  message: `the execution's history exceeds ${Execution.maxHistoryBytes} bytes: keep large data elsewhere, ` +
    "or continue in a new execution"
}
const historyIsFull: Execution.Outcome = { reasons: [{ defect: historyError }] }
/** Without a reason, each abort would capture a stack trace. */
const closed = "the run has ended"
const refusal: History.Name = { kind: "timeout", name: "history" }

const isRunning = ({ begin, inner, time }: Request): boolean => begin !== undefined && time !== undefined && inner === 0

export class Journal {
  readonly ledger: Ledger
  readonly #body: Body
  readonly #requests: Requests
  readonly #closed = new AbortController()
  readonly #beganAt: number
  #phase: Phase = { _tag: "running" }
  #wake = Promise.withResolvers<void>()
  #yieldAt: number
  #handedAt: number
  /** How far the execution's own time is behind. */
  #lagMs: number
  #undos = 0
  /** Resolves once the entries that steps wait for have been stored. */
  #saved: PromiseWithResolvers<void> | undefined
  /** Whether the body has seen the outcome that is yet to be stored. */
  #isAhead = false
  #hasProgressed = false
  #isWatching = false

  constructor(ledger: Ledger, body: Body) {
    this.ledger = ledger
    this.#body = body
    this.#requests = new Requests(ledger)
    this.#beganAt = this.#handedAt = this.now()
    this.#yieldAt = ledger.options.yieldAt
    this.#lagMs = this.#beganAt - ledger.current.startedAt
  }

  /** The time of the last outcome, which is the same in every replay. */
  get time(): number {
    const { last } = this.#requests
    return last?.until ?? last?.at ?? this.ledger.current.startedAt
  }

  get isEnding(): boolean {
    return this.#phase._tag === "ending"
  }

  /** Whether the body is being stopped, and is replayed only to find its compensations. */
  get isStopping(): boolean {
    if (this.#phase._tag !== "running") return this.#phase._tag === "failing"
    return this.ledger.current.interrupt !== undefined || this.hasFailed
  }

  get hasFailed(): boolean {
    return this.ledger.find(History.failure) !== undefined
  }

  get isClosed(): boolean {
    return this.#closed.signal.aborted
  }

  now(): number {
    return Math.max(this.ledger.options.executions.now(), this.ledger.current.clock)
  }

  readonly wake = (): void => this.#wake.resolve()

  request(demand: Demand): Request {
    this.wake()
    return this.#requests.add(demand, this.now() - this.#lagMs)
  }

  /** Records a step's outcome. Its request is resolved once that has been stored. */
  finish({ name, time }: Request, fields: Pick<History.Entry, "linked" | "outcome" | "retryAt">): void {
    this.ledger.add({ ...name, ...fields, at: time ?? this.now(), until: this.now() })
    this.#hasProgressed = true
    this.wake()
  }

  /** Resolves once a note has been stored. */
  store(note?: History.Entry): Promise<void> {
    if (note !== undefined) this.ledger.add(note)
    if (!this.ledger.hasUnsaved) return Promise.resolve()
    this.#saved ??= Promise.withResolvers()
    this.wake()
    return this.#saved.promise
  }

  /** Records that a step has a compensation, for a body that knows so before the step begins. */
  addUndo(step: History.Name): Promise<void> {
    this.#requests.addUndo(step, this.now())
    return this.store()
  }

  /** The body has interrupted a step or a wait. */
  withdraw(request: Request): void {
    const isUnfinished = this.#requests.remove(request) && this.ledger.find(request.name) === undefined
    if (isUnfinished) this.ledger.add({ kind: "timeout", name: request.id, at: this.now() })
    this.wake()
  }

  /** The body has failed. `Body.unwind` follows, with this failure or an earlier one. */
  fail(failure: Execution.Outcome, isUrgent = false): void {
    if (this.#phase._tag !== "running") return
    this.#phase = { _tag: "failing", failure, isUrgent }
    this.wake()
  }

  /** The body has succeeded. Returns false if it is too late for that, and `Body.unwind` follows. */
  succeed(): boolean {
    if (this.#phase._tag !== "running" || this.hasFailed || this.ledger.current.interrupt === "unsafe") return false
    this.#phase = { _tag: "ending" }
    return true
  }

  /** Whether a result has an error that the stored failure lacks, such as a compensation's. No call has logged it yet. */
  hasNewError(result: Execution.Outcome): boolean {
    const known = History.errorsOf(this.ledger.find(History.failure)?.outcome)
    return History.errorsOf(result).some((error) => !known.includes(error))
  }

  /** Log the result first if it `hasNewError`. */
  end(result: Execution.Outcome): void {
    const { loaded, options: { began }, signals } = this.ledger
    const loggedIn = this.hasNewError(result) ? began.lock?.job : this.ledger.find(History.failure)?.callId
    const failedIn = History.errorsOf(result).length > 0 ? loggedIn : undefined
    this.stop({ _tag: "Ended", result, failedIn, loaded, signals, hasUnsaved: false })
  }

  /** Ends the run once its running steps have finished. The first verdict stands. A step that has led to it
   * stays unrecorded, and so runs again. */
  stop(verdict: Verdict | Error, step?: Request): void {
    if (step !== undefined) this.#requests.remove(step)
    if (this.#phase._tag !== "over") this.#phase = { _tag: "over", verdict }
    this.wake()
  }

  async run(): Promise<Verdict> {
    const { signal } = this.ledger.options
    signal.addEventListener("abort", this.wake)
    try {
      for (let passes = 1;; passes++) {
        signal.throwIfAborted()
        this.#wake = Promise.withResolvers()
        const work = this.#body.work()
        const next = work === "computing" ? again : await this.#advance(work)
        if (typeof next !== "number") return next
        if (next !== again) await this.#sleepUntil(next)
        else if (work === "computing" || passes % passesPerTurn === 0) await new Promise(setImmediate)
        this.#checkTime()
      }
    } finally {
      signal.removeEventListener("abort", this.wake)
      this.#closed.abort(closed)
    }
  }

  /** Does the first thing that is possible: hands over an outcome, stores one, ends a wait, or begins steps. */
  async #advance(work: Work | undefined): Promise<Next> {
    const { ledger } = this
    if (this.#isAhead) return this.#catchUp()
    // A short pause outside a step, as for a hash, would otherwise decide a race differently in each replay.
    if (work === "external" && this.now() < this.#handedAt + inMemoryMs) return this.#handedAt + inMemoryMs
    this.#noteUndo()

    const next = this.#requests.findNext()
    const mayCatchUp = work !== undefined && this.#requests.isStalled && this.now() < this.#yieldAt
    if (next !== undefined && (!mayCatchUp || next[0].within !== undefined)) return this.#handOver(...next)
    const lone = work === undefined ? this.#findLoneSuccess() : undefined
    this.#isAhead = lone !== undefined
    if (lone !== undefined) return this.#handOver(...lone)
    if (ledger.hasUnsavedOutcome || this.#saved !== undefined) return this.#save()
    if (mayCatchUp && (work === "external" || next !== undefined)) return this.#yieldAt

    const open = [...this.#requests.open.values()]
    if (ledger.current.signals > ledger.signals && open.some(({ findSignal }) => findSignal !== undefined)) {
      return ledger.loadSignals().then(() => again)
    }

    if (ledger.current.isPaused === true && this.#phase._tag !== "over") {
      this.stop({ _tag: "Suspended", cause: undefined })
    }
    if (ledger.current.interrupt === "unsafe") this.fail(cancelled, true)
    if (ledger.loaded.bytes > Execution.maxHistoryBytes + reserveBytes) this.fail(historyIsFull, true)
    if (this.#phase._tag === "failing" && this.#phase.isUrgent) return this.#unwind(this.#phase.failure)
    return this.#proceed(open, work)
  }

  #handOver(request: Request, entry: History.Entry): Next {
    this.#handedAt = this.now()
    if (entry.kind === "wait") this.#lagMs = Math.min(this.#lagMs, this.#handedAt - entry.at)
    else if (request.time === undefined) this.#lagMs = Math.min(this.#lagMs, this.#handedAt - (entry.until ?? entry.at))
    this.#requests.remove(request)
    if (request.within === undefined) this.#requests.reach(entry)
    request.resolve(entry)
    return again
  }

  /** Finds the outcome that the body may see before it is stored, in case that is its last. Only an execution's first run
   * does this, so code that crashes right after a step cannot repeat that step for good. */
  #findLoneSuccess(): readonly [Request, History.Entry] | undefined {
    const { current, loneUnsaved: entry, options: { began: { lock, runs } } } = this.ledger
    const isFirstRun = runs === 1 && lock !== undefined && Execution.isInline(lock)
    if (!isFirstRun || entry?.kind !== "activity" || History.hasFailed(entry)) return undefined

    const { open } = this.#requests
    const request = open.size === 1 ? open.get(History.idOf(entry)) : undefined
    const isUndisturbed = this.#phase._tag === "running" && current.resumes === 0 && this.#saved === undefined
    return isUndisturbed && request !== undefined ? [request, entry] : undefined
  }

  /** The body has reacted to an outcome that is not stored. Unless it has succeeded, that is stored before anything else. */
  #catchUp(): Next | Promise<Next> {
    const phase = this.#phase
    const entry = this.ledger.loneUnsaved
    this.#isAhead = false
    const verdict = phase._tag === "over" && !(phase.verdict instanceof Error) ? phase.verdict : undefined
    const hasSucceeded = verdict?._tag === "Ended" && !("reasons" in verdict.result)
    if (!hasSucceeded || entry === undefined || this.#requests.open.size > 0) {
      this.#noteUndo()
      return this.#save()
    }

    const entries = new Map(verdict.loaded.entries).set(History.idOf(entry), entry)
    return { ...verdict, loaded: { ...verdict.loaded, entries }, hasUnsaved: true }
  }

  async #save(): Promise<Next> {
    this.#requests.append(await this.ledger.save())
    if (this.ledger.hasUnsaved) return again
    this.#saved?.resolve()
    this.#saved = undefined
    return again
  }

  /** A compensation belongs to the outcome that has led to its registration. */
  #noteUndo(): void {
    const registered = this.#body.undoCount()
    if (registered > this.#undos && !this.isEnding) this.#requests.addUndo(this.#requests.last, this.now())
    this.#undos = registered
  }

  /** Every stored outcome that has been requested has been handed over. */
  #proceed(open: ReadonlyArray<Request>, work: Work | undefined): Next | Promise<Next> {
    const now = this.now()
    const hasRunning = open.some(isRunning) || this.#body.hasActiveStep()
    const allowed = open.filter(this.#makeGate(open, work))
    const unbegun = allowed.filter(({ begin, time }) => begin !== undefined && time === undefined)
    const wait = this.#findFirstWait(allowed, hasRunning || unbegun.length > 0)
    if (wait !== undefined && wait.readyAt <= now) {
      this.ledger.add({ ...wait.request.name, at: wait.at, until: now, signal: wait.signal })
      return again
    }

    // A timer that would race a step for the next job has to begin with that step.
    const isLate = this.#hasProgressed && now > this.#yieldAt && unbegun.some(({ within }) => within === undefined)
    const starting = allowed.filter(({ begin, deadline, time, within }) =>
      time === undefined && (begin ?? deadline) !== undefined && (!isLate || within !== undefined)
    )
    for (const request of starting) this.#begin(request, now)
    if (starting.length > 0) return again
    if (hasRunning) return wait?.readyAt ?? Infinity
    return isLate ? this.#pause({ _tag: "Yielded" }) : this.#rest(open, work, wait?.readyAt ?? Infinity)
  }

  /** Returns the test for whether a step may begin, or a wait may end. */
  #makeGate(open: ReadonlyArray<Request>, work: Work | undefined): (request: Request) => boolean {
    const { current: { interruptedAt = Infinity }, options: { began } } = this.ledger
    const { _tag: phase } = this.#phase
    const { hasFailed, isStopping } = this
    const hasRunning = open.some(isRunning)
    const isRecovering = began.lock?.isTakeover === true && began.attempts <= maxRecoveries
    const missedAt = isStopping ? this.#requests.findMissedUndo()?.position : undefined
    // The loser of a race must not win while the replay is on its way to the end of that race.
    const isBehind = this.#requests.isBehind && open.some(({ wasDropped }) => !wasDropped)
    const holdsDropped = isBehind || work !== undefined || isStopping

    return ({ after, afterReplayed, begin, findSignal, time, wasDropped, within }) => {
      if (within !== undefined) return true
      if (phase === "over" || (wasDropped && holdsDropped)) return false
      if (!isStopping) return true
      // A deploy may have added a step in front of a compensation.
      if (afterReplayed < (missedAt ?? -Infinity) && findSignal === undefined) return true
      if (hasFailed || phase === "failing") return false
      // A step that was running when its instance stopped still finishes, and so gets its compensation.
      if (begin !== undefined) return isRecovering && (after?.until ?? -Infinity) < interruptedAt
      return hasRunning || Math.min(findSignal?.()?.at ?? Infinity, time ?? Infinity) <= interruptedAt
    }
  }

  /** Finds the wait that ends first. Of the signals that arrived before their waits, the first one asked for wins. */
  #findFirstWait(requests: ReadonlyArray<Request>, hasSteps: boolean) {
    let first: { readonly request: Request; readonly at: number; readonly signal: string | undefined } | undefined
    for (const request of requests) {
      if (request.begin !== undefined) continue
      const { findSignal, since, time: deadline = Infinity } = request
      const found = findSignal?.()
      const signal = found !== undefined && found.at <= deadline ? found : undefined
      const at = signal === undefined ? deadline : Math.min(Math.max(signal.at, since), deadline, this.now())
      if (at < (first?.at ?? Execution.never)) first = { request, at, signal: signal?.name }
    }

    const isOverdue = first !== undefined && hasSteps && first.at <= this.#beganAt
    return first && { ...first, readyAt: isOverdue ? Math.min(first.at + this.#lagMs, this.#yieldAt) : first.at }
  }

  #begin(request: Request, now: number): void {
    const { begin, deadline, name } = request
    request.time = deadline === undefined ? now : Math.min(Execution.never, Math.ceil(deadline(now)))
    if (begin === undefined) return this.ledger.add({ ...name, kind: "timer", at: now, until: request.time })

    const isRefused = this.ledger.loaded.bytes > Execution.maxHistoryBytes && !this.isEnding &&
      name.kind === "activity" && this.ledger.find(refusal) === undefined
    if (!isRefused) return begin()
    this.ledger.add({ ...refusal, at: now })
    this.#logFullHistory()
    this.finish(request, { outcome: historyIsFull })
  }

  #logFullHistory(): void {
    const { id, workflow } = this.ledger.options.address
    console.warn(`the workflow ${workflow} ${id} hit a limit: ${historyError.name}: ${historyError.message}`)
  }

  /** No step is running, and none may begin. */
  #rest(open: ReadonlyArray<Request>, work: Work | undefined, wakeAt: number): Next | Promise<Next> {
    const phase = this.#phase
    const now = this.now()
    if (phase._tag === "over") {
      if (phase.verdict instanceof Error) throw phase.verdict
      return phase.verdict._tag === "Ended" ? phase.verdict : this.#pause(phase.verdict)
    }

    if (this.isStopping) {
      const missed = this.#requests.findMissedUndo()
      if (missed === undefined) return this.#unwind(phase._tag === "failing" ? phase.failure : cancelled)
      if (now < this.#yieldAt && (work !== undefined || wakeAt < this.#yieldAt)) return Math.min(wakeAt, this.#yieldAt)
      throw new Abandoned(
        `the live version does not reach the compensation of ${missed.name}: roll back, or cancel with --force`
      )
    }

    if (work === "external") return wakeAt
    if (work !== undefined && now < this.#yieldAt) return Math.min(wakeAt, this.#yieldAt)
    if (wakeAt <= Math.min(now + inMemoryMs, this.#yieldAt)) return wakeAt

    const awaits = open.filter(({ begin }) => begin === undefined).slice(0, 10).map(({ name }) =>
      History.abridge(name.name)
    )
    // No event tells when a lock outside the execution is free, so it looks again, less and less often.
    const pollMs = this.#requests.isStalled ? stalledPollMs : now - this.time
    const next = Math.min(wakeAt, work === undefined ? Infinity : now + pollMs)
    const hasListener = open.some(({ findSignal }) => findSignal !== undefined)
    const { signals } = hasListener ? this.ledger : this.ledger.current
    return this.#pause({ _tag: "Waiting", signals, awaits, wakeAt: next === Infinity ? undefined : next })
  }

  #pause(pause: Execution.Pause): Next | Promise<Next> {
    return this.ledger.hasUnsaved ? this.#save() : pause
  }

  /** A failure is stored before any compensation runs, so no replay can succeed afterward. */
  #unwind(failure: Execution.Outcome): Next {
    const stored = this.ledger.find(History.failure)
    if (stored === undefined) {
      if (failure === historyIsFull) this.#logFullHistory()
      this.#phase = { _tag: "failing", failure, isUrgent: true }
      this.ledger.add({ ...History.failure, at: this.now(), outcome: failure })
      return again
    }

    this.#phase = { _tag: "ending" }
    this.#requests.reach(stored)
    this.#body.unwind(stored.outcome ?? failure)
    return again
  }

  async #sleepUntil(time: number): Promise<void> {
    const watchAt = this.#beganAt + watchAfterMs
    if (this.now() >= watchAt) {
      // A deadline must survive a step that never ends.
      if (this.ledger.hasUnsaved) return void await this.#save()
      if (!this.#isWatching) this.#watch()
    }

    const until = Math.min(time, this.ledger.options.stopAt, this.#isWatching ? Infinity : watchAt)
    const timer = setTimeout(this.wake, Math.max(0, until - this.now()))
    await this.#wake.promise
    clearTimeout(timer)
  }

  /** Without the watch, the run's next commit finds a signal or an interrupt. */
  #watch(): void {
    const onDrain = (): void => {
      this.#yieldAt = -Infinity
      this.wake()
    }
    this.#isWatching = true
    this.ledger.follow(this.#closed.signal, this.wake).then(onDrain, (error: unknown) => {
      if (error instanceof Abandoned) this.stop(error)
    })
  }

  #checkTime(): void {
    if (this.ledger.options.executions.now() < this.ledger.options.stopAt) return

    const step = this.#requests.open.values().find(({ begin, time }) => begin !== undefined && time !== undefined)
    const during = step === undefined ? "outside a step" : `in the activity ${History.abridge(step.name.name)}`
    throw new Abandoned(`its call timed out ${during}: raise --timeout, or split the work`)
  }
}
