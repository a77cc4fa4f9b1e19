/** Applies events to a function's executions, and finishes them. It runs none of their code, so a node uses it too.
 *
 * The queue and the store cannot commit together. Each event is therefore enqueued first, and its job applies it, which
 * is safe to repeat. Its sender applies it too, because a backup has no jobs. */
import * as WorkflowJob from "../../contract/protocol/WorkflowJob.ts"
import type { Cancel, Enqueue, EnqueueOptions } from "../Handler.ts"
import { KvError } from "../kv/KvError.ts"
import type { Transaction, Transactional } from "../kv/Namespace.ts"
import { isOwnedBy } from "../kv/TransactionOwner.ts"
import * as Execution from "./Execution.ts"
import * as History from "./History.ts"
import { checkSize, LimitError, type Loaded, maxWrites, parse, Records, retainedSeconds } from "./Records.ts"
import { isValidName, maxNameBytes } from "./WorkflowKeys.ts"

type Stored = Execution.Execution | undefined
type Once = Pick<EnqueueOptions, "idempotencyKey" | "onDuplicate">
type Signal = Extract<Execution.Event, { readonly _tag: "Signal" }>

export interface Options {
  /** The function's name. */
  readonly name: string
  readonly kv: Transactional
  /** The name of the namespace of `kv`, if it is known. */
  readonly namespace?: string | undefined
  readonly enqueue: Enqueue
  readonly cancel?: Cancel | undefined
  /** In Unix milliseconds. */
  readonly now: () => number
  /** Set in a function that runs workflows. */
  readonly startInline?: StartInline | undefined
}

interface StartOptions extends Pick<Execution.Start, "api" | "key"> {
  readonly parent?: Execution.Reference | undefined
}

export interface Starting {
  readonly address: Execution.Address
  readonly event: Execution.Event
  /** Applies the start, unless the execution has started already. */
  readonly join: (old: Stored, tx: Transaction) => Execution.Execution
}

/** Starts an execution without a job, or returns undefined if it needs one. See `Inline`. */
export type StartInline = (executions: Executions, starting: Starting) => Promise<Started | undefined>

export interface Started {
  readonly execution: Stored
  /** Whether this call has started it. */
  readonly isNew: boolean
  /** Set if it runs inline. Resolves with the execution as that run has left it, unless the run fails. */
  readonly concluded?: Promise<Stored> | undefined
}

const maxDelayMs = 30 * 86_400_000
/** Each step reads the record, so it keeps only small values. */
const maxInlinePayload = 2048
const maxInlineEnding = 6000
/** Most transactions have committed by then. */
const commitMs = 10
/** Outlasts any transaction. */
const fenceSeconds = 86_400

export const checkAddress = ({ id, workflow }: Execution.Address): void => {
  if (isValidName(workflow) && isValidName(id)) return
  throw new KvError("invalid", `a workflow's name and an execution's ID must each have 1 to ${maxNameBytes} bytes`)
}

/** Throws for an event that could never be stored. */
export const checkEvent = (event: Execution.Event): void => {
  if (event._tag === "Start") JSON.parse(checkSize("a workflow's payload", event.payload))
  if (event._tag !== "Signal") return

  checkSize("a deferred's name", event.name)
  checkSize("a deferred's result", JSON.stringify(event.outcome))
}

/** Whether an execution that has no run is still as it was. */
export const isSame = (current: Stored, known: Execution.Execution): current is Execution.Execution =>
  current?.incarnation === known.incarnation && current.runs === known.runs && current.state === known.state &&
  current.end?.state === known.end?.state

const makeIncarnation = (): string => crypto.randomUUID().replaceAll("-", "")

const lastStarts = /* @__PURE__ */ new WeakMap<Transaction, Promise<unknown>>()

export const hasStarted = (
  execution: Stored
): execution is Execution.Execution & { readonly state: Exclude<Execution.State, "unstarted"> } =>
  execution !== undefined && execution.state !== "unstarted"

const isResultOfChild = ({ incarnation, isEvent }: Signal): boolean => incarnation !== undefined && isEvent !== true

/** Returns the signal that gives a child's result to the parent with this incarnation. */
export const toResultSignal = (child: Execution.Address, ending: History.Ending, incarnation: string): Signal => ({
  _tag: "Signal",
  name: History.nameOfChild(child),
  outcome: ending.result,
  failedIn: ending.failedIn,
  incarnation
})

