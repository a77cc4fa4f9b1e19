/** The gateway's side of `TaskLink`. It gives each task the files, variables and secrets that an instance of the same
 * version would get, and masks the secrets in the task's output.
 *
 * Invariants: M5 (the number of tasks is bounded, and each pipe has at most one unacknowledged chunk). */
import { setTimeout as sleep } from "node:timers/promises"
import * as Launch from "../../../contract/Launch.ts"
import type { GatewayApi } from "../../../contract/LinkApi.ts"
import * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as TaskLink from "../../../contract/protocol/TaskLink.ts"
import * as Stability from "../../../contract/Stability.ts"
import type * as Channel from "../../../os/Channel.ts"
import * as Versions from "../../../platform/stored/Versions.ts"
import type { Pool } from "../dispatch/Call.ts"
import type { Dispatcher } from "../dispatch/Dispatcher.ts"
import { copyEnv, defaultEnvOf, isInterrupted } from "../instances/InstanceStart.ts"
import { OutputMask, OutputWatch } from "./OutputMask.ts"
import * as ReleaseTask from "./ReleaseTask.ts"

type Prepared = Pick<Executor.StartSpec, "env" | "volume">

const maxTasks = 128
/** A typed letter may be the first of a secret, so a terminal gets the held bytes if no more follow within this time. */
const echoMs = 30
const done: TaskLink.Exit = { kind: "exited", code: 0, message: "" }

type Environment = Readonly<Record<string, string>>

type Reply = Channel.Reply<GatewayApi["task"]>

export class TaskRelay {
  readonly #dispatcher: Dispatcher
  readonly #inputs = new Map<string, Executor.Task>()
  #count = 0

  constructor(dispatcher: Dispatcher) {
    this.#dispatcher = dispatcher
  }

  async start(request: TaskLink.Request, reply: Reply): Promise<void> {
    this.#count++
    const exit = await this.#handle(request, reply)
      .catch((error: Error) => TaskLink.failed(`could not start: ${error.message}`))
    this.#count--
    reply.end(exit)
  }

  async write({ data, input }: TaskLink.Input): Promise<boolean> {
    return await this.#inputs.get(input)?.write(data) ?? false
  }

