/** The binding of a plain workflow, such as `env.ORDERS`. It uses the store and the job queue, and runs none of the code. */
import type { Transaction } from "../../kv/Namespace.ts"
import type * as Execution from "../Execution.ts"
import type { Executions } from "../Executions.ts"
import * as History from "../History.ts"
import * as Rewind from "../Rewind.ts"
import * as Events from "./Events.ts"
import { prefixes } from "./Replay.ts"
import * as Values from "./Values.ts"
import type { InstanceStatus, Workflow, WorkflowInstance, WorkflowInstanceCreateOptions } from "./Workflows.ts"

const maxBatch = 100
const isId = (id: unknown): boolean => typeof id === "string" && /^\w[\w-]{0,99}$/.test(id)
/** It only helps Cloudflare to place an instance. */
const createOptions = ["id", "params", "locationHint"]

const statuses: Readonly<Record<Execution.State, InstanceStatus["status"]>> = {
  unstarted: "waiting",
  running: "running",
  waiting: "waiting",
  suspended: "paused",
  succeeded: "complete",
  failed: "errored",
  cancelled: "terminated"
}

/** Only its ID is enumerable, so a step can return it. */
class Instance implements WorkflowInstance {
  readonly id: string
  readonly #executions: Executions
  readonly #address: Execution.Address

  constructor(executions: Executions, address: Execution.Address) {
    this.id = address.id
    this.#executions = executions
    this.#address = address
  }

  async find(): Promise<Execution.Execution> {
    const execution = isId(this.id) ? await this.#executions.readResult(this.#address) : undefined
    if (execution !== undefined && execution.state !== "unstarted") return execution
    throw new Error(`instance.not_found: the workflow ${this.#address.workflow} has no instance with this ID`)
  }

  async #findUnfinished(action: string): Promise<Execution.Execution> {
    const execution = await this.find()
    if (execution.end === undefined) return execution
    throw new Error(`instance.cannot_${action}: the instance ${this.id} has ended`)
  }

  #send(event: Execution.Event): Promise<void> {
    return this.#executions.send({ ...this.#address, event })
  }

  async status(): Promise<InstanceStatus> {
    const execution = await this.find()
    const { end, isPaused, state } = execution
    const result = (await this.#executions.readEnding(execution))?.result
    const error = end?.state === "failed" ? Values.errorOf(result) : undefined
    return {
      status: isPaused === true && state === "running" && end === undefined
        ? "waitingForPause"
        : statuses[end?.state ?? state],
      output: Values.valueOf(result) ?? null,
      error: error && { name: error.name, message: error.message }
    }
  }

  async sendEvent({ payload, type }: Parameters<WorkflowInstance["sendEvent"]>[0]): Promise<void> {
    if (typeof type !== "string" || type.length > 100) {
      throw new TypeError("an event needs a type of up to 100 characters")
    }
    const outcome = { value: JSON.parse(Values.encode("an event's payload", payload)) }
    const { incarnation } = await this.#findUnfinished("send_event")
    await this.#send({ _tag: "Signal", name: Events.nameOf(type), outcome, incarnation, isEvent: true })
  }

  async pause(): Promise<void> {
    const { incarnation, resumes } = await this.#findUnfinished("pause")
    await this.#send({ _tag: "Pause", incarnation, resumes, isPaused: true })
  }

  async resume(): Promise<void> {
    const { incarnation, isPaused, resumes } = await this.find()
    if (isPaused === true) await this.#send({ _tag: "Pause", incarnation, resumes, isPaused: false })
  }

  async terminate({ rollback = false } = {}): Promise<void> {
    const { incarnation } = await this.#findUnfinished("terminate")
    await (rollback
      ? this.#executions.interrupt(this.#address, "safe")
      : this.#replace({ _tag: "Terminate", incarnation }))
  }

  async #replace(event: Execution.Event): Promise<void> {
    const message = { ...this.#address, event }
    await this.#executions.enqueue(message)
    await Rewind.apply(this.#executions, message)
  }

  async restart({ from }: Parameters<WorkflowInstance["restart"]>[0] = {}): Promise<void> {
    const execution = await this.find()
    const { incarnation, runs } = execution
    if (from === undefined) {
      return this.#replace({
        _tag: "Terminate",
        incarnation,
        restartsWith: await this.#executions.readPayload(execution)
      })
    }

    const { count, name, type = "do" } = from
    const id = History.idOf({ kind: type === "do" ? "activity" : "wait", name: prefixes[type] + name, count })
    const { obstacle } = execution.state === "failed"
      ? await Rewind.planFor(this.#executions, execution, id)
      : { obstacle: "only an instance that has failed keeps its steps" }
    if (obstacle !== undefined) throw new Error(`instance.cannot_restart: ${obstacle}`)
    await this.#replace({ _tag: "Retry", incarnation, runs, from: id })
  }
}

/** `check` rejects if no function runs the workflow in this namespace. */
export const make = (executions: Executions, workflow: string, check: () => Promise<void>): Workflow => {
  const prepare = (options: WorkflowInstanceCreateOptions = {}) => {
    const { id = crypto.randomUUID(), params = {} } = options
    const unknown = Object.keys(options).find((key) => !createOptions.includes(key))
    if (unknown !== undefined) {
      throw new TypeError(`create() has no option "${unknown}": expected "id", and "params" for the input`)
    }
    if (!isId(id)) {
      throw new TypeError("instance.invalid_id: an ID has up to 100 letters, digits, hyphens and underscores")
    }
    return { address: { workflow, id }, payload: Values.encode("a workflow's params", params) }
  }
  const start = async (
    { address, payload }: ReturnType<typeof prepare>,
    tx?: Transaction
  ): Promise<Instance | undefined> => {
    await check()
    const isNew = typeof tx !== "object" || tx === null
      ? (await executions.start(address, payload, { api: "plain" })).isNew
      : await executions.startIn(tx, { address, payload, api: "plain" })
    return isNew ? new Instance(executions, address) : undefined
  }

  return {
    create: async (options, tx) => {
      const prepared = prepare(options)
      const instance = await start(prepared, tx)
      if (instance !== undefined) return instance
      throw new Error(`instance.already_exists: the workflow ${workflow} has an instance ${prepared.address.id}`)
    },
    createBatch: async (batch, tx) => {
      if (!Array.isArray(batch) || batch.length > maxBatch) {
        throw new TypeError(`createBatch() takes a list of up to ${maxBatch}`)
      }
      const started = await Promise.all(batch.map((each) => prepare(each)).map((each) => start(each, tx)))
      return started.filter((instance) => instance !== undefined)
    },
    get: async (id) => {
      const instance = new Instance(executions, { workflow, id })
      await instance.find()
      return instance
    }
  }
}
