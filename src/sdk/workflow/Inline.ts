/** Runs a new execution in the instance that starts it, which saves a short workflow its job.
 *
 * The start's commit takes the lock, and writes a `WorkflowTicket`. That key stands in for the job: it is deleted only
 * once whatever remains has a job, and a node replaces it with one if the run is lost. The gateway refuses the commit
 * unless the run may take a job's place, and the start then enqueues one. */
import * as RouterLink from "../../contract/protocol/RouterLink.ts"
import type * as WorkflowTicket from "../../contract/protocol/WorkflowTicket.ts"
import type { Context } from "../Handler.ts"
import { KvError } from "../kv/KvError.ts"
import * as Delivery from "./Delivery.ts"
import * as Execution from "./Execution.ts"
import { type Executions, hasStarted, type Started, type Starting, type StartInline } from "./Executions.ts"
import * as Tickets from "./Tickets.ts"

type Stored = Execution.Execution | undefined

/** Returns the code of a workflow that this function runs. */
export type FindReplay = (workflow: string) => ((call: Context) => Delivery.Job["replay"]) | undefined

interface Run extends Starting {
  readonly executions: Executions
  readonly call: Context
  readonly replay: Delivery.Job["replay"]
  /** Resolves with undefined if the execution needs a job. */
  readonly started: PromiseWithResolvers<Started | undefined>
}

/** After a refusal, starts go straight to the queue for this long. */
const refusedMs = 1000
/** As after the first failure of a job. */
const retryMs = 1000
const firstBackoffMs = 50
const maxBackoffMs = 2000

/** Gives the execution a job after a failure. If that takes until the deadline, the gateway reports the ticket. */
const giveUp = async ({ address, call, executions }: Run, event: Execution.Event): Promise<void> => {
  const message = { ...address, event, takesOver: call.callId }
  const at = executions.now() + retryMs
  for (let delayMs = firstBackoffMs; executions.now() + delayMs < call.deadline;) {
    await new Promise((resolve) => setTimeout(resolve, delayMs))
    try {
      return await Tickets.exchange(executions, message, at)
    } catch (error) {
      console.debug("cannot give an execution a job", error)
      delayMs = Math.min(maxBackoffMs, 2 * delayMs)
    }
  }
}

/** Makes the start's commit. Returns the execution if it is new, and this run has its lock. */
const begin = async (run: Run, concluded: Promise<Stored>): Promise<Stored> => {
  const { address, call: { callId, deadline }, event, executions, join, started } = run
  const lock = { job: callId, token: callId, until: deadline }
  let mayHaveTicket = false
  try {
    const execution = await executions.update(address, (old, tx) => {
      mayHaveTicket = !hasStarted(old)
      if (!mayHaveTicket) return join(old, tx)
      tx.put(executions.keys.ticket(lock.token), JSON.stringify(address satisfies WorkflowTicket.Ticket))
      return Execution.claim(join(old, tx), lock, executions.now())
    })
    const isNew = execution?.lock?.token === lock.token
    started.resolve({ execution, isNew, concluded: isNew ? concluded : undefined })
    return isNew ? execution : undefined
  } catch (error) {
    if (error instanceof KvError && error.code === "overloaded") return void started.resolve(undefined)

    started.reject(error)
    // The commit may still take effect. A job that repeats the start either finds that lock, or makes the commit conflict.
    if (mayHaveTicket && error instanceof KvError && error.code === "unavailable") await giveUp(run, event)
    return undefined
  }
}

const execute = async (run: Run): Promise<void> => {
  const { address, call: { callId: id, deadline, signal }, executions, replay } = run
  const concluded = Promise.withResolvers<Stored>()
  const began = await begin(run, concluded.promise)
  if (began === undefined) return

  // The caller goes first, because it may only be waiting for the start.
  await new Promise(setImmediate)
  const message = { ...address, event: { _tag: "Continue" } } as const
  try {
    await Delivery.runInline({ executions, message, id, deadline, signal, replay }, began, concluded.resolve)
  } catch (error) {
    console.error(`an execution continues in a job (${address.id}):`, error)
    await giveUp(run, { _tag: "Recover" })
  }
}

/** Call it while the function loads. */
export const make = (findReplay: FindReplay): StartInline => {
  const instance: RouterLink.Instance<Context> | undefined = Reflect.get(process, RouterLink.instance)?.()
  let refusedUntil = -Infinity

  return async (executions, starting) => {
    const replayIn = findReplay(starting.address.workflow)
    if (replayIn === undefined || executions.now() < refusedUntil) return undefined

    const started = Promise.withResolvers<Started | undefined>()
    const work = (call: Context) => execute({ ...starting, executions, call, replay: replayIn(call), started })
    if (instance?.detach?.(work) !== true) return undefined

    const result = await started.promise
    if (result === undefined) refusedUntil = executions.now() + refusedMs
    return result
  }
}