const findRefusal = (
  { end, signalBytes = 0, signals, state }: Execution.Execution,
  { outcome }: Signal
): LimitError | undefined => {
  if (state === "unstarted" && signals >= Execution.maxEarlySignals) {
    return new LimitError(`an execution takes ${Execution.maxEarlySignals} signals before its start`)
  }
  const isFull = end === undefined && signalBytes + JSON.stringify(outcome).length > Execution.maxHistoryBytes
  return isFull ? new LimitError(`an execution's signals exceed ${Execution.maxHistoryBytes} bytes`) : undefined
}

const attach = (execution: Execution.Execution, parent: Execution.Reference): Execution.Execution => {
  const { end, parents } = execution
  if (end !== undefined || parents.some(({ incarnation }) => incarnation === parent.incarnation)) return execution
  if (parents.length < Execution.maxParents) return { ...execution, parents: [...parents, parent] }
  throw new LimitError(`at most ${Execution.maxParents} workflows can wait for one execution`)
}

export class Executions extends Records {
  readonly now: () => number
  readonly namespace: string | undefined
  readonly #options: Options

  constructor(options: Options) {
    super(options.kv, options.name)
    this.now = options.now
    this.namespace = options.namespace
    this.#options = options
  }

  /** Delivers an event at the time `at`, or earlier if that is too far off for the queue. */
  async enqueue({ event, id, takesOver, workflow }: Execution.Message, at = 0, once: Once = {}): Promise<string> {
    const delayMs = Math.max(0, Math.min(maxDelayMs, at - this.now()))
    const options = { path: WorkflowJob.path, delayMs, ...once }
    const message = { workflow, id, event, namespace: this.namespace, takesOver }
    return await this.#options.enqueue(this.#options.name, message, options)
  }

  /** Returns the job's ID. It is safe to repeat. */
  arm({ id, workflow }: Execution.Address, { at, key }: Execution.Alarm, once?: Once): Promise<string> {
    return this.enqueue({ workflow, id, event: { _tag: "Alarm", at } }, at, {
      idempotencyKey: key && `alarm/${key}`,
      ...once
    })
  }

  /** Removes the job of a timer that has lost its race, which could otherwise wait for a month. */
  async disarm(address: Execution.Address, alarm: Execution.Alarm): Promise<void> {
    await this.#options.cancel?.(this.#options.name, await this.arm(address, alarm))
  }

  async apply(old: Stored, event: Execution.Event, tx: Transaction): Promise<Stored> {
    const now = this.now()
    if (event._tag === "Start") return this.begin(old, event, tx)
    if (event._tag === "Signal") return this.#signal(old, event, tx)
    if (event._tag === "Adopt" && !hasStarted(old) && now >= event.until) {
      tx.put(this.keys.fence(event.fence), "", { expirationTtl: fenceSeconds })
    }
    if (old === undefined) return undefined

    switch (event._tag) {
      case "Interrupt":
        return event.incarnation === old.incarnation ? Execution.interrupt(old, event.mode, now) : old
      case "Resume":
        return Execution.resume(old, now)
      case "Pause": {
        const isDue = event.incarnation === old.incarnation && event.resumes === old.resumes
        return isDue ? (event.isPaused ? Execution.pause : Execution.resume)(old, now) : old
      }
      case "Alarm":
        return Execution.ring(old, event.at, now)
      case "Recover":
        return Execution.recover(old)
      case "Adopt":
      case "Terminate":
      case "Retry":
      case "Continue":
        return old
    }
  }

