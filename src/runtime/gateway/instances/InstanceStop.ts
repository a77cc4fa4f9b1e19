/** Lets instances finish their background work before they stop, and reports what is cut off. Every planned stop goes
 * through `finish`, whether it ends one instance or the whole node.
 *
 * Invariants: F3 (accepted work finishes, or is logged and counted), M5 (the wait lasts at most one call timeout). */
import * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Clock from "../../../os/Clock.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"

const pollMs = 20
/** An instance that takes longer to answer is blocked, possibly by a task. */
const answerMs = 1000

export interface Options extends Clock.Clock {
  readonly metrics: Pick<GatewayMetrics, "cutOff">
  readonly log: (level: "info" | "warn", message: string, fields: Readonly<Record<string, unknown>>) => void
}

export type Instances = ReadonlyMap<Executor.Instance, Link.Version>

/** The work that must finish before an instance stops.
 * - `calls`: `waitUntil` tasks and calls, including those whose client has gone.
 * - `tasks`: only the tasks. A stopping node has closed the remaining calls itself, and an app may never notice that.
 * - `nothing`: the instance is idle, or has had its time. */
export type Awaited = "calls" | "tasks" | "nothing"

interface Status {
  readonly instance: Executor.Instance
  readonly manifest: Link.Version
  readonly isBusy: boolean
  /** Undefined if the instance did not answer. */
  readonly tasks: Executor.Tasks | undefined
}

const noTasks: Executor.Tasks = { running: 0, overdue: 0 }

/** A node may stop while one of its instances is already stopping. */
const reported = new WeakSet<Executor.Instance>()

const inspect = async (instance: Executor.Instance, manifest: Link.Version, awaited: Awaited): Promise<Status> => {
  const hasCalls = awaited === "calls" && !await instance.isIdle(answerMs)
  const tasks = instance.countTasks === undefined ? noTasks : await instance.countTasks(answerMs)
  if (instance.isClosed === true) return { instance, manifest, isBusy: false, tasks: noTasks }

  return { instance, manifest, tasks, isBusy: awaited !== "nothing" && (hasCalls || tasks?.running !== 0) }
}

const report = ({ log, metrics }: Options, { instance, manifest, tasks }: Status, reason: string): void => {
  const count = tasks === undefined ? undefined : tasks.running + tasks.overdue
  if (count === 0 || reported.has(instance)) return
  reported.add(instance)

  metrics.cutOff.task += count ?? 0
  const cause = count === undefined
    ? `stopped an instance that was not responding (${reason}), which cut off any waitUntil tasks that it had`
    : `cut off ${count} waitUntil ${count === 1 ? "task" : "tasks"} when the instance stopped (${reason}); ` +
      "raise --timeout, or use a job for longer work"
  log("warn", Executor.logged.failure, { function: manifest.name, version: manifest.version, cause })
}

/** Resolves once the caller may terminate the instances. They finish together, because a task may call another of them,
 * and `instances` may change meanwhile. */
export const finish = async (
  options: Options,
  instances: Instances,
  { awaited, onWait, reason }: {
    readonly reason: string
    readonly awaited: Awaited
    /** Called once, with the names of the functions, if there is work to wait for. */
    readonly onWait?: (names: ReadonlyArray<string>) => void
  }
): Promise<void> => {
  const began = options.now()
  for (let round = 0;; round++) {
    const all = await Promise.all(Array.from(instances, ([instance, manifest]) => inspect(instance, manifest, awaited)))
    const busy = all.filter(({ isBusy, manifest }) => isBusy && options.now() - began < manifest.limits.timeoutMs)
    if (busy.length === 0) return all.forEach((status) => report(options, status, reason))

    if (round === 0) onWait?.([...new Set(busy.map(({ manifest }) => manifest.name))])
    await Clock.sleep(options, pollMs)
  }
}
