/** The gateway's side of `TaskLink`. It gives each task the files, variables and secrets that an instance of the same
 * version would get, and masks the secrets in the task's output.
 *
 * Invariants: M5 (the number of tasks is bounded, and each pipe has at most one unacknowledged chunk). */
import { setTimeout as sleep } from "node:timers/promises"
import * as Launch from "../../functions/Launch.ts"
import * as Lifecycle from "../../functions/Lifecycle.ts"
import type * as Executor from "../../functions/protocol/Executor.ts"
import type * as Link from "../../functions/protocol/Link.ts"
import * as TaskLink from "../../functions/protocol/TaskLink.ts"
import type { Dispatcher } from "../dispatch/Dispatcher.ts"
import { OutputMask } from "./OutputMask.ts"

const maxTasks = 128

type Environment = Readonly<Record<string, string>>

interface State {
  readonly post: (event: TaskLink.Event) => void
  /** Callbacks for the chunks that the control plane has not acknowledged, oldest first. */
  readonly unread: Array<() => void>
  running?: Executor.Task
  isStopped: boolean
}

export class TaskRelay {
  readonly #dispatcher: Dispatcher
  readonly #tasks = new Map<number, State>()

  constructor(dispatcher: Dispatcher) {
    this.#dispatcher = dispatcher
  }

  receive({ body, task }: TaskLink.Message<TaskLink.Request>): void {
    if (body._tag === "Read") return this.#tasks.get(task)?.unread.shift()?.()
    if (body._tag === "Stop") return stop(this.#tasks.get(task))
    const post = (body: TaskLink.Event): void => this.#dispatcher.local.post({ _tag: "Task", task, body })
    const state: State = { post, unread: [], isStopped: false }
    this.#tasks.set(task, state)
    void (body._tag === "Run" ? this.#run(body, state) : this.#replace(body.name, state))
      .catch((error: Error) => TaskLink.failed(`could not start: ${error.message}`))
      .then((exit) => {
        this.#tasks.delete(task)
        post({ _tag: "Ended", exit })
      })
  }

  async #run(request: TaskLink.Request & { readonly _tag: "Run" }, state: State): Promise<TaskLink.Exit> {
    const { local } = this.#dispatcher
    const { isStreamed, manifest } = request
    if (this.#tasks.size > maxTasks) throw new Error(`the node has reached its limit of ${maxTasks} commands`)
    const bundlePath = await local.bundle(manifest)
    if (!Launch.isLaunchFile(bundlePath)) throw new Error("the version is not an app; deploy it with --runtime process")
    if (state.isStopped) return TaskLink.stopped
    let masks = { stdout: new OutputMask([]), stderr: new OutputMask([]) }
    const forward = async ({ data, stream }: TaskLink.Output): Promise<void> => {
      if (state.isStopped || data.length === 0) return
      // Copy the bytes, because a `Buffer` may be a view of a pool that holds unrelated data.
      state.post({ _tag: "Output", stream, data: new Uint8Array(data) })
      await new Promise<void>((read) => state.unread.push(read))
    }
    const start = (secrets: Environment): Promise<Executor.Task> => {
      masks = { stdout: new OutputMask(Object.values(secrets)), stderr: new OutputMask(Object.values(secrets)) }
      return local.executor.run({
        ...manifest,
        ...request,
        bundlePath,
        env: { ...local.env, ...manifest.env, ...secrets },
        onStarted: () => state.post({ _tag: "Started" }),
        onOutput: isStreamed ? ({ data, stream }) => forward({ stream, data: masks[stream].write(data) }) : undefined
      })
    }
    // A background process is stopped when a secret changes, and is then started again with the new value.
    const onChange = isStreamed ? undefined : () => stop(state)
    state.running = await (local.secrets?.start(manifest, start, onChange) ?? start({}))
    if (state.isStopped) stop(state)
    const exit = await state.running.exited
    for (const stream of ["stdout", "stderr"] as const) await forward({ stream, data: masks[stream].flush() })
    return exit
  }

  async #replace(name: string, state: State): Promise<TaskLink.Exit> {
    for (const pool of this.#dispatcher.pools.values()) {
      const slots = [...pool.slots]
      if (pool.manifest.name !== name || slots.length === 0 || pool.retired || pool.isReplaced || pool.isStandby) {
        continue
      }
      if (!await this.#isStable(pool.manifest)) return TaskLink.failed("a new instance did not start and keep running")
      for (const slot of slots) {
        if (state.isStopped) return TaskLink.stopped
        if (slot.outdated || !pool.slots.includes(slot)) continue
        const error = await pool.replace(slot)
        if (error !== undefined) return TaskLink.failed(`a new instance did not start (${error.reason})`)
        state.post({ _tag: "Started" })
      }
    }
    return { kind: "exited", code: 0, message: "" }
  }

  /** Watches an instance that receives no calls, as a deploy does. An app without a health check may listen first, and
   * only then find that it cannot reach its database. */
  async #isStable(manifest: Link.Version): Promise<boolean> {
    if (manifest.options?.runtime === undefined || manifest.options.health !== undefined) return true
    const { local } = this.#dispatcher
    const bundlePath = await local.bundle(manifest)
    const start = (secrets: Environment) =>
      local.executor.start({ ...manifest, bundlePath, env: { ...local.env, ...manifest.env, ...secrets } })
    const instance = await (local.secrets?.start(manifest, start) ?? start({})).catch((error: Error) => {
      const { name, version } = manifest
      local.log("error", "could not start an instance", { function: name, version, cause: error.message })
    })
    if (instance === undefined) return false
    const exit = await Promise.race([instance.exited, sleep(Lifecycle.stableMs)])
    await instance.stop("the check has ended")
    return exit === undefined
  }
}

const stop = (state: State | undefined): void => {
  if (state === undefined) return
  state.isStopped = true
  for (const read of state.unread.splice(0)) read()
  void state.running?.stop("stopped")
}
