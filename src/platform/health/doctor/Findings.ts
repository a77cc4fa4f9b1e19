/** Joins the results of the checks into the findings of the admin API. PURE.
 *
 * Invariants: M5 (each check has a bounded number of findings). */
import { formatList } from "../../api/NameList.ts"
import type * as Schemas from "../../api/Schemas.ts"
import * as Check from "./Check.ts"

/** The most problems that one finding describes, and the most findings for a check's failures or warnings. */
const maxListed = 3
const maxFindings: Readonly<Record<string, number>> = { calls: 10, latency: 10, previews: 10, responses: 10, tasks: 10 }
const defaultMaxFindings = 64

/** These checks of the cluster give one finding for all their subjects, with the first one's remedy. */
const joined = new Set(["certificates", "conflicts", "domains", "members", "secrets", "tokens"])

const groupOf = ({ check, isWarning, node, remedy }: Check.Problem): string =>
  `${check}\n${node === undefined && joined.has(check) ? isWarning === true : remedy}`

const join = (first: Check.Problem, group: ReadonlyArray<Check.Problem>): Schemas.Finding => {
  const more = group.length > maxListed ? [`and ${group.length - maxListed} more`] : []
  return {
    check: first.check,
    isWell: !group.some(Check.isFailure),
    text: [...group.slice(0, maxListed).map(Check.describe), ...more].join("; "),
    remedy: first.remedy,
    ...Check.isAboutFunction(first) && first.function !== undefined && { function: first.function }
  }
}

const listSubjects = (problems: ReadonlyArray<Check.Problem>, check: string): string =>
  formatList([...new Set(problems.map(({ node, subject }) => subject ?? node ?? check))])

const summarize = ({ check, isWell }: Schemas.Finding, rest: ReadonlyArray<Check.Problem>): Schemas.Finding => ({
  check,
  isWell,
  text: `the same check also reports ${listSubjects(rest, check)}`,
  remedy: rest.some(Check.isAboutFunction)
    ? "List them with `shoal functions --sort health`, and look for a common cause with `shoal logs --status 5xx`."
    : "Fix the others first, or look for a common cause with `shoal logs --level warn`."
})

/** Leaves out the warnings about a subject that has failed, and a node's view of a problem that the cluster has. */
const withoutRepeats = (problems: ReadonlyArray<Check.Problem>): ReadonlyArray<Check.Problem> =>
  [...Map.groupBy(problems, Check.identityOf).values()].flatMap((same) => {
    const worst = same.some(Check.isFailure) ? same.filter(Check.isFailure) : same
    return worst.some(({ node }) => node === undefined) ? worst.filter(({ node }) => node === undefined) : worst
  })

/** A check that has a problem on a node loses its summary, so that the findings do not contradict each other. */
export const of = (results: Check.Results): ReadonlyArray<Schemas.Finding> => {
  const problems = withoutRepeats(results.filter(Check.isProblem))
  const affected = new Set(problems.filter(({ node }) => node !== undefined).map(({ check }) => check))
  const groups = new Map<Check.Result | undefined, ReadonlyArray<Check.Problem>>(
    Map.groupBy(problems, groupOf).values().map((group) => [group[0], group])
  )
  const sections = new Map<string, { readonly finding: Schemas.Finding; count: number; rest: Array<Check.Problem> }>()
  const findings = results.flatMap((result): ReadonlyArray<Schemas.Finding> => {
    const { check } = result
    if (!Check.isProblem(result)) {
      return affected.has(check) ? [] : [{ check, isWell: true, text: result.summary, remedy: null }]
    }
    const group = groups.get(result)
    if (group === undefined) return []
    const finding = join(result, group)
    const section = sections.get(`${check} ${finding.isWell}`) ?? { finding, count: 0, rest: [] }
    sections.set(`${check} ${finding.isWell}`, section)
    if (++section.count <= (maxFindings[check] ?? defaultMaxFindings)) return [finding]
    for (const problem of group) section.rest.push(problem)
    return []
  })
  const summaries = sections.values().filter(({ rest }) => rest.length > 0).map((_) => summarize(_.finding, _.rest))
  return [...findings, ...summaries]
}
