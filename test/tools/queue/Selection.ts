/** Parses the queue's arguments, and selects the jobs that they ask for. */
import * as Os from "node:os"
import * as Path from "node:path"
import { parseArgs } from "node:util"
import * as Changes from "./Changes.ts"
import * as Costs from "./Costs.ts"
import * as Gate from "./Gate.ts"
import type * as History from "./History.ts"
import * as Plan from "./Plan.ts"
import * as Suites from "./Suites.ts"
import type { Task } from "./Task.ts"

export const usage = `Usage: .ci/run [OPTIONS] [SUITE_OR_PATH ...]

Runs the gate, or else the named suites, tasks and directories in full.

  --gate, --full, --extended  Run a level, or limit the names to it
  --except NAME               Leave out a suite, a task or a directory
  --changed                   Run the tests that the changes since the last passing run can affect
  --since COMMIT              The same, for the changes since a commit
  --failed                    Run the jobs that failed or were interrupted, until they pass
  --shard I/N                 Run one of N parts of about equal cost
  --lanes N                   Run N jobs of each kind at once (default: the number of cores)
  --record                    Save the measured costs in test/costs.json
  --list                      Print the jobs without running them
  --programs                  Print the missing packages, each after its source`

export class UsageError extends Error {}

export interface Selection {
  readonly action: "run" | "list" | "programs" | "help"
  readonly jobs: ReadonlyArray<Plan.Job>
  readonly lanes: number
  readonly shouldRecord: boolean
  /** Whether a pass makes this working tree the base of the next `--changed`. */
  readonly isBase: boolean
  /** Explains the choice of `--changed`. */
  readonly note?: string | undefined
}

const root = Path.resolve(import.meta.dirname, "../../..")

const flag = { type: "boolean" } as const
const value = { type: "string" } as const

const parse = (args: ReadonlyArray<string>) => {
  const options = {
    gate: flag,
    full: flag,
    extended: flag,
    except: { ...value, multiple: true },
    changed: flag,
    since: value,
    failed: flag,
    shard: value,
    lanes: value,
    record: flag,
    list: flag,
    programs: flag,
    help: flag
  } as const
  try {
    return parseArgs({ args, options, allowPositionals: true })
  } catch (error) {
    throw new UsageError(`${(error as Error).message}\n\n${usage}`)
  }
}

const parseShard = (text: string): Plan.Shard => {
  const [index = 0, count = 0] = /^(\d{1,3})\/(\d{1,3})$/.exec(text)?.slice(1).map(Number) ?? []
  if (index < 1 || index > count) throw new UsageError(`--shard ${text}: expected I/N with I from 1 to N, as in 2/3`)
  return { index, count }
}

const isNamed = ({ id, suite }: Task, names: ReadonlyArray<string>): boolean =>
  names.some((name) => {
    const path = Path.relative(root, Path.resolve(root, name))
    // Without a slash, `test` is the suite and not the directory.
    return name === suite || path === id || (name.includes("/") && id.startsWith(Path.join(path, "/")))
  })

const checkNames = (tasks: ReadonlyArray<Task>, names: ReadonlyArray<string>): void => {
  const unknown = names.filter((name) => !tasks.some((task) => isNamed(task, [name])))
  if (unknown.length === 0) return
  const suites = [...new Set(tasks.map(({ suite }) => suite))]
  throw new UsageError(`nothing matches ${unknown.join(", ")}; name a test's path, or one of ${suites.join(", ")}`)
}

const unfinishedOf = ({ unfinished }: History.History): ReadonlyArray<Task> => {
  if (unfinished === undefined) throw new UsageError("--failed needs an earlier run, and this checkout has had none")
  const gone = unfinished.filter((id) => !Suites.tasks.some((task) => task.id === id))
  if (gone.length > 0) {
    throw new UsageError(`${gone.join(", ")} failed, and no longer exists; run its successor by name`)
  }
  return Suites.tasks.filter(({ id }) => unfinished.includes(id))
}

const changedOf = (since: string | undefined, { passedTree, unfinished = [] }: History.History) => {
  const base = since ?? passedTree
  const changed = base === undefined ? undefined : Changes.since(root, base)
  if (changed === undefined) {
    if (since !== undefined) throw new UsageError(`--since ${since}: no such commit`)
    const note = "No run has passed in this checkout, so every test runs. To compare with a commit, use --since COMMIT."
    return { tasks: Suites.tasks, note }
  }

  const { global, tasks } = Changes.impactOf(root, changed, Suites.tasks)
  const note = global === undefined
    ? `Files changed since ${since ?? "the last passing run"}: ${changed.length}.`
    : `Any test may depend on ${global}, so every test runs.`
  return {
    tasks: [...tasks, ...Suites.tasks.filter((task) => isNamed(task, Gate.always) || unfinished.includes(task.id))],
    note
  }
}

export const select = (args: ReadonlyArray<string>, history: History.History): Selection => {
  const { positionals: names, values } = parse(args)
  const { except = [], failed = false } = values
  const shard = parseShard(values.shard ?? "1/1")
  const lanes = Number(values.lanes ?? Os.availableParallelism())
  if (!Number.isInteger(lanes) || lanes < 1) throw new UsageError(`--lanes ${values.lanes}: expected 1 or more`)
  const action = (["help", "programs", "list"] as const).find((name) => values[name]) ?? "run"

  const given = (["gate", "full", "extended"] as const).filter((level) => values[level])
  const levels = given.length === 0 && names.length === 0 && !failed ? ["gate" as const] : given
  // A suite's name selects its long form, rather than both.
  const isShortForm = (task: Task): boolean => task.levels.join() === "gate" && !names.includes(task.id)
  const inLevels = Suites.tasks.filter((task) =>
    levels.length > 0 ? levels.some((level) => task.levels.includes(level)) : failed || !isShortForm(task)
  )
  checkNames(inLevels, [...names, ...except])

  const wantsChanged = values.changed === true || values.since !== undefined
  if (wantsChanged && failed) throw new UsageError("use either --changed or --failed")
  // The list shrinks with each shard, so the shards would not agree on it.
  if (failed && shard.count > 1) throw new UsageError("--failed cannot be divided into shards")
  // Tracing the imports takes seconds, and would save few packages.
  const changed = wantsChanged && action !== "programs" ? changedOf(values.since, history) : undefined
  const wanted = new Set(failed ? unfinishedOf(history) : changed?.tasks ?? Suites.tasks)
  const tasks = inLevels.filter((task) =>
    wanted.has(task) && (names.length === 0 || isNamed(task, names)) && !isNamed(task, except)
  )

  const isWhole = names.length === 0 && except.length === 0 && shard.count === 1 && !failed
  return {
    action,
    jobs: Plan.shardOf(Plan.jobsOf(tasks, Costs.recorded), shard),
    lanes,
    shouldRecord: values.record === true,
    // No run may have covered the commit that `--since` names.
    isBase: isWhole && values.since === undefined && levels.some((level) => level !== "extended"),
    note: changed?.note
  }
}
