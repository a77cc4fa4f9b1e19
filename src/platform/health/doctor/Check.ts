/** The results of a check: one problem for each subject that has one, or else a summary. PURE. */
import type { Problem as Reported } from "../../../library/actor/Problem.ts"
import type { CheckName } from "./CheckName.ts"

/** `node` is the node that reported the problem. The checks of the whole cluster have none. */
export type Problem = Reported & { readonly node?: string }

export interface Pass {
  readonly check: string
  readonly summary: string
}

export type Result = Pass | Problem
export type Results = ReadonlyArray<Result>

export const pass = (check: CheckName, summary: string): Pass => ({ check, summary })

export const failure = (check: CheckName, subject: string, message: string, remedy: string): Problem => ({
  check,
  subject,
  message,
  remedy
})

export const warning = (...parts: Parameters<typeof failure>): Problem => ({ ...failure(...parts), isWarning: true })

export const isProblem = (result: Result): result is Problem => "message" in result

export const isFailure = (result: Result): boolean => isProblem(result) && result.isWarning !== true

export const orPass = (problems: ReadonlyArray<Problem>, check: CheckName, summary: string): Results =>
  problems.length > 0 ? problems : [pass(check, summary)]

export const about = (name: string, problem: Problem): Problem => ({ ...problem, function: name })

/** A function's problem is the same one on every node that reports it. */
const ofFunctions: ReadonlySet<string> = new Set<CheckName>([
  "calls",
  "functions",
  "latency",
  "processes",
  "responses",
  "tasks"
])

/** The scheduler's own problems belong to its node. */
export const isAboutFunction = ({ check, node }: Problem): boolean =>
  ofFunctions.has(check) || (check === "schedules" && node === undefined)

export const reportedBy = (node: string, problems: ReadonlyArray<Reported> = []): ReadonlyArray<Problem> =>
  problems.map((problem) => ({ ...problem, node }))

/** Identifies a problem, whatever its wording and severity. */
export const identityOf = (problem: Problem): string =>
  `${problem.check} ${isAboutFunction(problem) ? "" : problem.node ?? ""} ${problem.subject ?? problem.remedy}`

export const describe = ({ message, node }: Problem): string => node === undefined ? message : `${node}: ${message}`
