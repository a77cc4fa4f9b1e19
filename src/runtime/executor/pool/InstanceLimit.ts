/** Derives the number of instances that a node can run from the system's limits on descriptors and tasks.
 * `MemoryBudget` accounts for memory.
 *
 * Tasks are measured, because an instance may be one thread or many processes, and other programs share the limits. */
import type * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Clock from "../../../os/Clock.ts"
import * as OpenFiles from "../../../os/process/OpenFiles.ts"
import * as TaskLimits from "../../../os/process/TaskLimits.ts"

export interface System {
  readonly openFiles: number
  readonly measureTasks: () => ReadonlyArray<TaskLimits.Reading>
}

/** A redeploy runs two versions at once. */
const minInstances = 2
/** A sandbox needs a socket and two pipes. */
const descriptorsPerInstance = 3
const nodeDescriptors = 56
/** Instances may use this many descriptors even if that leaves less than half for connections. */
const guaranteedDescriptors = 192
/** Stands in for an unlimited number, since the result is sent to peers as an integer. */
const maxDescriptors = 2 ** 20
/** The estimate for an instance that has not started yet: a Node.js process and its sandbox, or a handler's thread. */
const tasksPerInstance = { isolated: 12, shared: 1 }
const freshMs = 1000

const byDescriptors = (limit: number): Executor.InstanceLimit => {
  const free = Math.min(limit, maxDescriptors) - nodeDescriptors
  return {
    max: Math.floor(Math.max(Math.min(free, guaranteedDescriptors), free / 2) / descriptorsPerInstance),
    cause: `the open file limit is ${limit}`,
    remedy: "raise the open file limit (ulimit -n, or LimitNOFILE= in the systemd unit), or add a node"
  }
}

const settings = {
  cgroup: "pids.max (TasksMax= in the systemd unit, or the container's --pids-limit)",
  user: "the process limit (ulimit -u, or LimitNPROC= in the systemd unit)"
}

const byTasks = (
  { limit, source, used }: TaskLimits.Reading,
  running: number,
  isIsolated: boolean
): Executor.InstanceLimit => {
  // Leaves room for spares and commands, and for the four I/O threads that a Node.js process starts on first use.
  const margin = Math.min(limit / 4, 32 + 4 * running)
  return {
    max: running + Math.floor((limit - used - margin) / tasksPerInstance[isIsolated ? "isolated" : "shared"]),
    cause: `the node's ${source} is limited to ${limit} processes and threads`,
    remedy: `raise ${settings[source]}, or add a node`
  }
}

export class InstanceLimit {
  readonly #clock: Pick<Clock.Clock, "now">
  readonly #system: System
  readonly #isIsolated: boolean
  #latest: { readonly at: number; limit: Executor.InstanceLimit } | undefined

  constructor(clock: Pick<Clock.Clock, "now">, isIsolated: boolean, system?: System) {
    this.#isIsolated = isIsolated
    this.#clock = clock
    this.#system = system ?? { openFiles: OpenFiles.limit(), measureTasks: TaskLimits.measure }
  }

  /** Returns the tightest limit, measured within the last second. `running` excludes instances with no worker yet. */
  get(running: number): Executor.InstanceLimit {
    const at = this.#clock.now()
    if (this.#latest === undefined || at - this.#latest.at >= freshMs) {
      this.#latest = { at, limit: this.#measure(running) }
    }
    return this.#latest.limit
  }

  /** Raises the limit if recent instances needed fewer tasks than estimated. It never lowers the limit, because an
   * evicted instance's processes outlive it for a moment, and counting them would evict more. */
  recheck(running: number): void {
    const limit = this.#measure(running)
    if (this.#latest !== undefined && limit.max > this.#latest.limit.max) this.#latest.limit = limit
  }

  #measure(running: number): Executor.InstanceLimit {
    const tightest = this.#system.measureTasks().map((reading) => byTasks(reading, running, this.#isIsolated))
      .reduce((a, b) => b.max < a.max ? b : a, byDescriptors(this.#system.openFiles))
    return { ...tightest, max: Math.max(minInstances, tightest.max) }
  }
}
