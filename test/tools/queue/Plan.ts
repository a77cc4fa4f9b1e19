/** Groups tasks into jobs, divides the jobs among shards, and decides which job starts next. Performs no I/O. */
import type * as Costs from "./Costs.ts"
import type { Task } from "./Task.ts"

/** One process. Its tasks have the same settings, apart from their files. */
export interface Job {
  readonly name: string
  readonly tasks: readonly [Task, ...Array<Task>]
  /** The expected duration. */
  readonly seconds: number
}

/** Starting vitest and loading Effect takes seconds, so short files share a job of about this length. */
const batchSeconds = 60

const secondsOf = (task: Task, costs: Costs.Costs): number => {
  const cost = costs[task.id]
  // An unmeasured file gets its own job, unless it is in a suite of short ones.
  if (cost === undefined) return ["test", "slow", "io"].includes(task.suite) ? 5 : batchSeconds
  // The wall time of a computation depends on the jobs beside it.
  return task.kind === "compute" ? cost.cpu : cost.wall
}

const isAlike = (a: Task, b: Task): boolean =>
  a.file !== undefined && a.suite === b.suite && a.kind === b.kind && a.access === b.access

/** Returns the jobs in the order in which they should start: the longest first, so that none is left for the end. */
export const jobsOf = (tasks: ReadonlyArray<Task>, costs: Costs.Costs): ReadonlyArray<Job> => {
  const batches: Array<{ tasks: [Task, ...Array<Task>]; seconds: number }> = []
  for (const task of tasks) {
    const seconds = secondsOf(task, costs)
    const batch = batches.find((batch) =>
      isAlike(batch.tasks[0], task) && (task.isIndivisible === true || batch.seconds + seconds <= batchSeconds)
    )
    if (batch === undefined) {
      batches.push({ tasks: [task], seconds })
    } else {
      batch.tasks.push(task)
      batch.seconds += seconds
    }
  }

  const jobs = batches.map((batch): Job => {
    const [first, ...others] = batch.tasks
    if (others.length === 0) return { ...batch, name: first.id }
    return { ...batch, name: first.isIndivisible === true ? first.suite : `${first.id} +${others.length}` }
  })
  const urgency = ({ tasks }: Job): number => Number(tasks[0].isUrgent === true)
  return jobs.sort((a, b) => urgency(b) - urgency(a) || b.seconds - a.seconds)
}

export interface Shard {
  /** From 1 to `count`. */
  readonly index: number
  readonly count: number
}

/** Deals each job, longest first, to the shard with the least work. The result depends only on the checkout, so the
 * shards agree on it. */
export const shardOf = (jobs: ReadonlyArray<Job>, { count, index }: Shard): ReadonlyArray<Job> => {
  const totals = Array.from({ length: count }, () => 0)
  const own = new Set<Job>()
  // An exclusive job takes the place of about two others.
  const weightOf = ({ seconds, tasks }: Job): number => tasks[0].kind === "exclusive" ? 2 * seconds : seconds

  for (const job of jobs.toSorted((a, b) => weightOf(b) - weightOf(a))) {
    const least = Math.min(...totals)
    const shard = totals.indexOf(least)
    totals[shard] = least + weightOf(job)
    if (shard === index - 1) own.add(job)
  }
  return jobs.filter((job) => own.has(job))
}

export interface State {
  readonly waiting: ReadonlyArray<Job>
  readonly running: ReadonlyArray<Job>
  /** How many jobs of each kind may run at once. */
  readonly lanes: number
  readonly hasNamespaces: boolean
  readonly isInstalled: boolean
}

export const next = ({ hasNamespaces, isInstalled, lanes, running, waiting }: State): Job | undefined => {
  const active = running.map(({ tasks }) => tasks[0])
  if (active.some(({ kind }) => kind === "exclusive")) return undefined

  // Such jobs could take each other's ports, or install into the same cache.
  const usesHostNetwork = ({ access, kind }: Task): boolean =>
    kind !== "compute" && (access !== "offline" || !hasNamespaces)

  const fits = (task: Task): boolean =>
    (task.kind === "compute" || isInstalled) &&
    active.filter(({ kind }) => kind === task.kind).length < lanes &&
    !(usesHostNetwork(task) && active.some(usesHostNetwork))

  // Exclusive jobs come last, so that the machine is drained only once.
  const shared = waiting.filter(({ tasks }) => tasks[0].kind !== "exclusive")
  const candidates = shared.length === 0 && running.length === 0 ? waiting : shared
  return candidates.find(({ tasks }) => fits(tasks[0]))
}
