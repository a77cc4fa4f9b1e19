/** Runs a plain workflow's body on a journal, with Cloudflare's `step` object. */
import type * as Execution from "../Execution.ts"
import * as History from "../History.ts"
import type { Verdict } from "../Journal.ts"
import { Abandoned, type Ledger } from "../Ledger.ts"
import * as Attempts from "./Attempts.ts"
import { Events, type Waiter } from "./Events.ts"
import * as Races from "./Races.ts"
import { type Frame, Run } from "./Run.ts"
import * as Values from "./Values.ts"
import type {
  WorkflowEvent,
  WorkflowRollback,
  WorkflowStep,
  WorkflowStepConfig,
  WorkflowStepEvent
} from "./Workflows.ts"

export type Body = (event: WorkflowEvent, step: WorkflowStep) => unknown

type Callback = Attempts.Step["callback"]
type Rollback = WorkflowRollback<unknown>
type Arguments = [Callback, (Rollback | undefined)?] | [
  WorkflowStepConfig | undefined,
  Callback,
  (Rollback | undefined)?
]

interface Undo extends Rollback {
  readonly step: Pick<Attempts.Step, "config" | "name">
  outcome?: Execution.Outcome
}

const maxNameLength = 256

/** The names of the waits, which begin with their kind. */
export const prefixes = { do: "", sleep: "sleep ", waitForEvent: "event " } as const

class Steps {
  /** Those of the steps that have begun. */
  readonly undos: Array<Undo> = []
  readonly #run: Run
  readonly #events: Events
  readonly #body: Frame = { counter: new History.Counter() }

  constructor(run: Run) {
    this.#run = run
    this.#events = new Events(run.journal.ledger)
  }

  #name(kind: History.Kind, prefix: string, name: unknown): { readonly frame: Frame; readonly name: History.Name } {
    if (typeof name !== "string" || name.length > maxNameLength) {
      throw new TypeError(`a step needs a name, as text of up to ${maxNameLength} characters`)
    }
    const attempt = Attempts.current.getStore()
    const frame = attempt?.run === this.#run ? attempt : this.#body
    const parent = frame.within && History.idOf({ ...frame.within.name, retries: 0 })
    return { frame, name: frame.counter.next({ kind, name: prefix + name, parent }) }
  }

  /** A rollback is recorded before its step begins, because a step that fails may still have had its effect. */
  async do(label: string, ...rest: Arguments): Promise<unknown> {
    const [given, callback, rollback] = (typeof rest[0] === "function" ? [undefined, ...rest] : rest) as Exclude<
      Arguments,
      [Callback, unknown?]
    >
    if (typeof callback !== "function") throw new TypeError(`the step ${label} needs a callback`)
    const { journal } = this.#run
    const step = { ...this.#name("activity", prefixes.do, label), config: Attempts.toConfig(given), callback }
    if (rollback?.rollback !== undefined && step.frame.within !== undefined) {
      throw new TypeError(`the step ${label} is inside another, so give the rollback to that one`)
    }

    const undo: Undo | undefined = rollback?.rollback === undefined ? undefined : { ...rollback, step }
    const register = (): Promise<void> => {
      if (undo !== undefined) this.undos.push(undo)
      return journal.addUndo(step.name)
    }
    Attempts.toConfig(undo?.rollbackConfig)
    const hasBegun = undo !== undefined &&
      (journal.ledger.find({ kind: "undo", name: History.idOf(step.name) }) ?? journal.ledger.find(step.name)) !==
        undefined
    if (hasBegun) void register()

    const outcome = await Attempts.run(this.#run, {
      ...step,
      prepare: undo === undefined || hasBegun ? undefined : register
    })
    if (undo !== undefined) undo.outcome = outcome
    const error = Values.errorOf(outcome)
    if (error !== undefined) throw error
    return Values.valueOf(outcome)
  }

  async sleep(label: string, deadline: (now: number) => number): Promise<void> {
    if (Number.isNaN(deadline(0))) {
      throw new TypeError(`the sleep ${label} needs a Date, or a time in Unix milliseconds`)
    }
    const { frame, name } = this.#name("wait", prefixes.sleep, label)
    await this.#run.ask(frame, { name, deadline })
  }

  async waitForEvent(label: string, waiter: Waiter, timeout: unknown): Promise<WorkflowStepEvent> {
    const { type } = waiter
    if (typeof type !== "string") throw new TypeError(`the wait ${label} needs the type of its event`)
    const ms = Values.toMillis(timeout)
    const { frame, name } = this.#name("wait", prefixes.waitForEvent, label)
    this.#events.waiters.add(waiter)
    const { signal } = await this.#run.ask(frame, {
      name,
      deadline: (now) => now + ms,
      findSignal: () => this.#events.find(waiter)
    })
    this.#events.waiters.delete(waiter)

    const event = signal === undefined ? undefined : this.#events.take(signal)
    if (event === undefined) throw Attempts.timeoutError(ms)
    return {
      type,
      timestamp: new Date(event.at),
      payload: Values.valueOf(event.outcome) as WorkflowStepEvent["payload"]
    }
  }
}