  #create(incarnation = makeIncarnation()): Execution.Execution {
    return Execution.create(incarnation, this.now())
  }

  /** Applies a start. Without `old`, it replaces any execution. */
  begin(old: Stored, { api, incarnation, key, payload }: Execution.Start, tx: Transaction): Execution.Execution {
    if (hasStarted(old)) return old
    const execution = { ...old ?? this.#create(incarnation), api, key }
    if (payload.length <= maxInlinePayload) return Execution.start(execution, payload, this.now())

    const outcome = { value: JSON.parse(payload) }
    this.putEntry(tx, execution.incarnation, { kind: "payload", name: "", at: this.now(), outcome })
    return Execution.start(execution, undefined, this.now())
  }

  async #signal(old: Stored, event: Signal, tx: Transaction): Promise<Stored> {
    const { failedIn, incarnation, name, outcome } = event
    const isForAnother = incarnation !== undefined && incarnation !== old?.incarnation
    if (isForAnother || old?.end !== undefined) return old

    const execution = old ?? this.#create()
    const number = execution.signals + 1
    const entry: History.Entry = { kind: "signal", name, at: this.now(), outcome, failedIn, number }
    if (await this.hasEntry(tx, execution.incarnation, History.idOf(entry))) return old

    // A parent must get some result, or it would wait forever.
    const refusal = findRefusal(execution, event)
    if (refusal !== undefined && !isResultOfChild(event)) throw refusal
    const defect = { name: refusal?.name, message: refusal?.message }
    const stored = refusal === undefined ? entry : { ...entry, outcome: { reasons: [{ defect }] } }
    const text = JSON.stringify(stored)
    this.putEntry(tx, execution.incarnation, stored, text)
    return Execution.signal(execution, Buffer.byteLength(text), this.now())
  }

  /** Resolves once the event is in a job, and in the store. A resume or a retry is left to its job. */
  async send(message: Execution.Message): Promise<void> {
    const { event } = message
    checkAddress(message)
    checkEvent(event)

    if (event._tag === "Signal" && !isResultOfChild(event)) {
      const known = await this.read(message)
      const refusal = known && findRefusal(known, event)
      const isRepeat = () =>
        this.hasEntry(this.kv, known?.incarnation ?? "", History.idOf({ kind: "signal", name: event.name }))
      if (refusal !== undefined && !await isRepeat()) throw refusal
    }

    await this.enqueue(message)
    if (event._tag !== "Resume" && event._tag !== "Retry") {
      await this.update(message, (old, tx) => this.apply(old, event, tx))
    }
  }

  /** Starts an execution unless it has started already. A `parent` will get its result as a signal. */
  async start(
    address: Execution.Address,
    payload: string,
    { api, key, parent }: StartOptions = {}
  ): Promise<Started> {
    const event = { _tag: "Start", payload, api, key, incarnation: makeIncarnation() } as const
    checkAddress(address)
    checkEvent(event)
    const join = (old: Stored, tx: Transaction): Execution.Execution => {
      const started = this.begin(old, event, tx)
      return parent === undefined ? started : attach(started, parent)
    }

    const inline = await this.#options.startInline?.(this, { address, event, join })
    if (inline !== undefined) return inline

    const known = await this.readResult(address)
    if (hasStarted(known)) {
      const execution = parent === undefined || known.end !== undefined ? known : await this.update(address, join)
      return { execution, isNew: false }
    }

    await this.enqueue({ ...address, event })
    const execution = await this.update(address, join)
    return { execution, isNew: execution?.incarnation === (known ?? event).incarnation }
  }

  /** Starts an execution if `tx` commits, and returns whether it is new. The job comes first, as always. */
  async startIn(
    tx: Transaction,
    { address, ...start }: Execution.Start & { readonly address: Execution.Address }
  ): Promise<boolean> {
    checkAddress(address)
    checkEvent({ _tag: "Start", ...start })
    if (!isOwnedBy(tx, this.kv)) {
      throw new KvError(
        "invalid",
        `a workflow can start only in a transaction of its "store": set that in function.json`
      )
    }

    if (hasStarted(parse(await tx.get<"text">(this.keys.execution(address))))) return false
    const fence = crypto.randomUUID()
    await tx.get(this.keys.fence(fence))
    const event = { _tag: "Adopt", fence, until: this.now() + Execution.adoptionMs } as const
    await this.enqueue({ ...address, event }, this.now() + commitMs)

    let isNew = false
    const update = () =>
      this.updateIn(tx, address, (old) => {
        isNew = !hasStarted(old)
        return this.begin(old, start, tx)
      })
    // Of two starts with one ID in a transaction, the second must see the first.
    const turn = Promise.resolve(lastStarts.get(tx)).then(update, update)
    lastStarts.set(tx, turn)
    await turn
    return isNew
  }

  /** Does nothing for an execution that has not started, or has ended. */
  async interrupt(address: Execution.Address, mode: "safe" | "unsafe"): Promise<void> {
    checkAddress(address)
    const known = await this.read(address)
    if (known === undefined || known.state === "unstarted" || known.end !== undefined) return
    await this.send({ ...address, event: { _tag: "Interrupt", mode, incarnation: known.incarnation } })
  }

  /** Records a result in `tx`. If nothing else is left to do, this also closes the execution. Otherwise, call `close`.
   * `isComplete` says whether `loaded` has all of its entries. */
  end(
    old: Execution.Execution,
    tx: Transaction,
    { failedIn, isComplete, loaded, result }: Pick<History.Ending, "failedIn" | "result"> & {
      readonly loaded: Loaded
      readonly isComplete: boolean
    }
  ): Execution.Execution {
    const payload = old.api === "plain" && old.payload === undefined ? this.findPayload(old, loaded) : undefined
    const ending: History.Ending = { result, failedIn, payload, ...History.toTimeline(loaded.entries) }
    const text = JSON.stringify(ending)
    const isInline = text.length <= maxInlineEnding
    const ended = Execution.end(old, result, isInline ? text : undefined)
    const isSmall = old.parents.length === 0 && loaded.keys.length <= maxWrites
    const closes = isComplete && isSmall && !Execution.isRetained(ended)
    if (!isInline) this.putEnding(tx, old.incarnation, text, closes)
    if (!closes) return ended
    for (const key of loaded.keys) tx.delete(key)
    return Execution.close(ended, this.now())
  }

  /** Sends an ended execution's result to its parents, and lets it expire. Only a failed one keeps its entries. It is safe to repeat. */
  async close(address: Execution.Address, execution: Execution.Execution): Promise<void> {
    const { end, incarnation, parents } = execution
    const ending = await this.readEnding(execution)
    if (ending === undefined || Execution.isFinal(execution.state)) return

    for (const { id, incarnation, workflow } of parents) {
      await this.send({ workflow, id, event: toResultSignal(address, ending, incarnation) })
    }
    await this.rewrite(address, execution, Execution.isRetained(execution) ? retainedSeconds : 0)
    await this.update(address, (old, tx) => {
      if (!isSame(old, execution)) return old
      if (end?.text === undefined) this.putEnding(tx, incarnation, JSON.stringify(ending), true)
      return Execution.close(old, this.now())
    })
  }

  /** Gives the entries of an ended execution a lifetime in seconds. Zero deletes them. */
  async rewrite(
    address: Execution.Address,
    execution: Execution.Execution,
    expirationTtl: number | undefined
  ): Promise<void> {
    const prefix = this.keys.entries(execution.incarnation)
    for await (const keys of this.pages(prefix, expirationTtl === 0 ? undefined : "text")) {
      await this.update(address, (old, tx) => {
        for (const { name, value } of isSame(old, execution) ? keys : []) {
          if (expirationTtl === 0) tx.delete(name)
          else tx.put(name, String(value), { expirationTtl })
        }
        return old
      })
    }
  }

  /** Deletes an execution that has had signals, but no start. One that has changed meanwhile is kept, and returned. */
  async discard(address: Execution.Address, { incarnation, signals }: Execution.Execution): Promise<Stored> {
    const { keys } = await this.load(incarnation)
    return this.update(address, (old, tx) => {
      if (old?.incarnation !== incarnation || old.state !== "unstarted" || old.signals !== signals) return old
      for (const key of keys) tx.delete(key)
      return undefined
    })
  }

  /** Ends an execution as cancelled, without running its compensations. */
  async terminate(address: Execution.Address, incarnation?: string): Promise<void> {
    const known = await this.read(address)
    if (known === undefined || known.incarnation !== (incarnation ?? known.incarnation)) return
    if (known.state === "unstarted") return void await this.discard(address, known)

    const loaded = await this.load(known.incarnation)
    const result: Execution.Outcome = { reasons: [{ interrupted: true }] }
    const ended = await this.update(address, (old, tx) => {
      if (old?.incarnation !== known.incarnation || old.end !== undefined) return old
      return this.end(Execution.resume(old, this.now()), tx, { result, loaded, isComplete: false })
    })
    if (ended?.incarnation === known.incarnation) await this.close(address, ended)
  }
}