  #handle(request: TaskLink.Request, reply: Reply): Promise<TaskLink.Exit> {
    if (request._tag === "Run") return this.#run(request, reply)
    if (request._tag === "Replace") return this.#replace(request.name, reply)
    const { volumes } = this.#dispatcher.local
    if (request._tag === "Release") return volumes.release(request.name).then(() => done)
    return volumes.inherit(request.name, request.paths).then((error) =>
      error === undefined ? done : TaskLink.failed(error)
    )
  }

  async #run(request: TaskLink.Run, reply: Reply): Promise<TaskLink.Exit> {
    const { local } = this.#dispatcher
    const { isStreamed, manifest } = request
    if (this.#count > maxTasks) throw new Error(`the node has reached its limit of ${maxTasks} commands`)
    const bundlePath = await local.bundle(manifest)
    const isExport = request.label === "release" && request.command === undefined
    if (!isExport && !Launch.isLaunchFile(bundlePath)) {
      throw new Error("the version is not an app; deploy it with --runtime process")
    }
    if (reply.isCanceled) return TaskLink.stopped
    const task: { running?: Executor.Task; isStopped: boolean } = { isStopped: false }
    const stop = reply.onCancel = (): void => {
      task.isStopped = true
      void task.running?.stop("stopped")
    }
    let masks = { stdout: new OutputMask([]), stderr: new OutputMask([]) }
    const forward = async ({ data, stream }: TaskLink.Output): Promise<void> => {
      if (data.length === 0) return
      // Copy the bytes, because a `Buffer` may be a view of a pool that holds unrelated data.
      await new Promise<void>((read) => reply.write({ _tag: "Output", stream, data: new Uint8Array(data) }, read))
    }
    let echo: NodeJS.Timeout | undefined
    const onOutput = async ({ data, stream }: TaskLink.Output): Promise<void> => {
      if (stream === "stdout") clearTimeout(echo)
      await forward({ stream, data: masks[stream].write(data) })
      if (request.isTerminal !== true || stream !== "stdout") return
      echo = setTimeout(() => void forward({ stream, data: masks[stream].flush() }), echoMs)
    }
    const maskOf = (stream: TaskLink.Output["stream"], secrets: ReadonlyArray<string>) =>
      new (request.unmasked?.includes(stream) === true ? OutputWatch : OutputMask)(secrets)
    const run = (launch: Prepared, secrets: ReadonlyArray<string>): Promise<Executor.Task> => {
      masks = { stdout: maskOf("stdout", secrets), stderr: maskOf("stderr", secrets) }
      const onStarted = () => reply.write({ _tag: "Started" })
      const output = { onStarted, onOutput: isStreamed ? onOutput : undefined }
      const spec = { ...manifest, ...request, ...launch, ...output, bundlePath }
      return isExport ? ReleaseTask.start(local, manifest, spec) : local.executor.run(spec)
    }
    // A background process is stopped when a secret changes, and is then started again with the new value.
    const onChange = isStreamed ? undefined : stop
    task.running = await this.#launch(manifest, request.label === "release" ? "release" : "task", run, onChange)
    if (task.isStopped) stop()
    if (request.input !== undefined) this.#inputs.set(request.input, task.running)
    const exit = await task.running.exited
    clearTimeout(echo)
    this.#inputs.delete(request.input ?? "")
    for (const stream of ["stdout", "stderr"] as const) await forward({ stream, data: masks[stream].flush() })
    const found = Object.values(masks).filter(({ hasSecret }) => hasSecret).map((mask) => mask instanceof OutputWatch)
    return { ...exit, isMasked: found.includes(false), isExposed: found.includes(true) }
  }

  /** Calls `start` with the version's volume, variables and secrets. */
  #launch(
    manifest: Link.Version,
    kind: "task" | "release",
    start: (launch: Prepared, secrets: ReadonlyArray<string>) => Promise<Executor.Task>,
    onChange?: () => void
  ): Promise<Executor.Task> {
    const { local } = this.#dispatcher
    const { secrets, volumes } = local
    const running = { manifest }
    const forget = () => local.tasks.delete(running)
    local.tasks.add(running)

    const use = async (values: Environment, masked: ReadonlyArray<string>) => {
      const env = {
        ...await copyEnv(local, manifest) ?? local.env,
        ...defaultEnvOf(manifest),
        ...manifest.env,
        ...values
      }
      return volumes.use(manifest, kind, (volume) => start({ volume, env }, masked))
    }
    const started = secrets.start(manifest, use, onChange)
    started.then(({ exited }) => exited).then(forget, forget)
    return started
  }

  async #replace(name: string, reply: Reply): Promise<TaskLink.Exit> {
    for (const pool of this.#dispatcher.pools.values()) {
      const slots = [...pool.slots]
      if (pool.manifest.name !== name) continue
      if (pool.parked !== undefined) void pool.retire(pool.parked, "replaced")
      if (slots.length === 0 || pool.stage !== "current" || !pool.admits("replacement")) continue
      if (!await this.#isStable(pool)) return TaskLink.failed("a new instance did not start and keep running")
      for (const slot of slots) {
        if (reply.isCanceled) return TaskLink.stopped
        if (slot.use === "outdated" || slot.use === "withdrawn") continue
        const error = await pool.replace(slot)
        if (error !== undefined) return TaskLink.failed(`a new instance did not start (${error.reason})`)
        reply.write({ _tag: "Started" })
      }
    }
    return done
  }

  /** Watches an instance that receives no calls, as a deploy does. */
  async #isStable(pool: Pool): Promise<boolean> {
    const { manifest } = pool
    const stableMs = Stability.instanceMs(manifest.options)
    if (stableMs === 0 || Versions.isExclusive(manifest)) return true
    const { local } = this.#dispatcher
    const instance = await pool.startTrial().catch((error: Error) => {
      const { name, version } = manifest
      const level = Executor.isStartError(error) && isInterrupted(error.reason) ? "info" : "error"
      local.log(level, "could not start an instance", { function: name, version, cause: error.message })
    })
    if (instance === undefined) return false
    const exit = await Promise.race([instance.exited, sleep(stableMs)])
    await instance.stop("the check has ended")
    return exit === undefined
  }
}