const toStep = (steps: Steps, { journal }: Run): WorkflowStep =>
  ({
    do: (name: string, ...rest: Arguments) => Races.follow(steps.do(name, ...rest)),
    sleep: (name, duration) => Races.follow(steps.sleep(name, (now) => now + Values.toMillis(duration))),
    sleepUntil: (name, time) => Races.follow(steps.sleep(name, () => Number(time))),
    waitForEvent: (name, { timeout = "24 hours", type }) => {
      const waiter = { type, since: journal.time, ...Races.makeInterest() }
      return Races.follow(steps.waitForEvent(name, waiter, timeout), waiter)
    }
  }) as WorkflowStep

/** Runs the rollbacks in the reverse order of their steps' starts. One that fails ends the execution, which an operator
 * can then retry from there. */
const rollBack = async (
  run: Run,
  undos: ReadonlyArray<Undo>,
  failure: Execution.Outcome
): Promise<Execution.Outcome> => {
  const { ledger } = run.journal
  const frame = { counter: new History.Counter(), isRollback: true }
  const positionOf = ({ step }: Undo): number =>
    ledger.find({ kind: "undo", name: History.idOf(step.name) })?.position ?? Infinity
  const error = Values.errorOf(failure) ?? new Error("the workflow has failed")

  for (
    const { outcome, rollback, rollbackConfig, step } of undos.toSorted((a, b) => positionOf(a) - positionOf(b) || 0)
      .reverse()
  ) {
    const stepName = step.name.name
    const callback: Callback = async ({ signal }) =>
      void await rollback({ ctx: Attempts.contextOf(step, signal), error, output: Values.valueOf(outcome), stepName })
    const name = { ...step.name, name: `roll back ${stepName}` }
    const result = await Attempts.run(run, { frame, name, callback, config: Attempts.toConfig(rollbackConfig) })
    const cause = Values.errorOf(result)
    if (cause === undefined) continue
    return Values.fail({
      name: "RollbackError",
      message: `cannot roll back ${stepName} after "${error.message}": ${cause.message}`
    })
  }
  return failure
}

export const run = async (body: Body, ledger: Ledger): Promise<Verdict> => {
  const { address: { id, workflow }, began, executions } = ledger.options
  if (began.api !== "plain") {
    throw new Abandoned(`an Effect workflow began it: give the class ${workflow} another name, and restore that one`)
  }

  const log = (error: unknown): void => console.warn(`the workflow ${workflow} ${id} failed:`, error)
  const unwind = async (failure: Execution.Outcome): Promise<void> => {
    await self.endBody({ keepsSteps: false })
    const result = await rollBack(self, steps.undos, failure)
    if (journal.hasNewError(result)) log(Values.errorOf(result))
    journal.end(result)
  }
  const self = new Run(ledger, (failure) => void unwind(failure))
  const { journal } = self
  const steps = new Steps(self)

  const finish = async (outcome: Execution.Outcome, error?: unknown): Promise<void> => {
    if (journal.isEnding) return
    self.hasReturned = true
    self.arrive("end")
    if (journal.isClosed) return
    if ("reasons" in outcome) {
      if (!journal.hasFailed) log(error ?? Values.errorOf(outcome))
      return journal.fail(outcome)
    }
    if (!journal.succeed()) return
    await self.endBody({ keepsSteps: true })
    journal.end(outcome)
  }
  const payload = Values.decode(JSON.parse(executions.findPayload(began, ledger.loaded) ?? "-1"))
  const event = {
    payload,
    timestamp: new Date(began.startedAt),
    instanceId: id,
    workflowName: workflow
  } as WorkflowEvent
  void Promise.try(body, event, toStep(steps, self)).then(
    (value) => finish(Values.succeed("the workflow's result", value)),
    (error: unknown) => finish(Values.fail(error), error)
  )
  return await journal.run().finally(() => self.close())
}
