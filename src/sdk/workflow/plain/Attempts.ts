/** Runs a step's callback until it succeeds or has no attempts left. Each attempt is an entry of the journal. */
import { AsyncLocalStorage } from "node:async_hooks"
import { within } from "../Delivery.ts"
import type * as Execution from "../Execution.ts"
import * as History from "../History.ts"
import type { Request } from "../Requests.ts"
import type { Frame, Run } from "./Run.ts"
import * as Values from "./Values.ts"
import type { WorkflowStepConfig, WorkflowStepContext } from "./Workflows.ts"

export interface Step {
  readonly frame: Frame
  readonly name: History.Name
  readonly config: Config
  readonly callback: (ctx: WorkflowStepContext) => unknown
  /** Resolves once its first attempt may run. */
  readonly prepare?: (() => Promise<void>) | undefined
}

export interface Config extends WorkflowStepConfig {
  readonly retries: Required<NonNullable<WorkflowStepConfig["retries"]>>
  readonly timeout: NonNullable<WorkflowStepConfig["timeout"]>
}

/** The attempt that the code runs in, if any. */
export const current: AsyncLocalStorage<Frame & { readonly run: Run }> = new AsyncLocalStorage()

/** An attempt that has timed out gets this long to stop, so that it does not overlap the next one. */
const graceMs = 30_000
/** Leaves time to store an attempt's failure before its call times out. */
const marginMs = 500
const stopped = {
  name: "InstanceStoppedError",
  message: "the function's instance has stopped ten times during the step"
}

const factors = {
  constant: () => 1,
  linear: (attempt: number) => attempt,
  exponential: (attempt: number) => 2 ** (attempt - 1)
}

/** Applies the defaults, and throws for a setting that is not understood. */
export const toConfig = ({ retries = {}, timeout = "10 minutes", ...rest }: WorkflowStepConfig = {}): Config => {
  const { backoff = "exponential", delay = 10_000, limit = 5 } = retries
  const unknown = [
    ...Object.keys(rest),
    ...Object.keys(retries).filter((key) => !["backoff", "delay", "limit"].includes(key))
  ]
    .find((key) => key !== "sensitive")
  if (unknown !== undefined) throw new TypeError(`a step has no setting "${unknown}"`)
  if (!(limit >= 0) || !Object.hasOwn(factors, backoff)) {
    throw new TypeError("retries needs a limit of 0 or more, and a constant, linear or exponential backoff")
  }
  for (const duration of [timeout, delay]) if (typeof duration !== "function") Values.toMillis(duration)
  return { retries: { limit, delay, backoff }, timeout }
}

export const timeoutError = (ms: number, advice = ""): Error =>
  Object.assign(new Error(`timed out after ${ms} ms${advice}`), { name: "WorkflowTimeoutError" })

export const contextOf = (
  { config, name }: Pick<Step, "config" | "name">,
  signal: AbortSignal
): WorkflowStepContext => ({
  step: { name: name.name, count: name.count ?? 1 },
  attempt: (name.retries ?? 0) + 1,
  config,
  signal
})

const call = async (run: Run, step: Step, request: Request, controller: AbortController): Promise<unknown> => {
  const leftMs = (): number => run.journal.ledger.options.stopAt - marginMs - run.journal.now()
  const wantedMs = Values.toMillis(step.config.timeout)
  const limitMs = Math.min(wantedMs, Math.floor(leftMs()))
  const frame = { run, counter: new History.Counter(), within: request }
  const running = current.run(frame, () => Promise.try(step.callback, contextOf(step, controller.signal)))
  const result = await within(limitMs, running.then((value) => ({ value })))
  if (result !== undefined) return result.value

  const error = timeoutError(limitMs, limitMs < wantedMs ? ", at the end of its call: raise --timeout" : "")
  controller.abort(error)
  const isLast = (step.name.retries ?? 0) >= step.config.retries.limit
  if (!isLast) await within(Math.min(graceMs, leftMs()), Promise.allSettled([running]))
  throw error
}

/** Returns the time of the next attempt, if there is one. */
const findRetry = async (run: Run, step: Step, error: unknown, signal: AbortSignal): Promise<number | undefined> => {
  const { backoff, delay, limit } = step.config.retries
  const ctx = contextOf(step, signal)
  const { isNonRetryable, name } = Object(error)
  if (ctx.attempt > limit || isNonRetryable === true || [stopped.name, "NonRetryableError"].includes(name)) {
    return undefined
  }
  const delayMs = typeof delay === "function"
    ? Values.toMillis(await delay({ ctx, error: Object(error) }))
    : Values.toMillis(delay) * factors[backoff](ctx.attempt)
  return Math.min(Number.MAX_SAFE_INTEGER, run.journal.now() + delayMs)
}

/** Fails a step whose instance keeps stopping. A stop uses none of its attempts, because another call may be the cause.
 * The jobs' random backoff soon separates the two. */
const countStop = async ({ journal }: Run, { name }: Request): Promise<void> => {
  const { attempts, lock } = journal.ledger.options.began
  if (lock?.isTakeover !== true || attempts <= 1) return
  const mark = History.marksOf(name).find((each) => journal.ledger.find(each) === undefined)
  if (mark === undefined) throw Object.assign(new Error(stopped.message), stopped)
  await journal.store({ ...mark, at: journal.now() })
}

const attempt = async (run: Run, step: Step, request: Request): Promise<void> => {
  const { journal } = run
  const { address } = journal.ledger.options
  const controller = new AbortController()
  const subject = `the step ${History.abridge(step.name.name)}`
  const log = (error: unknown): void =>
    console.warn(
      `${subject} of ${address.workflow} ${address.id} failed in attempt ${(step.name.retries ?? 0) + 1}:`,
      error
    )

  try {
    await countStop(run, request)
    await step.prepare?.()
    const value = await call(run, step, request, controller)
    const outcome = Values.succeed(`the result of ${subject}`, value)
    if ("reasons" in outcome) log(Values.errorOf(outcome))
    journal.finish(request, { outcome })
  } catch (error) {
    log(error)
    const fields = await findRetry(run, step, error, controller.signal).then(
      (retryAt) => ({ outcome: Values.fail(error), retryAt }),
      (invalid: unknown) => {
        log(invalid)
        return { outcome: Values.fail(invalid) }
      }
    )
    journal.finish(request, fields)
  }
}

/** Resolves with the outcome of the last attempt. */
export const run = async (self: Run, step: Step): Promise<Execution.Outcome> => {
  for (let retries = 0;; retries++) {
    const name = { ...step.name, retries }
    const own = { ...step, name, prepare: retries === 0 ? step.prepare : undefined }
    const begin = (request: Request): void => void attempt(self, own, request)
    const { outcome = {}, retryAt } = await self.ask(step.frame, { name, begin })
    if (retryAt === undefined) return outcome

    const wait = step.frame.counter.next({ kind: "wait", name: `retry ${name.name}`, parent: name.parent })
    await self.ask(step.frame, { name: wait, deadline: () => retryAt })
  }
}
