/** Renders a run's progress and its final report. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { stripVTControlCharacters } from "node:util"
import * as Summary from "../Summary.ts"
import * as Costs from "./Costs.ts"
import type { Result } from "./JobProcess.ts"
import type * as Plan from "./Plan.ts"
import type { Task } from "./Task.ts"

const failureLines = 80
const failureStart = /^ FAIL |^FAILED|left behind: /
const mostNamed = 5
const mostExpensive = 20

const seconds = (value: number): string => `${value.toFixed(0).padStart(5)} s`

const linesOf = (log: string): ReadonlyArray<string> =>
  stripVTControlCharacters(Fs.readFileSync(log, "utf8")).trimEnd().split("\n")

export const planned = ({ name, seconds: expected, tasks }: Plan.Job): string =>
  [
    `${seconds(expected)}  ${tasks[0].kind.padEnd(9)}  ${name}`,
    ...tasks.length > 1 ? tasks.map(({ id }) => `${" ".repeat(22)}${id}`) : []
  ].join("\n")

export const progress = ({ cost, counts, job }: Result): string =>
  `${counts.failed > 0 ? "FAILED" : "ok    "} ${seconds(cost.wall)}  ${job.name}`

/** The start of vitest's list of failures, or else the output around a script's failure, whose cause may come first. */
export const failure = ({ job, log }: Result): string => {
  const lines = linesOf(log)
  const first = lines.findIndex((line) => failureStart.test(line))
  const from = lines[first]?.startsWith("FAILED") === true ? Math.max(0, first - failureLines / 2) : first
  const excerpt = first < 0 ? lines.slice(-failureLines) : lines.slice(from, from + failureLines)
  return ["", `==== ${job.name} failed; see ${Path.relative(".", log)}`, ...excerpt, ""].join("\n")
}

/** Lists the most expensive tasks, and compares them with the recorded costs. */
export const costs = (measured: Costs.Costs): string => {
  const entries = Object.entries(measured).sort(([, a], [, b]) => b.cpu - a.cpu || b.wall - a.wall)
  const row = (name: string, { cpu, wall }: Costs.Cost, before?: Costs.Cost): string =>
    `${seconds(wall)} ${seconds(cpu)} ${before === undefined ? "    new" : seconds(cpu - before.cpu)}  ${name}`
  const recorded = Costs.sum(entries.flatMap(([id]) => Costs.recorded[id] ?? []))
  return [
    "   Wall     CPU  Growth  Task",
    ...entries.slice(0, mostExpensive).map(([id, cost]) => row(id, cost, Costs.recorded[id])),
    row("all that passed", Costs.sum(Object.values(measured)), recorded)
  ].join("\n")
}

export interface Outcome {
  readonly results: ReadonlyArray<Result>
  readonly unstarted: ReadonlyArray<Plan.Job>
  /** Every declared task, including those that were not selected. */
  readonly declared: ReadonlyArray<Task>
}

/** Sums up each suite. A job that never started is a failure, and so is a whole suite in which no test passed. */
export const conclude = ({ declared, results, unstarted }: Outcome): { text: string; total: Summary.Counts } => {
  const lines = ["   Wall     CPU  Suite"]
  let total = { ...Summary.none, failed: unstarted.length }

  const suites = [...Map.groupBy(results, ({ job }) => job.tasks[0].suite)].sort(([a], [b]) => a.localeCompare(b))
  for (const [suite, own] of suites) {
    const sum = own.map(({ counts }) => counts).reduce(Summary.add)
    const isWhole =
      own.flatMap(({ job }) => job.tasks).length === declared.filter((task) => task.suite === suite).length
    const counts = isWhole && sum.passed + sum.failed === 0 ? Summary.add(sum, Summary.failure) : sum
    const { cpu, wall } = Costs.sum(own.map(({ cost }) => cost))
    lines.push(`${seconds(wall)} ${seconds(cpu)}  ${suite.padEnd(18)} ${Summary.render(counts)}`)
    total = Summary.add(total, counts)
  }

  // A CI service may show only the end of the output, so each failure is named again.
  for (const { job, log } of results.filter(({ counts }) => counts.failed > 0)) {
    const named = linesOf(log).filter((line) => failureStart.test(line)).slice(0, mostNamed)
    lines.push("", `${job.name} failed; see ${Path.relative(".", log)}`, ...named.map((line) => `  ${line.trim()}`))
  }
  if (unstarted.length > 0) lines.push("", `Jobs that did not start, for lack of a package: ${unstarted.length}`)
  return { text: lines.join("\n"), total }
}
